package kernel

import (
	"github.com/dbbasic/station/sdk/id"
)

// entries assigns IDs to the log entries of all objects. It is guarded by pipeline.mu.
type entries struct {
	boot uint64 // the storage's boot number
	last uint64 // the last sequence number assigned
}

// maxAssignedSequence is the upper bound for sequence numbers that a station assigns. Any higher number was edited by hand.
const maxAssignedSequence = 1 << 62

// number assigns IDs to a commit's log entries. Entries from other stations come first and keep their IDs. An imported
// object may already have IDs with this boot number, so numbering continues after those IDs.
func (e *entries) number(c *pending) {
	own := c.commit.Entries
	for len(own) > 0 && own[0].ID.Station != "" { // already has an ID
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
