//go:build slow || soak

package stats_test

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/observe/stats"
	"github.com/dbbasic/station/sdk/id"
)

// TestLimit: 100,000 objects are called in each minute, and later 200,000. The total stays exact, the objects are complete as far back as
// Full says, and the memory stays below the limit.
func TestLimit(t *testing.T) {
	names := make([]id.Object, 200_000)
	for i := range names {
		names[i] = id.Object(fmt.Sprintf("shop_customers_%d", i))
	}
	before := heap()
	f := stats.New()
	all := uint64(0)
	minute := 0
	for _, objects := range []int{100_000, 100_000, 130_000, 200_000, 10_000, 100_000} {
		for _, name := range names[:objects] {
			f.Count(name, 1, false, time.Millisecond, at(minute))
			f.Count(name, 1, name == names[77], time.Millisecond, at(minute))
			all += 2
		}
		size := heap() - before
		t.Logf("%d objects in a minute: %d KiB", objects, size>>10)
		if size > stats.Limit {
			t.Errorf("after minute %d, of %d objects, the figures take %d bytes", minute, objects, size)
		}
		w := stats.NewWindow(start, at(minute))
		s := f.Sums(w, names)
		if s.Total.Calls != all || s.Total.Errors != uint64(minute+1) {
			t.Errorf("the total of minute %d is %+v, not %d calls and %d errors", minute, s.Total.CallCount, all, minute+1)
		}
		if complete := s.Full <= w.Last; complete != (objects < 150_000) {
			t.Errorf("the last minute, of %d objects, is complete: %v", objects, complete)
		}
		for i := int(s.Full - start.Unix()/60); i <= minute; i++ {
			sum := uint64(0)
			for _, o := range s.Objects {
				sum += o.Minutes[len(o.Minutes)-1-minute+i].Calls
			}
			if total := s.Total.Minutes[len(s.Total.Minutes)-1-minute+i].Calls; sum != total {
				t.Errorf("after minute %d the objects have %d of the %d calls of minute %d", minute, sum, total, i)
			}
		}
		if objects == 100_000 {
			if first := f.First(w, stats.ByErrors, 10); len(first) != 10 || first[0] != names[77] {
				t.Errorf("most errors have %v", first)
			}
		}
		minute++
	}
	runtime.KeepAlive(f)
}
