package history

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	// expiryInterval is how long a row may outlive Limits.Keep. Expired rows are removed together, at a full hour.
	expiryInterval = time.Hour
	// slackDivisor sets the part of Limits.Size that a trim frees. A trim reads all rows, so trims must be rare.
	slackDivisor = 8
	// stepRows is the number of rows that a step removes, on top of one for each row added since the previous step.
	stepRows = 1000
	// maxStepRows keeps a step's commit far below the size of a message to storage.
	maxStepRows = 50_000
)

// NextTrim returns when the history has to be trimmed, in the format of storage.Commit.Due, or 0 if it is empty.
func NextTrim(s *memtable.State, limits Limits) uint64 {
	oldest, ok := s.OldestHistory()
	if !ok {
		return 0
	}
	start, _ := startOf(s)
	if _, size := s.HistorySize(); size > int64(limits.Size) || start.hasExcluded {
		return storage.DueNow
	}
	return uint64(oldest.Wall().Add(limits.Keep).Truncate(expiryInterval).Add(expiryInterval).UnixMicro())
}

// Trim is a plan for removing rows and notes from a history. It is carried out in steps, between other commits.
type Trim struct {
	// Largest lists up to three results of Group that each take at least a tenth of the history, largest first.
	Largest []string

	names   []string // of the entries that remain to be removed, in key order
	oldest  hlc.Time // a lower bound on the times of all other entries
	expired hlc.Time // entries up to this time have exceeded Limits.Keep
	gaps    gaps     // when the plan was made
	rows    int      // in the history after the previous step
}

// PlanTrim chooses the entries to remove: those that have expired or are excluded and, if the history is still too
// large, the oldest transactions. It reads the whole history, so s should be a snapshot.
func PlanTrim(s *memtable.State, limits Limits, now time.Time) *Trim {
	t := &Trim{
		oldest:  s.Highest() + 1,
		expired: hlc.At(now.Add(-limits.Keep)),
		gaps:    gapsOf(s),
		rows:    s.HistoryRows().Keys,
	}
	_, size := s.HistorySize()
	sizes := map[hlc.Time]int64{} // of the transactions that can stay
	groups := groupSizes{bytes: map[string]int{}}
	for name, value := range entries(s) {
		n := memtable.KeyBytes(len(name), len(value))
		if at := timeOf(name); at <= t.expired || t.excludes(name, value) {
			size -= int64(n)
		} else {
			sizes[at] += int64(n)
			groups.add(name, value)
		}
	}
	t.Largest = groups.largest()

	cut := max(t.expired, evictUntil(sizes, size, int64(limits.Size)))
	for name, value := range entries(s) {
		if at := timeOf(name); at <= cut || t.excludes(name, value) {
			t.names = append(t.names, name)
		} else {
			t.oldest = min(t.oldest, at)
		}
	}
	return t
}

// excludes reports whether an entry is a row within a gap in its key's history. Readers ignore such rows.
func (t *Trim) excludes(name string, value []byte) bool {
	if len(t.gaps) == 0 || !strings.HasPrefix(name, rowPrefix) {
		return false
	}
	r, ok := parseRow(name, value)
	return ok && r.Time <= t.gaps.end(r.Key)
}

// evictUntil returns the time of the last transaction that a history of the given size must lose, or 0. It frees some
// slack below the limit, but never evicts a transaction that is larger than the remaining slack just for that.
func evictUntil(sizes map[hlc.Time]int64, size, limit int64) (cut hlc.Time) {
	if size <= limit {
		return 0
	}
	target := limit - limit/slackDivisor
	for _, at := range slices.Sorted(maps.Keys(sizes)) {
		if size <= limit && size-sizes[at] < target {
			break
		}
		cut = at
		size -= sizes[at]
	}
	return cut
}

// Step removes the next entries as part of a transaction, and moves the horizon past the changes that they covered. s
// must be the planned state or a later version of it, and must not be partial. Step reports whether more steps follow.
func (t *Trim) Step(s *memtable.State, log *memtable.UndoLog[memtable.Item]) (more bool) {
	start, _ := startOf(s)
	w := writer{s: s, log: log, start: start, gaps: gapsOf(s)}
	added := max(s.HistoryRows().Keys-t.rows, 0) // otherwise the trim could fall behind a busy object
	n := min(stepRows+added, maxStepRows, len(t.names))
	for _, name := range t.names[:n] {
		w.remove(name, t.expired)
	}
	t.names = t.names[n:]
	t.rows = s.HistoryRows().Keys
	more = len(t.names) > 0
	if !more {
		s.SetOldestHistory(t.oldest)
		if slices.Equal(t.gaps, w.gaps) { // otherwise more rows may be excluded now
			w.start.hasExcluded = false
		}
	}
	if w.start != start {
		w.put(startKey, w.start.encode())
	}
	w.saveTotals()
	return more
}

// Next returns the name of the entry at which the next step starts, or "" after the last step.
func (t *Trim) Next() string {
	if len(t.names) == 0 {
		return ""
	}
	return t.names[0]
}

// remove deletes an entry, unless it has been erased, and updates w.start.
func (w *writer) remove(name string, expired hlc.Time) {
	i, exists := w.s.Get(name)
	if !exists {
		return
	}
	w.put(name, nil)
	until := w.coveredUntil(name, i.Value)
	if until == 0 {
		return
	}
	w.start.since = max(w.start.since, until)
	if at := timeOf(name); at > expired {
		w.start.evicted = max(w.start.evicted, at)
	}
}

// coveredUntil returns the time of the last change that is lost with an entry, or 0 if readers ignore the entry.
func (w *writer) coveredUntil(name string, value []byte) hlc.Time {
	if strings.HasPrefix(name, erasurePrefix) {
		return 0
	}
	r, ok := parseRow(name, value)
	if !ok { // a damaged row or an import note
		return timeOf(name)
	}
	if r.Time <= w.gaps.end(r.Key) {
		return 0
	}
	var next Change
	isLast := true
	w.s.From(name+"\x00", func(following string, i memtable.Item) bool {
		if strings.HasPrefix(following, rowPrefix+hashIn(name)) {
			next, _ = parseRow(following, i.Value)
			isLast = false
		}
		return false
	})
	if isLast {
		next = current(w.s, r.Key)
	}
	return r.until(&next)
}

// groupSizes measures which keys take the most room in the history.
type groupSizes struct {
	bytes map[string]int // by Group
	total int
}

func (g *groupSizes) add(name string, value []byte) {
	size := memtable.KeyBytes(len(name), len(value))
	g.total += size
	r, ok := parseRow(name, value)
	if !ok || keyspace.IsReserved(r.Key) {
		return
	}
	g.bytes[Group(r.Key)] += size
}

func (g *groupSizes) largest() []string {
	maps.DeleteFunc(g.bytes, func(_ string, size int) bool { return size < g.total/10 })
	largestFirst := func(a, b string) int { return cmp.Compare(g.bytes[b], g.bytes[a]) }
	groups := slices.SortedFunc(maps.Keys(g.bytes), largestFirst)
	return groups[:min(3, len(groups))]
}
