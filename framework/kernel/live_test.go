package kernel

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
)

// TestScan compares scan with a sorted slice, using keys and bounds that are close to each other.
func TestScan(t *testing.T) {
	text := rapid.StringOfN(rapid.SampledFrom([]rune{'a', 'b', 'ÿ', '\U0010ffff'}), 0, 3, -1)
	rapid.Check(t, func(t *rapid.T) {
		l := newLive(storage.Object{})
		var keys []string
		for _, k := range rapid.SliceOfDistinct(text.Filter(nonEmpty), rapid.ID[string]).Draw(t, "keys") {
			l.state.put(k, item{value: []byte(k)})
			keys = append(keys, k)
		}
		slices.Sort(keys)
		prefix, after, reverse := text.Draw(t, "prefix"), text.Draw(t, "after"), rapid.Bool().Draw(t, "reverse")
		if reverse {
			slices.Reverse(keys)
		}
		want := []string{}
		for _, k := range keys {
			if strings.HasPrefix(k, prefix) && (after == "" || !reverse && k > after || reverse && k < after) {
				want = append(want, k)
			}
		}
		got := []string{}
		l.scan(prefix, after, reverse, func(key string, _ []byte) bool {
			got = append(got, key)
			return true
		})
		if d := cmp.Diff(want, got); d != "" {
			t.Fatalf("prefix %q after %q reverse %v (-want +got):\n%s", prefix, after, reverse, d)
		}
		for _, k := range keys {
			l.state.remove(k)
		}
		if l.state.bytes != 0 || l.state.all.Len() != 0 {
			t.Fatalf("%d bytes are counted for an empty state", l.state.bytes)
		}
	})
}

func nonEmpty(s string) bool { return s != "" }

// TestGroups checks that paging through grouped state covers every key exactly once, either as a row or in a group's
// count.
func TestGroups(t *testing.T) {
	text := rapid.StringOfN(rapid.SampledFrom([]rune{'a', ':', '\U0010ffff'}), 0, 4, -1)
	rapid.Check(t, func(t *rapid.T) {
		var l live
		keys := rapid.SliceOfDistinct(text.Filter(nonEmpty), rapid.ID[string]).Draw(t, "keys")
		for _, k := range keys {
			l.state.all.Set(k, item{value: []byte(k)})
		}
		slices.Sort(keys)
		q := model.StateQuery{
			Prefix:    text.Draw(t, "prefix"),
			Delimiter: rapid.SampledFrom([]string{"", ":", "::", "a"}).Draw(t, "delimiter"),
			Limit:     rapid.IntRange(0, 3).Draw(t, "limit"),
			Reverse:   rapid.Bool().Draw(t, "reverse"),
		}
		if q.Reverse {
			slices.Reverse(keys)
		}
		var want, got []model.StateRow
		for _, k := range keys {
			rest, in := strings.CutPrefix(k, q.Prefix)
			first, _, grouped := strings.Cut(rest, q.Delimiter)
			group := q.Prefix + first + q.Delimiter
			switch {
			case !in:
			case q.Delimiter == "" || !grouped:
				want = append(want, model.StateRow{Key: k, Value: []byte(k)})
			case len(want) > 0 && want[len(want)-1].Key == group:
				want[len(want)-1].Count++
			default:
				want = append(want, model.StateRow{Key: group, Count: 1})
			}
		}
		for more := true; more; {
			var page []model.StateRow
			if page, more = l.page(q); q.Limit > 0 && len(page) > q.Limit || more && len(page) == 0 {
				t.Fatalf("a page has %d rows", len(page))
			}
			got = append(got, page...)
			if more {
				q.After = page[len(page)-1].Key
			}
		}
		if d := cmp.Diff(want, got); d != "" {
			t.Fatalf("%+v (-want +got):\n%s", q, d)
		}
	})
}

// TestLateFailureSparesTheNewState checks that a late commit failure for a state that was already replaced does not affect the new
// state, which may have commits in flight.
func TestLateFailureSparesTheNewState(t *testing.T) {
	old, present := &live{}, &live{}
	o := &object{live: present, queue: []*task{{}, {}}, d: &Dispatcher{warm: &warmCache{}}}
	o.fail(old)
	o.next()
	if o.live != present {
		t.Error("the failure of an old state dropped the new one")
	}
	o.fail(present)
	o.next()
	if o.live != nil {
		t.Error("the failed state is still there")
	}
}

// TestForgetIsRare checks that an object that deletes constantly does not scan its tombstones on every commit.
func TestForgetIsRare(t *testing.T) {
	l, at, n := newLive(storage.Object{}), hlc.Time(1<<40), 0
	for range 10_000 {
		at += 20 << 16 // 20 ms
		c := storage.Commit{Stamp: hlc.Stamp{Time: at, Station: "s"}, Forget: l.forget(at, retention{0, tombstoneTime})}
		c.State = []storage.StateChange{{Key: c.Stamp.String(), Deleted: true, Stamp: c.Stamp}}
		l.applied(&c)
		if c.Forget > 0 {
			n++
		}
	}
	if n < 2 || n > 4 || len(l.state.tombstones) > 6000 {
		t.Errorf("in 200 seconds, tombstones were dropped %d times and %d remain; want 2 to 4 times and at most 6,000",
			n, len(l.state.tombstones))
	}
}

// TestStampsSurviveUndo checks that each key has the stamp of its last committed change, after any sequence of sets,
// deletes and rollbacks.
func TestStampsSurviveUndo(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := newLive(storage.Object{State: []storage.StateChange{
			{Key: "a", Value: []byte("1"), Stamp: hlc.Stamp{Time: 1, Station: "s"}},
			{Key: "b", Deleted: true, Stamp: hlc.Stamp{Time: 2, Station: "s"}},
		}})
		o := &object{live: l, d: &Dispatcher{}}
		o.d.Limits.State, o.d.Limits.Staged = 1<<20, 1<<20
		want := map[string]hlc.Stamp{"a": {Time: 1, Station: "s"}, "b": {Time: 2, Station: "s"}}
		for at := hlc.Time(3); at < 3+hlc.Time(rapid.IntRange(1, 8).Draw(t, "calls")); at++ {
			tx := &transaction{o: o}
			for range rapid.IntRange(0, 5).Draw(t, "writes") {
				key := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "key")
				var err error
				if rapid.Bool().Draw(t, "delete") {
					err = tx.Delete(key)
				} else {
					err = tx.Set(key, []byte("2"))
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			if rapid.Bool().Draw(t, "undo") {
				tx.undo()
			} else {
				c := l.build("s", at, 0, tx)
				for _, ch := range c.State {
					want[ch.Key] = ch.Stamp
				}
				l.applied(&c)
			}
			for _, key := range []string{"a", "b", "c"} {
				if got := l.state.stamp(key); got != want[key] {
					t.Fatalf("the stamp of %q is %v, want %v", key, got, want[key])
				}
			}
		}
	})
}
