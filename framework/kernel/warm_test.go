package kernel_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// smallObject is an upper bound on the memory, in bytes, of a warm object that has little state.
const smallObject = 64 << 10

func numbered(i int) id.Object { return id.Object(fmt.Sprintf("o%05d", i)) }

// TestDurableCommitsAreReleased checks that a commit's data is released from memory once the commit is durable.
func TestDurableCommitsAreReleased(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "heavy", `function GET() log.info(string.rep("m", 4000)) state.set("v", string.rep("x", 100000)) end`)
	if _, err := s.call("heavy", "GET"); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "the commit is acknowledged", func() bool { return s.Inflight("heavy") == 0 })
	if n := s.Kept("heavy"); n > 1000 {
		t.Errorf("%d bytes of a durable commit are kept", n)
	}
}

// TestLRUEviction checks that the object that has been idle longest is evicted first.
func TestLRUEviction(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.Warm = 1 << 40
	probe := newStation(t, limits, nil)
	probe.put(t, "a", counter)
	probe.mustCount(t, "a", "PUT")
	testenv.Until(t, "the object is idle", func() bool { warm, _ := probe.Warm("a"); return warm })
	_, one := probe.Warm("a")
	limits.Warm = 2*one + one/2 // three objects fit, because the largest does not count

	s := newStation(t, limits, nil)
	for _, n := range []id.Object{"a", "b", "c", "d"} {
		s.put(t, n, counter)
	}
	for _, n := range []id.Object{"a", "b", "c", "a", "d"} {
		s.mustCount(t, n, "PUT")
		testenv.Until(t, "the object is idle", func() bool { warm, _ := s.Warm(n); return warm })
	}
	for n, want := range map[id.Object]bool{"a": true, "b": false, "c": true, "d": true} {
		testenv.Until(t, fmt.Sprintf("%s is warm: %v", n, want), func() bool { warm, _ := s.Warm(n); return warm == want })
	}
}

// TestLargestObjectStaysWarm checks that an object that exceeds the budget stays warm while small objects are called, and is evicted only
// when another oversized object needs the memory.
func TestLargestObjectStaysWarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limits := kernel.DefaultLimits()
		limits.Warm = 3 * smallObject
		s := newStation(t, limits, nil)
		s.put(t, "large", `function GET() for i = 1, 6 do state.set("k" .. i, ("x"):rep(1e5)) end end`)
		s.put(t, "medium", `function GET() for i = 1, 4 do state.set("k" .. i, ("x"):rep(1e5)) end end`)
		s.put(t, "small", counter)
		for _, name := range []id.Object{"medium", "small"} {
			synctest.Wait()
			s.Cool(name)
		}
		for i, step := range []struct{ call, warm string }{
			{"large", "large"},
			{"small", "large small"},
			{"large", "large small"},
			{"small", "large small"},
			{"medium", "medium small"},
			{"medium", "medium small"},
			{"large", "large"},
		} {
			if _, err := s.call(id.Object(step.call), "GET"); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			for _, name := range []string{"large", "medium", "small"} {
				if warm, _ := s.Warm(id.Object(name)); warm != strings.Contains(step.warm, name) {
					t.Errorf("after step %d (%s): %s is warm: %v; want the warm objects %s", i, step.call, name, warm, step.warm)
				}
			}
		}
	})
}

// TestUnacknowledgedCommitsKeepAnObjectWarm checks that an object with unacknowledged commits is never evicted, because the
// changes exist only in memory.
func TestUnacknowledgedCommitsKeepAnObjectWarm(t *testing.T) {
	g := newGate()
	limits := kernel.DefaultLimits()
	limits.Warm = -1 // evicts even the largest object
	s := newStation(t, limits, func(m *storagetest.Memory) { m.OnCommit = g.hook })
	s.put(t, "c", counter)
	first := s.start("c", "GET")
	await(t, g.entered)
	testenv.Until(t, "the mailbox is empty", func() bool { return s.Inflight("c") == 1 && !s.Busy("c") })
	second := s.start("c", "GET")
	testenv.Until(t, "the second call has run", func() bool { return s.Inflight("c") == 2 && !s.Busy("c") })
	g.verdict <- nil
	g.verdict <- nil
	for want, c := range []<-chan outcome{first, second} {
		if o := await(t, c); o.err != nil || count(t, o.result) != want+1 {
			t.Errorf("got %s, %v; want %d", o.result.Body, o.err, want+1)
		}
	}
	testenv.Until(t, "the object is cold", func() bool { warm, all := s.Warm("c"); return !warm && all == 0 })
}

// TestNothingIsLostByEviction increments counters in many objects, some through nested calls, while only ten objects
// fit in memory and every hundredth batch fails. All acknowledged increments, and no others, must be stored.
func TestNothingIsLostByEviction(t *testing.T) {
	const objects, workers, each = 200, 8, 200
	limits := kernel.DefaultLimits()
	limits.Warm = 10 * 60 << 10
	limits.Time, limits.MaxTime = time.Minute, time.Minute
	batches := 0 // used by one goroutine at a time
	s := newStation(t, limits, func(m *storagetest.Memory) {
		m.OnCommit = func(context.Context, []storage.Commit) error {
			batches++
			if batches%100 == 0 {
				return errs.New(errs.Unavailable, "", "disk full")
			}
			return nil
		}
	})
	p, front := compile(t, counter), compile(t, `function GET(request) return objects.call(request.id, "GET") end`)
	for i := range objects {
		s.Serve(numbered(i), kernel.Source{Version: 1, Program: p})
		s.Serve("front-"+numbered(i), kernel.Source{Version: 1, Program: front})
	}
	var stored [objects]atomic.Int64
	var failed atomic.Int64
	var wg sync.WaitGroup
	for w := range workers {
		random := rand.New(rand.NewPCG(1, uint64(w)))
		wg.Go(func() {
			for range each {
				i := random.IntN(objects)
				target := numbered(i)
				if random.IntN(3) == 0 {
					target = "front-" + target
				}
				switch r, err := s.call(target, "GET", model.Field{Name: "id", Value: string(numbered(i))}); {
				case err == nil && r.Status == 200:
					stored[i].Add(1)
				case err == nil && r.Status == 503, errs.Is(err, errs.Unavailable):
					failed.Add(1)
				default:
					t.Errorf("%s returned %d %s, %v", target, r.Status, r.Body, err)
				}
			}
		})
	}
	wg.Wait()
	if failed.Load() == 0 {
		t.Error("no batch failed")
	}
	for i := range objects {
		if got := s.mustCount(t, numbered(i), "PUT"); got != int(stored[i].Load()) {
			t.Errorf("object %d: count = %d, but %d increments were acknowledged", i, got, stored[i].Load())
		}
	}
	_, all := s.Warm(numbered(0))
	testenv.Until(t, "the cache is within its budget", func() bool { _, all = s.Warm(numbered(0)); return all <= limits.Warm+smallObject })
}
