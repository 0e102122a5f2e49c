package stats_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/observe/stats"
	"github.com/dbbasic/station/sdk/id"
)

// start is the beginning of a minute.
var start = time.Date(2026, 1, 5, 10, 0, 0, 0, time.UTC)

// at gives a time in a minute from start on.
func at(minute int) time.Time {
	return start.Add(time.Duration(minute)*time.Minute + 30*time.Second)
}

func hour(now time.Time) stats.Window { return stats.NewWindow(time.Time{}, now) }

// TestCounts: known calls of three hours. Each look finds those of its window, no more and no fewer.
func TestCounts(t *testing.T) {
	f := stats.New()
	type call struct {
		minute int
		object id.Object
		failed bool
	}
	var calls []call
	chance := rand.New(rand.NewPCG(1, 2))
	for minute := range 180 {
		for range chance.IntN(50) {
			c := call{minute, id.Object(fmt.Sprint("o", chance.IntN(5))), chance.IntN(4) == 0}
			f.Count(c.object, 1, c.failed, time.Millisecond, at(c.minute))
			calls = append(calls, c)
		}
		for _, back := range []int{0, 1, 10, 59, 70} {
			w := stats.NewWindow(at(minute-back), at(minute))
			first := minute - min(back, 59)
			want := stats.NewSums(w)
			add := func(s *stats.Sum, c call) {
				failed := uint64(0)
				if c.failed {
					failed = 1
					s.LastError = at(c.minute).Unix()
				}
				s.Calls++
				s.Errors += failed
				s.Minutes[c.minute-first].Calls++
				s.Minutes[c.minute-first].Errors += failed
				s.Times[2]++
			}
			for _, c := range calls {
				if c.minute < first {
					continue
				}
				add(&want.Total, c)
				want.Times[c.minute-first][2]++
				if c.object == "o0" || c.object == "o1" {
					if want.Objects[c.object] == nil {
						want.Objects[c.object] = &stats.Sum{Minutes: make([]stats.CallCount, len(want.Total.Minutes))}
					}
					add(want.Objects[c.object], c)
				}
			}
			if got := f.Sums(w, []id.Object{"o0", "o1", "other"}); !reflect.DeepEqual(got, want) {
				t.Fatalf("at minute %d, from %d on:\n%+v, want\n%+v", minute, first, got, want)
			}
		}
	}
}

// TestFirst: each order has its own objects in front.
func TestFirst(t *testing.T) {
	f := stats.New()
	for minute := range 60 {
		count := func(object id.Object, calls, errors int, took time.Duration) {
			for i := range calls {
				f.Count(object, 1, i < errors, took, at(minute))
			}
		}
		count("broken", 2, 1, time.Millisecond)
		count("busy", 20, minute%2, time.Millisecond)
		count("slow", 1, 0, time.Second)
	}
	f.Count("idle", 1, false, time.Millisecond, at(59))
	for by, want := range map[stats.Order][]id.Object{
		stats.ByErrors: {"broken", "busy", "slow", "idle"},
		stats.ByBusy:   {"busy", "broken", "slow", "idle"},
		stats.BySlow:   {"slow", "busy", "broken", "idle"},
	} {
		for limit := range 6 {
			if got := f.First(hour(at(59)), by, limit); !slices.Equal(got, want[:min(limit, 4)]) {
				t.Errorf("by %s the first %d are %v, want those of %v", by, limit, got, want)
			}
		}
		if got := f.Sums(hour(at(59)), want).Sorted(by); !slices.Equal(got, want) {
			t.Errorf("sorted by %s they are %v, want %v", by, got, want)
		}
	}
}

// TestForget: whoever has deleted an object does not see it among the worst, and all calls together stay as they were. There is room again.
func TestForget(t *testing.T) {
	f := stats.New()
	for i := range 500_000 { // more than fit, if any stayed
		f.Count("shop", 1, false, time.Millisecond, at(0))
		object := id.Object(fmt.Sprint("deleted", i))
		f.Count(object, 1, true, time.Millisecond, at(0))
		f.Forget(object)
		f.Forget(object)
	}
	s := f.Sums(hour(at(0)), []id.Object{"deleted7", "shop"})
	if first := f.First(hour(at(0)), stats.ByErrors, 10); !slices.Equal(first, []id.Object{"shop"}) || len(s.Objects) != 1 || s.Total.Errors != 500_000 || s.Objects["shop"].Calls != 500_000 {
		t.Errorf("the first are %v, and there are %+v", first, s.Total.CallCount)
	}
}

