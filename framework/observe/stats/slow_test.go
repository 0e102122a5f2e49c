//go:build slow || soak

package stats_test

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/observe/stats"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestLimit calls up to 200,000 objects per minute. The total must stay exact, the per-object counts must be complete from
// Sums.Full on, and memory use must stay below the limit.
func TestLimit(t *testing.T) {
	names := make([]id.Object, 200_000)
	for i := range names {
		names[i] = id.Object(fmt.Sprintf("shop_customers_%d", i))
	}
	before := testenv.LiveHeap()
	f := stats.New()
	all := uint64(0)
	minute := 0
	for _, objects := range []int{100_000, 100_000, 130_000, 200_000, 10_000, 100_000} {
		for _, name := range names[:objects] {
			f.Count(name, 1, false, time.Millisecond, at(minute))
			f.Count(name, 1, name == names[77], time.Millisecond, at(minute))
			all += 2
		}
		size := testenv.LiveHeap() - before
		t.Logf("%d objects in a minute: %d KiB", objects, size>>10)
		if size > stats.Limit {
			t.Errorf("after minute %d with %d objects, the stats use %d bytes", minute, objects, size)
		}
		w := stats.NewWindow(start, at(minute))
		s := f.Within("").Sums(w, names)
		if s.Total.Calls != all || s.Total.Errors != uint64(minute+1) {
			t.Errorf("total after minute %d = %+v, want %d calls and %d errors", minute, s.Total.CallCount, all, minute+1)
		}
		if complete := s.Full <= w.Last; complete != (objects < 150_000) {
			t.Errorf("with %d objects, the last minute is complete = %v", objects, complete)
		}
		for i := int(s.Full - start.Unix()/60); i <= minute; i++ {
			sum := uint64(0)
			for _, o := range s.Objects {
				sum += o.Minutes[len(o.Minutes)-1-minute+i].Calls
			}
			if total := s.Total.Minutes[len(s.Total.Minutes)-1-minute+i].Calls; sum != total {
				t.Errorf("after minute %d the objects account for %d of the %d calls in minute %d", minute, sum, total, i)
			}
		}
		if objects == 100_000 {
			if first := f.Within("").First(w, stats.ByErrors, 10); len(first) != 10 || first[0] != names[77] {
				t.Errorf("unexpected ranking by errors: %v", first)
			}
		}
		minute++
	}
	runtime.KeepAlive(f)
}
