//go:build slow || soak

package bench_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/storage"
)

// The size of the small object, which serves as the baseline.
const (
	smallEntries = 10_000
	smallKeys    = 100
)

const (
	startLimit = 2 * time.Second // startup time of the storage plugin
	costLimit  = 1.5             // maximum ratio of a query's cost on the large object to its cost on the small one
)

// TestBounds creates a large and a small object through the storage plugin. It runs the same queries on both objects after restarting
// the plugin, and again after killing it. No query may cost much more on the large object, and startup time must not depend on the
// amount of data.
func TestBounds(t *testing.T) {
	s := newStore(t)
	small, large := newObject(s, "small", smallKeys), newObject(s, "large", boundKeys)
	small.fill(smallEntries)
	large.fill(boundEntries)

	ended := s.restart()
	stationtest.Within(t, "startup after a clean shutdown", ended, startLimit)
	worstQuery, worst := compare(t, small, large)

	large.boot = s.boot()
	large.fill(boundEntries / 10)
	killed := s.kill()
	stationtest.Within(t, "startup after a kill", killed, startLimit)
	afterKill, worstAfterKill := compare(t, small, large)

	large.boot = s.boot()
	walked := walks(t, large)
	t.Logf("bounds, %d entries and %d keys: startup %v, after a kill %v; "+
		"worst cost %.2f times that with %d entries and %d keys (%s), after a kill %.2f (%s); "+
		"%d walks of %d entries without gaps or duplicates",
		boundEntries, boundKeys, ended.Round(time.Millisecond), killed.Round(time.Millisecond),
		worst, smallEntries, smallKeys, worstQuery, worstAfterKill, afterKill, walked, walkLength)
}

// query is a storage query. Each repetition k reads at a different offset, so that the query covers every position in a block.
type query struct {
	name string
	run  func(o *object, k int) error
}

var queries = []query{
	{"newest 100", func(o *object, _ int) error {
		return o.checkLogPage(storage.LogsQuery{}, o.entries-1, -1)
	}},
	{"oldest 100", func(o *object, _ int) error {
		return o.checkLogPage(storage.LogsQuery{Oldest: true}, 0, 1)
	}},
	{"100 around the middle", func(o *object, k int) error {
		n := o.entries/2 + 7*(k%100) - 350
		return o.checkLogPage(storage.LogsQuery{Oldest: true, Since: entryTime(n - 50), Until: entryTime(n + 50)}, n-50, 1)
	}},
	{"100 since a given time", func(o *object, k int) error {
		n := o.entries/2 + 7*(k%100)
		return o.checkLogPage(storage.LogsQuery{Oldest: true, Since: entryTime(n)}, n, 1)
	}},
	{"first 20 keys of a prefix", func(o *object, k int) error {
		group := k * 997 % (o.keys / keysPerPrefix)
		p, err := o.to.State(o.to.t.Context(), storage.StateQuery{Object: o.id, Prefix: keyPrefix(group), Limit: 20})
		first := group * keysPerPrefix
		if err == nil && (len(p.Items) != 20 || p.Items[0].Key != boundKey(first) || p.Next != boundKey(first+19)) {
			err = fmt.Errorf("group %d: %d keys, next %q", group, len(p.Items), p.Next)
		}
		return err
	}},
}

// checkLogPage requests 100 entries, and checks that they start at entry n and advance by step.
func (o *object) checkLogPage(q storage.LogsQuery, n, step int) error {
	q.Limit = 100
	p, err := o.logs(q)
	if err == nil && len(p.Entries) != q.Limit {
		err = fmt.Errorf("%d entries, want %d", len(p.Entries), q.Limit)
	}
	if err == nil {
		_, err = inOrder(p.Entries, n, step)
	}
	return err
}

// inOrder checks that entries start at entry n and advance by step. It returns the number of the next entry.
func inOrder(entries []storage.Entry, n, step int) (int, error) {
	for _, e := range entries {
		if e.ID.Sequence != uint64(n)+1 || !e.Time.Equal(entryTime(n)) {
			return n, fmt.Errorf("got entry %d at %v, want %d at %v", e.ID.Sequence-1, e.Time, n, entryTime(n))
		}
		n += step
	}
	return n, nil
}

