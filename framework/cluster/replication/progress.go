package replication

import (
	"slices"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Copying says how far this station's copies are with what the others had when it joined, or was started again.
func (c *Copies) Copying() model.Copying {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.joined
}

// progress finds out whether the station is ready. The caller holds c.mu.
func (c *Copies) progress(active []id.Station) {
	c.joined.Waits = slices.DeleteFunc(slices.Clone(active), func(name id.Station) bool { return c.heard[name] })
	c.compared = c.compared || time.Since(c.began) > restartTime && len(c.joined.Waits) == 0 // before, others may not be active yet
	c.joined.Done = c.joined.Done || c.compared && c.joined.Copied == c.joined.Objects && !c.copyingConflict.Load()
}

// count notes what an object has caught up on.
func (c *Copies) count(commit *storage.Commit) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range commit.State {
		c.joined.Bytes += int64(len(commit.State[i].Value))
	}
	for i := range commit.Files {
		c.joined.Bytes += commit.Files[i].Size
	}
}
