package kernel

import (
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/observe/changefeed"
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
				e.changes.Tell(changefeed.Change{Object: c.o.id, Kind: changefeed.Jobs})
			} else {
				e.changes.Tell(changefeed.Change{Object: c.o.id, Kind: changefeed.Key, Name: key.Key, Key: key})
			}
		}
		for _, file := range c.commit.Files {
			e.changes.Tell(changefeed.Change{Object: c.o.id, Kind: changefeed.File, Name: file.Name, File: file.File})
		}
		for i := range c.commit.Entries {
			e.changes.Tell(changefeed.Change{Object: c.o.id, Kind: changefeed.Entry, Entry: &c.commit.Entries[i]})
		}
	}
}