// TestQuantile: an estimate is wrong by less than half of the true duration, or by half a millisecond.
func TestQuantile(t *testing.T) {
	chance := rand.New(rand.NewPCG(3, 4))
	for range 300 {
		f := stats.New()
		var all []time.Duration
		longest := time.Duration(1) << (10 + chance.IntN(25)) // 1 µs to 17 s
		for range 1 + chance.IntN(200) {
			took := time.Duration(chance.Int64N(int64(longest)))
			all = append(all, took)
			f.Count("o", 1, false, took, start)
		}
		slices.Sort(all)
		times := f.Sums(hour(start), nil).Total.Times
		for percent := 1; percent <= 100; percent++ {
			want := all[(percent*len(all)+99)/100-1]
			got := times.Quantile(float64(percent) / 100)
			if diff := (got - want).Abs(); diff > max(want/2, 512*time.Microsecond) {
				t.Errorf("of %d durations %d %% took up to %v, not %v", len(all), percent, want, got)
			}
		}
	}
	var none stats.Times
	if none.Quantile(0.5) != 0 {
		t.Error("no call has a duration")
	}
	f := stats.New()
	f.Count("o", 1, false, time.Hour, start)
	f.Count("o", 1, false, -time.Second, start) // a clock was set back
	if times := f.Sums(hour(start), nil).Total.Times; times.Quantile(0.95).Round(time.Second) != 34*time.Second || times.Quantile(0.5) > time.Millisecond {
		t.Errorf("an hour is %v, and less than nothing %v", times.Quantile(0.95), times.Quantile(0.5))
	}
}

func heap() int {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// TestClock: a call that ends with a minute may be counted a moment later. If the clock is set back, all begins anew.
func TestClock(t *testing.T) {
	f := stats.New()
	for _, c := range []struct {
		minute      int
		calls, last uint64 // of the hour, and of its last minute
	}{{100, 1, 1}, {101, 2, 1}, {100, 1, 1}, {101, 4, 3}, {200, 1, 1}, {130, 1, 1}, {131, 2, 1}, {190, 2, 1}, {191, 2, 1}} {
		f.Count("o", 1, false, 0, at(c.minute))
		s := f.Sums(hour(at(c.minute)), []id.Object{"o"})
		for _, sum := range []*stats.Sum{&s.Total, s.Objects["o"]} {
			if sum.Calls != c.calls || sum.Minutes[59].Calls != c.last {
				t.Errorf("after a call in minute %d: %+v, want %d calls, the last minute %d", c.minute, sum, c.calls, c.last)
			}
		}
	}
}

// TestRace: calls are counted while others look.
func TestRace(t *testing.T) {
	f := stats.New()
	var all sync.WaitGroup
	for worker := range 4 {
		all.Go(func() {
			for i := range 2000 {
				f.Count(id.Object(fmt.Sprint("o", i%50)), 1, i%2 == 0, time.Millisecond, at(0))
				if i%100 == worker {
					s := f.Sums(hour(at(0)), f.First(hour(at(0)), stats.ByErrors, 100))
					for _, o := range s.Objects {
						s.Total.Calls -= o.Calls
					}
					if int64(s.Total.Calls) < 0 {
						t.Error("the objects have more calls than all together")
					}
				}
			}
		})
	}
	all.Wait()
	if got := f.Sums(hour(at(0)), nil).Total.CallCount; got != (stats.CallCount{Calls: 8000, Errors: 4000}) {
		t.Errorf("counted %+v", got)
	}
}

// TestVersions: a new version of an object does not answer for the calls of the one before, not even in the same minute.
func TestVersions(t *testing.T) {
	f := stats.New()
	for _, version := range []uint64{1, 1, 2, 1, 2, 2} { // a call of the old version ends late
		f.Count("o", version, version == 1, 0, at(0))
	}
	f.Count("o", 2, true, 0, at(1))
	w := hour(at(1))
	for version, want := range []stats.CallCount{{}, {Calls: 3, Errors: 3}, {Calls: 4, Errors: 1}} {
		if got := f.OfVersion(w, "o", uint64(version)); got != want {
			t.Errorf("version %d has %+v, want %+v", version, got, want)
		}
	}
	if all := f.Sums(w, []id.Object{"o"}).Objects["o"]; all.Calls != 7 || all.Errors != 4 {
		t.Errorf("together %+v", all.CallCount)
	}
}

// BenchmarkCount is what a call costs, with one caller and with as many as there are processors.
func BenchmarkCount(b *testing.B) {
	for _, objects := range []int{1, 100_000} {
		names := make([]id.Object, objects)
		for i := range names {
			names[i] = id.Object(fmt.Sprintf("shop_customers_%d", i))
		}
		b.Run(fmt.Sprintf("one/%d", objects), func(b *testing.B) {
			f := stats.New()
			for i := 0; b.Loop(); i++ {
				f.Count(names[i%objects], 1, false, time.Duration(i), time.Now())
			}
		})
		b.Run(fmt.Sprintf("all/%d", objects), func(b *testing.B) {
			f := stats.New()
			var worker atomic.Int64
			b.RunParallel(func(pb *testing.PB) {
				for i := int(worker.Add(1)) * 7919; pb.Next(); i++ {
					f.Count(names[i%objects], 1, false, time.Duration(i), time.Now())
				}
			})
		})
	}
}

// BenchmarkRead is what a look costs if 100,000 objects were called.
func BenchmarkRead(b *testing.B) {
	f := stats.New()
	for i := range 160_000 {
		f.Count(id.Object(fmt.Sprintf("shop_customers_%d", i%100_000)), 1, false, time.Duration(i), at(i/100_000))
	}
	for _, by := range []stats.Order{stats.ByErrors, stats.BySlow} {
		b.Run(string(by), func(b *testing.B) {
			for b.Loop() {
				f.Sums(hour(at(1)), f.First(hour(at(1)), by, 100))
			}
		})
	}
}
