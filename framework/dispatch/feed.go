package dispatch

import (
	"github.com/dbbasic/station/framework/feed"
	"github.com/dbbasic/station/framework/jobs"
	"github.com/dbbasic/station/sdk/errs"
)

// tellChanged tells those who follow changes what commits have brought, those of other stations too. The names of the station's own
// keys are not told.
func (e *entries) tellChanged(list []*pending) {
	if !e.changes.Followed() {
		return
	}
	for _, c := range list {
		if errs.Is(c.err, errs.Unknown) { // storage may have taken it
			e.changes.Forget()
		}
		if c.err != nil {
			continue
		}
		for _, key := range c.commit.State {
			if key.Key < jobs.End {
				e.changes.Tell(feed.Change{Object: c.o.id, Kind: feed.Jobs})
			} else {
				e.changes.Tell(feed.Change{Object: c.o.id, Kind: feed.Key, Name: key.Key, Key: key})
			}
		}
		for _, file := range c.commit.Files {
			e.changes.Tell(feed.Change{Object: c.o.id, Kind: feed.File, Name: file.Name, File: file.File})
		}
		for i := range c.commit.Entries {
			e.changes.Tell(feed.Change{Object: c.o.id, Kind: feed.Entry, Entry: &c.commit.Entries[i]})
		}
	}
}
