package replication

import (
	"context"
	"time"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// positionsItem returns an item with the positions that have changed since the last announcement to the peer. Each
// position is encoded as an empty commit that names itself as its predecessor. The caller holds c.mu, so the item is queued
// after all commits up to these positions.
func (c *Replicator) positionsItem(q *queue) item {
	i := item{at: time.Now(), announces: c.changes, losses: q.losses}
	if q.announced == c.changes {
		return i
	}
	var commits []storage.Commit
	for name, o := range c.objects {
		if o.change > q.announced && c.object(name.Script()).open {
			commits = append(commits, storage.Commit{
				Object:      name,
				Position:    uint64(o.at.Position),
				Sequence:    uint64(o.at.Position),
				Incarnation: o.at.Timeline,
			})
		}
	}
	i.body = c.encode(commits)
	return i
}

// compare requests the positions of all of a peer's objects, and schedules a catch-up for each local replica that differs. It runs
// when the peer becomes active, because this station may have restarted or just joined.
func (c *Replicator) compare(home id.Station) {
	ctx, cancel := context.WithTimeout(c.ctx, tick)
	defer cancel()
	a, err := c.remote.positions(ctx, home, struct{}{})
	if err != nil {
		return // retried at the next tick
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, at := range a.At {
		if o := c.object(name); o.at != at {
			c.scheduleCatchUp(name, home, at.Position.Epoch())
		}
	}
	c.heard[home] = a.All
}

// positionsResponse is the response to the request that compare sends.
type positionsResponse struct {
	At  map[id.Object]lineage.CommitID `json:"at"`
	All bool                           `json:"all"` // the station has opened each of its objects that can be opened
}

func (c *Replicator) positions(context.Context, id.Station, struct{}) (positionsResponse, error) {
	lines := c.Registry.Ownerships()
	c.mu.Lock()
	defer c.mu.Unlock()
	a := positionsResponse{At: map[id.Object]lineage.CommitID{}, All: true}
	for name, l := range lines {
		if l.Home != c.Station {
			continue
		}
		if o := c.objects[name]; o != nil && o.open {
			a.At[name] = o.at
		} else if s := c.starts[name]; s == nil || !s.isBlocked() { // one object must not keep a peer from finishing its sync
			a.All = false
		}
	}
	return a, nil
}
