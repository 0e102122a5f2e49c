package kernel

import (
	"github.com/dbbasic/station/sdk/id"
)

// entries numbers the log entries of all objects. The pipeline's mutex guards it.
type entries struct {
	boot uint64 // of the storage
	last uint64 // number that was given out
}

// maxAssignedSequence is where numbers begin that no station has given out: somebody wrote them by hand.
const maxAssignedSequence = 1 << 62

// number gives the entries of a commit their ids. Those of other stations have theirs, and stand
// first. An object that was imported may have entries with ids of this boot already; its next
// ones are behind them.
func (e *entries) number(c *pending) {
	own := c.commit.Entries
	for len(own) > 0 && own[0].ID.Station != "" { // it came with its id
		own = own[1:]
	}
	if len(own) == 0 {
		return
	}
	e.boot = max(e.boot, c.live.boot)
	if c.live.boot == e.boot && c.live.entries < maxAssignedSequence {
		e.last = max(e.last, c.live.entries)
	}
	for i := range own {
		e.last++
		own[i].ID = id.Entry{Station: c.commit.Stamp.Station, Boot: e.boot, Sequence: e.last}
	}
}
