package memtable

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/framework/model/query"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
)

// TestRange compares Range with a sorted slice, using keys and bounds that are close to each other.
func TestRange(t *testing.T) {
	text := rapid.StringOfN(rapid.SampledFrom([]rune{'a', 'b', 'ÿ', '\U0010ffff'}), 0, 3, -1)
	rapid.Check(t, func(t *rapid.T) {
		var s State
		var keys []string
		for _, k := range rapid.SliceOfDistinct(text.Filter(nonEmpty), rapid.ID[string]).Draw(t, "keys") {
			s.Put(k, Item{Value: []byte(k)})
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
		s.Range(prefix, after, reverse, func(key string, _ []byte) bool {
			got = append(got, key)
			return true
		})
		if d := cmp.Diff(want, got); d != "" {
			t.Fatalf("prefix %q after %q reverse %v (-want +got):\n%s", prefix, after, reverse, d)
		}
		for _, k := range keys {
			s.Remove(k)
		}
		if s.Bytes() != 0 || s.Len() != 0 {
			t.Fatalf("%d bytes are counted for an empty state", s.Bytes())
		}
	})
}

func nonEmpty(s string) bool { return s != "" }

// TestGroups checks that paging through grouped state covers every key exactly once, either as a row or in a group's
// count.
func TestGroups(t *testing.T) {
	text := rapid.StringOfN(rapid.SampledFrom([]rune{'a', ':', '\U0010ffff'}), 0, 4, -1)
	rapid.Check(t, func(t *rapid.T) {
		var s State
		keys := rapid.SliceOfDistinct(text.Filter(nonEmpty), rapid.ID[string]).Draw(t, "keys")
		for _, k := range keys {
			s.Put(k, Item{Value: []byte(k)})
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
			if page, more = s.Page(q, time.Now()); q.Limit > 0 && len(page) > q.Limit || more && len(page) == 0 {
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

// TestSnapshotsWarmCache checks that a script benefits from the cache even if it always detaches before its first query.
func TestSnapshotsWarmCache(t *testing.T) {
	var s State
	for i := range 5000 {
		s.Put(fmt.Sprint("row", i), Item{Value: []byte(`{"n":1}`)})
	}
	cost := func() (steps int) {
		snapshot := s.Copy()
		total, err := snapshot.Rows("row", time.Now()).Count(query.Filter{}, "n", func(n int) error { steps += n; return nil })
		if err != nil || total.Sum != 5000 {
			t.Fatal(total, err)
		}
		return steps
	}
	if first, _, third := cost(), cost(), cost(); third > first/10 {
		t.Errorf("a query costs %d steps on the first snapshot, and %d on the third", first, third)
	}
}

// TestChangedSince checks that paging through the changes yields each one exactly once, in order, and in pages of the requested size.
func TestChangedSince(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var s State
		var want, got []string
		for i, at := range rapid.SliceOf(rapid.IntRange(1, 9)).Draw(t, "stamps") {
			key := fmt.Sprint("k", i)
			s.Apply(key, Item{Value: []byte("1"), Stamp: hlc.Stamp{Time: hlc.Time(at)}}, i%3 == 0)
			want = append(want, fmt.Sprint(at, " ", key))
		}
		slices.Sort(want)
		room := rapid.IntRange(-1, 5).Draw(t, "room")
		var tip lineage.Tip
		for more := true; more; {
			var part []storage.StateChange
			part, more = s.ChangedSince(tip, room, func(*storage.StateChange) int { return 1 })
			if len(part) != min(max(room, 1), len(want)-len(got)) {
				t.Fatalf("a part has %d of the remaining %d changes", len(part), len(want)-len(got))
			}
			for _, c := range part {
				got = append(got, fmt.Sprint(int(c.Stamp.Time), " ", c.Key))
				tip.Stamp, tip.Key = c.Stamp.Time, c.Key
			}
		}
		if d := cmp.Diff(want, got); d != "" {
			t.Fatalf("(-want +got):\n%s", d)
		}
	})
}