// compare runs every query on both objects, alternating between them, and returns the highest cost ratio and the name of that query.
// Each query first runs with a cold cache, because the plugin process has not read the files yet.
func compare(t *testing.T, small, large *object) (name string, worst float64) {
	t.Helper()
	times := 21
	if stationtest.Strict {
		times = 201
	}
	objects := [2]*object{small, large}
	var table strings.Builder
	fmt.Fprintf(&table, "%-28s%10s%10s%8s%12s%12s\n", "", "small", "large", "ratio", "first small", "first large")
	for _, q := range queries {
		var took [2][]time.Duration
		for k := range times {
			for i := range objects {
				i = (i + k) % 2 // alternate which object goes first
				began := time.Now()
				if err := q.run(objects[i], k); err != nil {
					t.Fatalf("%s on %s: %v", q.name, objects[i].id, err)
				}
				took[i] = append(took[i], time.Since(began))
			}
		}
		first := [2]time.Duration{took[0][0], took[1][0]}
		a, b := stationtest.Median(took[0]), stationtest.Median(took[1])
		ratio := float64(b) / float64(a)
		fmt.Fprintf(&table, "%-28s%7d µs%7d µs%8.2f%9d µs%9d µs\n",
			q.name, a.Microseconds(), b.Microseconds(), ratio, first[0].Microseconds(), first[1].Microseconds())
		if ratio > worst {
			name, worst = q.name, ratio
		}
		if stationtest.Strict && ratio > costLimit {
			t.Errorf("%s cost %.2f times as much on the large object, want at most %v", q.name, ratio, costLimit)
		}
	}
	t.Logf("medians of %d alternating runs:\n%s", times, table.String())
	return name, worst
}

// walkLength is the number of log entries that one walk reads.
const walkLength = 10_000

// walks pages through an object's log while entries are being appended: from both ends, in both directions around the middle, and past the
// newest entry. Each walk must see every entry exactly once, in order.
func walks(t *testing.T, o *object) (walked int) {
	t.Helper()
	var stored atomic.Int64
	stored.Store(int64(o.entries))
	before := o.entries
	stop, stopped := make(chan struct{}), make(chan error, 1)
	go func() { stopped <- o.append(stop, &stored) }()
	middle := int(stored.Load()) / 2
	below, recent := middle-walkLength/2, int(stored.Load())-walkLength
	for _, w := range []struct {
		name  string
		from  int // the first entry, or -1 for the newest
		q     storage.LogsQuery
		toEnd bool // continues until it reaches the end of the log
	}{
		{"from the oldest", 0, storage.LogsQuery{Oldest: true}, false},
		{"from the newest", -1, storage.LogsQuery{}, false},
		{"up from below the middle", below, storage.LogsQuery{Oldest: true, Since: entryTime(below)}, false},
		{"down from above the middle", middle + walkLength/2 - 1, storage.LogsQuery{Until: entryTime(middle + walkLength/2)}, false},
		{"past the newest", recent, storage.LogsQuery{Oldest: true, Since: entryTime(recent)}, true},
	} {
		for _, limit := range []int{100, storage.MaxPage} {
			began := time.Now()
			step := 1
			if !w.q.Oldest {
				step = -1
			}
			n, met, least := w.from, 0, 0
			for q := w.q; ; {
				q.Limit = limit
				least = int(stored.Load()) // read before the query, so the page must include these entries
				p, err := o.logs(q)
				if err == nil && n < 0 && len(p.Entries) > 0 {
					n = int(p.Entries[0].ID.Sequence) - 1
					if n < least-1 {
						err = fmt.Errorf("the newest entry is %d, although %d had been stored", n, least)
					}
				}
				if err == nil {
					n, err = inOrder(p.Entries, n, step)
				}
				if err != nil {
					t.Fatalf("walk %s in pages of %d, after %d entries: %v", w.name, limit, met, err)
				}
				met += len(p.Entries)
				q.Cursor = p.Next
				if q.Cursor == "" || !w.toEnd && met >= walkLength {
					break
				}
			}
			if met < walkLength || w.toEnd && n < least {
				t.Errorf("walk %s in pages of %d ended after %d entries, before entry %d of %d", w.name, limit, met, n, least)
			}
			t.Logf("walk %s: %d entries in pages of %d in %v", w.name, met, limit, time.Since(began).Round(time.Millisecond))
			walked++
		}
	}
	close(stop)
	if err := <-stopped; err != nil {
		t.Error(err)
	}
	t.Logf("%d entries were appended meanwhile", o.entries-before)
	return walked
}

// append commits single log entries until stop is closed, and records the total number of entries in stored.
func (o *object) append(stop <-chan struct{}, stored *atomic.Int64) error {
	for {
		select {
		case <-stop:
			return nil
		default:
		}
		c := o.next()
		o.log(&c)
		if err := o.commit([]storage.Commit{c}); err != nil {
			return err
		}
		stored.Store(int64(o.entries))
	}
}
