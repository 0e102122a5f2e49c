package history

import (
	"strings"
	"time"

	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/sdk/hlc"
)

// A key is busy if one script version has added its newest busyRows rows within busyPeriod. One row a minute
// keeps a key busy. memtable.Large.RecentHistory must be at least busyPeriod.
const (
	busyRows   = 10
	busyPeriod = busyRows * time.Minute
)

// covered reports whether a change overwrites a busy key whose newest row is from the current minute. That row
// can then stand for the change. Migration markers are never busy, so that each batch can be reverted.
func (w *writer) covered(r *Change) bool {
	if r.Version == 0 || r.Before == nil || r.After == nil || keyspace.IsMigration(r.Key) {
		return false
	}
	prefix := rowPrefix + hashOf(r.Key)
	gap := w.gaps.end(r.Key)
	periodStart := hlc.At(w.now.Wall().Add(-busyPeriod))
	since := minuteStart(w.now) // for the newest row
	rows := 0
	w.s.Down(prefix+keyspace.Infinity, func(name string, i memtable.Item) bool {
		at := timeOf(name)
		if !strings.HasPrefix(name, prefix) || at < since || at <= gap || versionOf(i.Value) != r.Version {
			return false
		}
		rows++
		since = periodStart
		return rows < busyRows
	})
	return rows == busyRows
}

// minuteStart returns the earliest stamp that an undo to the last full minute reverts. An undo keeps the
// millisecond that it names.
func minuteStart(t hlc.Time) hlc.Time {
	return hlc.At(t.Wall().Add(-time.Millisecond).Truncate(time.Minute).Add(time.Millisecond))
}
