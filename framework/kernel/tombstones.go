package kernel

import (
	"time"

	"github.com/dbbasic/station/sdk/hlc"
)

// An object keeps the stamps of deleted keys and files, so that copies which are behind hear of the
// deletions. One that deletes much forgets them, and has storage and the copies forget them too.
const (
	// maxTombstones is how many deletions an object keeps beside as many as it has keys.
	maxTombstones = 1000
	// tombstoneTime is how long it keeps them in a cluster. A copy that is further behind begins anew.
	tombstoneTime = hlc.Time(time.Minute/time.Millisecond) << 16
)

// retention says which deletions an object keeps.
type retention struct {
	count int
	time  hlc.Time
}

// forget gives the Forget of a commit with a stamp, before that is applied; 0 if there is little to forget.
// While much is deleted a cluster has one a minute: each looks at all deletions.
func (l *live) forget(at hlc.Time, r retention) hlc.Time {
	if l.deletions() <= l.state.all.Len()+r.count || at < l.info.Forgotten+2*r.time {
		return 0
	}
	return min(at-r.time, l.highest()) // not later, or copies would begin anew that have heard of all
}

// deletions is how many the object keeps.
func (l *live) deletions() int {
	if l.files == nil {
		return len(l.state.tombstones)
	}
	return len(l.state.tombstones) + len(l.files.tombstones)
}

// forgot drops what a commit has the object forget.
func (l *live) forgot(until hlc.Time) {
	if until <= l.info.Forgotten {
		return
	}
	l.info.Forgotten, l.state.high = until, max(l.state.high, until)
	l.state.forget(until)
	if l.files != nil {
		l.files.forget(until)
	}
}

// highest gives the highest stamp that the object's keys and files have had.
func (l *live) highest() hlc.Time {
	if l.files == nil {
		return l.state.high
	}
	return max(l.state.high, l.files.high)
}
