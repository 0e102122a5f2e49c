//go:build slow || soak

package kernel_test

import (
	"testing"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestWeightMatchesHeap checks that an object's estimated size is close to its real memory use.
func TestWeightMatchesHeap(t *testing.T) {
	testenv.SkipIfRace(t)
	for name, source := range map[string]string{
		"small": `function GET() state.set("k", 1) end`,
		"keys":  `function GET() for i = 1, 1000 do state.set("key" .. i, i) end end`,
		"gone": `function GET() for i = 1, 1000 do state.set("key" .. i, i) end end
			function PUT() for i = 1, 1000 do state.delete("key" .. i) end end`,
	} {
		t.Run(name, func(t *testing.T) {
			const objects = 60
			limits := kernel.DefaultLimits()
			limits.Warm = 1 << 40
			m := storagetest.NewMemory()
			s := newStationOver(t, m, limits)
			p := compile(t, source)
			for i := range objects {
				s.Serve(numbered(i), kernel.Source{Version: 1, Program: p})
				if _, err := s.call(numbered(i), "GET"); err != nil {
					t.Fatal(err)
				}
				if name == "gone" {
					if _, err := s.call(numbered(i), "PUT"); err != nil {
						t.Fatal(err)
					}
				}
			}
			var counted int
			testenv.Until(t, "all objects are idle", func() bool {
				_, counted = s.Warm(numbered(0))
				return counted > 0 && s.Inflight(numbered(objects-1)) == 0
			})
			warm := testenv.LiveHeap()
			for i := range objects {
				s.Cool(numbered(i))
			}
			took := warm - testenv.LiveHeap()
			t.Logf("%d bytes per object, estimated as %d", took/objects, counted/objects)
			if counted < took/2 || counted > 3*took {
				t.Errorf("%d bytes are estimated as %d", took, counted)
			}
		})
	}
}

// TestManyObjectsStayWithinBudget checks that objects that were called once are evicted, and still respond correctly
// afterward.
func TestManyObjectsStayWithinBudget(t *testing.T) {
	testenv.SkipIfRace(t)
	objects, budget := testenv.Size(2_500, 10_000), testenv.Size(2<<20, 8<<20)
	limits := kernel.DefaultLimits()
	limits.Warm = budget
	s := newStation(t, limits, nil)
	p := compile(t, `function GET(r) if r.set then state.set("v", r.set .. string.rep("x", 100)) end return state.get("v") end`)
	for i := range objects {
		s.Serve(numbered(i), kernel.Source{Version: 1, Program: p})
		if _, err := s.call(numbered(i), "GET", model.Field{Name: "set", Value: "first"}); err != nil {
			t.Fatal(err)
		}
	}
	before := testenv.LiveHeap()
	for i := range objects { // reads add nothing to the store
		if r, err := s.call(numbered(i), "GET"); err != nil || len(r.Body) != 105 {
			t.Fatalf("object %d: %q, %v", i, r.Body, err)
		}
	}
	testenv.Until(t, "the cache is within its budget", func() bool { _, all := s.Warm(numbered(0)); return all <= budget+smallObject })
	if warm, all := s.Warm(numbered(0)); warm || all == 0 {
		t.Errorf("first object warm = %v, cache size = %d; want a cold object and a nonempty cache", warm, all)
	}
	if warm, _ := s.Warm(numbered(objects - 1)); !warm {
		t.Error("the last object is cold")
	}
	if grown := testenv.LiveHeap() - before; grown > 2*budget {
		t.Errorf("the heap grew by %d bytes under a budget of %d", grown, budget)
	}
}

// TestWarmObjectsAreSmall checks the live heap of a warm object with a small script, and that the warm cache counts it.
func TestWarmObjectsAreSmall(t *testing.T) {
	testenv.SkipIfRace(t)
	const objects, limit = 10_000, 30_000
	limits := kernel.DefaultLimits()
	limits.Warm = 1 << 40
	s := newStation(t, limits, nil)
	p := compile(t, `function POST() return { count = state.incr("count") } end`)
	before := testenv.LiveHeap()
	for i := range objects {
		s.Serve(numbered(i), kernel.Source{Version: 1, Program: p})
		if _, err := s.call(numbered(i), "POST"); err != nil {
			t.Fatal(err)
		}
	}
	testenv.Until(t, "the last object is idle", func() bool { return !s.Busy(numbered(objects - 1)) })
	each := (testenv.LiveHeap() - before) / objects // includes the test's storage
	warm, counted := s.Warm(numbered(0))
	t.Logf("a warm object takes %d bytes, and counts as %d", each, counted/objects)
	if !warm || each > limit || counted/objects < each*3/4 || counted/objects > each*5/4 {
		t.Errorf("want at most %d bytes, and a count within 25%% of them", limit)
	}
}
