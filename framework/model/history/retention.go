package history

import (
	"strings"
	"time"

	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/sdk/hlc"
)

// These constants control thinning, which keeps a frequently written key from pushing the other keys out of the history.
const (
	perMinute  = 10      // rows that one script version adds for a key in a minute
	exactRows  = 100     // a key's newest rows are not thinned further,
	exactBytes = 1 << 20 // as far as they fit into this size

	maxScanned = 1000 // rows that one write examines for thinning
)

const (
	maxTrimmed = 1000     // rows that a commit removes because of the limits, on top of one for each row that it adds
	trimSlack  = 16 << 10 // bytes that are freed beyond the size limit, so that few commits have to move the horizon
	// sweepInterval is how long a row may outlive Limits.Keep. Expired rows are removed together, at the next full hour.
	sweepInterval = time.Hour
)

// keyRows reads and thins the rows of one key.
type keyRows struct {
	*writer
	prefix string   // of the rows' names
	after  hlc.Time // rows up to this time are in a gap
}

func (k keyRows) newestFirst(yield func(name string, value []byte) bool) {
	k.s.Down(k.prefix+keyspace.Infinity, func(name string, i memtable.Item) bool {
		return strings.HasPrefix(name, k.prefix) && timeOf(name) > k.after && yield(name, i.Value)
	})
}

// recent returns the name of the key's newest row. It also counts how many consecutive rows, starting from the newest, were added by the
// given script version in the current minute. The count stops at perMinute.
func (k keyRows) recent(version uint64) (newest string, n int) {
	for name, value := range k.newestFirst {
		if newest == "" {
			newest = name
		}
		if n == perMinute || versionOf(value) != version || !samePeriod(timeOf(name), k.now, time.Minute) {
			break
		}
		n++
	}
	return newest, n
}

func samePeriod(a, b hlc.Time, period time.Duration) bool {
	return a.Milli()/period.Milliseconds() == b.Milli()/period.Milliseconds()
}

// extend updates the named row so that later changes can be merged into it, and reports whether it succeeded. deleted is the time of the
// last deletion among those changes, or 0 if there was none.
func (w *writer) extend(name string, deleted hlc.Time) bool {
	if deleted == 0 {
		return true
	}
	i, _ := w.s.Get(name)
	r, ok := parseRow(name, i.Value)
	if !ok || !w.spend(name, i.Value) {
		return false
	}
	r.deleted = deleted
	w.put(name, r.encode())
	return true
}

// thin merges a key's older rows into their predecessors. It keeps the first row of each hour, or of each day for rows that are more than a
// day old. It always keeps the first row written by each script version.
func (k keyRows) thin() {
	type pair struct{ older, newer string }
	var merges []pair
	newer, newerVersion := "", uint64(0)
	rows, size := 0, 0
	for name, value := range k.newestFirst {
		version := versionOf(value)
		if (rows > exactRows || size > exactBytes) && rows > 1 && version == newerVersion {
			period := time.Hour
			if k.now.Wall().Sub(timeOf(newer).Wall()) > 24*time.Hour {
				period = 24 * time.Hour
			}
			if samePeriod(timeOf(name), timeOf(newer), period) {
				merges = append(merges, pair{name, newer})
			}
		}
		newer, newerVersion = name, version
		rows, size = rows+1, size+len(value)
		if rows == maxScanned {
			break
		}
	}
	for _, m := range merges {
		i, _ := k.s.Get(m.newer)
		r, _ := parseRow(m.newer, i.Value)
		if k.spend(m.newer, nil) && k.extend(m.older, r.deleted) {
			k.put(m.newer, nil)
		}
	}
}

// removeExcluded removes the rows that fall within a gap in their key's history. If the commit has no room to remove all of them, the rest
// are left to expire normally.
func (w *writer) removeExcluded() {
	var names []string
	w.s.From(rowPrefix, func(name string, i memtable.Item) bool {
		if !strings.HasPrefix(name, rowPrefix) {
			return false
		}
		if r, ok := parseRow(name, i.Value); ok && r.Time <= w.gaps.end(r.Key) && w.spend(name, nil) {
			names = append(names, name)
		}
		return true
	})
	for _, name := range names {
		w.put(name, nil)
	}
}

// NextSweep returns the next time that Sweep will have work to do, in the format of storage.Commit.Due, or 0 if the history is empty.
func NextSweep(s *memtable.State, limits Limits) uint64 {
	_, oldest, ok := s.OldestHistory()
	if !ok {
		return 0
	}
	due := oldest.Wall()
	if _, size := s.HistorySize(); size <= int64(limits.Size) {
		due = due.Add(limits.Keep).Truncate(sweepInterval).Add(sweepInterval)
	}
	return uint64(due.UnixMicro())
}

// Sweep removes up to limit rows that exceed the history limits and returns the number removed. It records its changes in the undo log.
func Sweep(s *memtable.State, log *memtable.UndoLog[memtable.Item], limits Limits, now time.Time, limit int) int {
	start, _ := startOf(s)
	at := max(hlc.At(now), s.Highest()+1)
	w := writer{s: s, log: log, limits: limits, now: at, start: start, gaps: gapsOf(s), room: maxCommitBytes}
	return w.trim(limit)
}

// trim removes up to limit of the oldest rows while the history exceeds its limits, and advances the history's start time to match. It
// returns the number of rows removed.
func (w *writer) trim(limit int) (removed int) {
	if due := NextSweep(w.s, w.limits); due == 0 || due > uint64(w.now.Wall().UnixMicro()) {
		return 0
	}
	expired := hlc.At(w.now.Wall().Add(-w.limits.Keep))
	target := int64(w.limits.Size)
	if _, size := w.s.HistorySize(); size > target {
		target -= min(trimSlack, target/16)
	}
	for ; removed < limit; removed++ {
		name, at, ok := w.s.OldestHistory()
		_, size := w.s.HistorySize()
		if !ok || at == w.now || at > expired && size <= target || !w.spend(name, nil) {
			break
		}
		if until := w.coveredUntil(name); until > 0 {
			w.start.since = max(w.start.since, until)
			if at > expired {
				w.start.evicted = max(w.start.evicted, at)
			}
		}
		w.put(name, nil)
	}
	if removed > 0 {
		w.put(startKey, w.start.encode())
	}
	return removed
}

// coveredUntil returns the time of the last change that would be lost if the row were removed, or 0 if readers ignore the row.
func (w *writer) coveredUntil(name string) hlc.Time {
	if !strings.HasPrefix(name, rowPrefix) {
		return 0
	}
	i, _ := w.s.Get(name)
	r, ok := parseRow(name, i.Value)
	if !ok {
		return timeOf(name)
	}
	if r.Time <= w.gaps.end(r.Key) {
		return 0
	}
	next := current(w.s, r.Key)
	if next.Written == 0 { // this transaction wrote the value
		next.Written = w.now
	}
	w.s.From(name+"\x00", func(following string, i memtable.Item) bool {
		if strings.HasPrefix(following, rowPrefix+hashIn(name)) {
			next, _ = parseRow(following, i.Value)
		}
		return false
	})
	return r.until(&next)
}
