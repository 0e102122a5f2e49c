package stats_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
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

// at returns a time in the given minute after start.
func at(minute int) time.Time {
	return start.Add(time.Duration(minute)*time.Minute + 30*time.Second)
}

func hour(now time.Time) stats.Window { return stats.NewWindow(time.Time{}, now) }

// TestCounts counts three hours of known calls and checks that each query returns exactly the calls in its window.
func TestCounts(t *testing.T) {
	f := stats.New()
	type call struct {
		minute int
		object id.Object
		failed bool
	}
	var calls []call
	random := rand.New(rand.NewPCG(1, 2))
	for minute := range 180 {
		for range random.IntN(50) {
			c := call{minute, id.Object(fmt.Sprint("o", random.IntN(5))), random.IntN(4) == 0}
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
			if got := f.Within("").Sums(w, []id.Object{"o0", "o1", "other"}); !reflect.DeepEqual(got, want) {
				t.Fatalf("at minute %d, from %d on:\n%+v, want\n%+v", minute, first, got, want)
			}
		}
	}
}

// TestFirst checks that the ranking is correct for each sort order.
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
			if got := f.Within("").First(hour(at(59)), by, limit); !slices.Equal(got, want[:min(limit, 4)]) {
				t.Errorf("by %s with limit %d: got %v, want a prefix of %v", by, limit, got, want)
			}
		}
		if got := f.Within("").Sums(hour(at(59)), want).Sorted(by); !slices.Equal(got, want) {
			t.Errorf("sorted by %s: got %v, want %v", by, got, want)
		}
	}
}

// TestForget checks that a deleted object is removed from the ranking and its memory is freed, while the totals stay the same.
func TestForget(t *testing.T) {
	f := stats.New()
	for i := range 500_000 { // more than would fit if they were kept
		f.Count("shop", 1, false, time.Millisecond, at(0))
		object := id.Object(fmt.Sprint("deleted", i))
		f.Count(object, 1, true, time.Millisecond, at(0))
		f.Forget(object)
		f.Forget(object)
	}
	s := f.Within("").Sums(hour(at(0)), []id.Object{"deleted7", "shop"})
	first := f.Within("").First(hour(at(0)), stats.ByErrors, 10)
	if !slices.Equal(first, []id.Object{"shop"}) || len(s.Objects) != 1 || s.Total.Errors != 500_000 || s.Objects["shop"].Calls != 500_000 {
		t.Errorf("got top objects %v and totals %+v", first, s.Total.CallCount)
	}
}

// TestQuantile checks that an estimate is off by less than 50% or half a millisecond.
func TestQuantile(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	for range 300 {
		f := stats.New()
		var all []time.Duration
		longest := time.Duration(1) << (10 + random.IntN(25)) // 1 µs to 17 s
		for range 1 + random.IntN(200) {
			took := time.Duration(random.Int64N(int64(longest)))
			all = append(all, took)
			f.Count("o", 1, false, took, start)
		}
		slices.Sort(all)
		times := f.Within("").Sums(hour(start), nil).Total.Times
		for percent := 1; percent <= 100; percent++ {
			want := all[(percent*len(all)+99)/100-1]
			got := times.Quantile(float64(percent) / 100)
			if diff := (got - want).Abs(); diff > max(want/2, 512*time.Microsecond) {
				t.Errorf("%d durations: p%d should be %v, got %v", len(all), percent, want, got)
			}
		}
	}
	var none stats.Times
	if none.Quantile(0.5) != 0 {
		t.Error("the quantile of an empty histogram is not 0")
	}
	f := stats.New()
	f.Count("o", 1, false, time.Hour, start)
	f.Count("o", 1, false, -time.Second, start) // the clock was set back
	times := f.Within("").Sums(hour(start), nil).Total.Times
	if times.Quantile(0.95).Round(time.Second) != 34*time.Second || times.Quantile(0.5) > time.Millisecond {
		t.Errorf("an hour counts as %v and a negative duration as %v, want 34s and about 0", times.Quantile(0.95), times.Quantile(0.5))
	}
}

// TestClock checks that a call from the previous minute is counted in the current one, and that setting the clock back further
// resets all counts.
func TestClock(t *testing.T) {
	f := stats.New()
	for _, c := range []struct {
		minute      int
		calls, last uint64 // calls in the hour, and in its last minute
	}{{100, 1, 1}, {101, 2, 1}, {100, 1, 1}, {101, 4, 3}, {200, 1, 1}, {130, 1, 1}, {131, 2, 1}, {190, 2, 1}, {191, 2, 1}} {
		f.Count("o", 1, false, 0, at(c.minute))
		s := f.Within("").Sums(hour(at(c.minute)), []id.Object{"o"})
		for _, sum := range []*stats.Sum{&s.Total, s.Objects["o"]} {
			if sum.Calls != c.calls || sum.Minutes[59].Calls != c.last {
				t.Errorf("after a call in minute %d: got %+v, want %d calls with %d in the last minute", c.minute, sum, c.calls, c.last)
			}
		}
	}
}

// TestRace counts calls while other goroutines read the stats.
func TestRace(t *testing.T) {
	f := stats.New()
	var all sync.WaitGroup
	for worker := range 4 {
		all.Go(func() {
			for i := range 2000 {
				f.Count(id.Object(fmt.Sprint("o", i%50)), 1, i%2 == 0, time.Millisecond, at(0))
				if i%100 == worker {
					s := f.Within("").Sums(hour(at(0)), f.Within("").First(hour(at(0)), stats.ByErrors, 100))
					for _, o := range s.Objects {
						s.Total.Calls -= o.Calls
					}
					if int64(s.Total.Calls) < 0 {
						t.Error("the per-object counts exceed the total")
					}
				}
			}
		})
	}
	all.Wait()
	if got := f.Within("").Sums(hour(at(0)), nil).Total.CallCount; got != (stats.CallCount{Calls: 8000, Errors: 4000}) {
		t.Errorf("counted %+v", got)
	}
}

// TestVersions checks that calls are counted separately for each version, even within one minute.
func TestVersions(t *testing.T) {
	f := stats.New()
	for _, version := range []uint64{1, 1, 2, 1, 2, 2} { // a call on the old version finishes late
		f.Count("o", version, version == 1, 0, at(0))
	}
	f.Count("o", 2, true, 0, at(1))
	w := hour(at(1))
	for version, want := range []stats.CallCount{{}, {Calls: 3, Errors: 3}, {Calls: 4, Errors: 1}} {
		if got := f.OfVersion(w, "o", uint64(version)); got != want {
			t.Errorf("version %d has %+v, want %+v", version, got, want)
		}
	}
	if all := f.Within("").Sums(w, []id.Object{"o"}).Objects["o"]; all.Calls != 7 || all.Errors != 4 {
		t.Errorf("all versions together: got %+v, want 7 calls and 4 errors", all.CallCount)
	}
}

// BenchmarkCount measures the cost of counting a call, with one goroutine and with one goroutine per CPU.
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

// BenchmarkRead measures the cost of a query over 100,000 objects.
func BenchmarkRead(b *testing.B) {
	f := stats.New()
	for i := range 160_000 {
		f.Count(id.Object(fmt.Sprintf("shop_customers_%d", i%100_000)), 1, false, time.Duration(i), at(i/100_000))
	}
	for _, by := range []stats.Order{stats.ByErrors, stats.BySlow} {
		b.Run(string(by), func(b *testing.B) {
			for b.Loop() {
				f.Within("").Sums(hour(at(1)), f.Within("").First(hour(at(1)), by, 100))
			}
		})
	}
}
