package kernel_test

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// movingShards rejects the object "b" a number of times.
type movingShards struct{ refusals, entries atomic.Int64 }

func (m *movingShards) Exit(id.Object) {}

func (m *movingShards) Enter(object id.Object, _ bool) bool {
	if object != "b" {
		return true
	}
	m.entries.Add(1)
	return m.refusals.Add(-1) < 0
}

func newShardedStation(t *testing.T) (*station, *movingShards) {
	shards, limits := &movingShards{}, kernel.DefaultLimits()
	limits.Time = limits.MaxTime
	return newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: limits, Shards: shards}), shards
}

func TestNestedCallFollowsAMovingObject(t *testing.T) {
	s, shards := newShardedStation(t)
	s.put(t, "a", `function GET() return (objects.call("b", "GET")) end
		function PATCH() objects.call("b", "PATCH") end`)
	s.put(t, "b", counter+"\n"+`function PATCH() fail(503, "object_moving", "No.") end`)
	shards.refusals.Store(3)
	if n := s.mustCount(t, "a", "GET"); n != 1 || shards.entries.Load() != 4 {
		t.Errorf("got the count %d after %d attempts, want 1 after 4", n, shards.entries.Load())
	}
	if _, err := s.call("a", "PATCH"); shards.entries.Load() != 5 {
		t.Errorf("a callee that has run was repeated: %v", err)
	}
}

func TestRepeatedDeletionKeepsTheNextIncarnation(t *testing.T) {
	s, _ := newShardedStation(t)
	for want := range 2 {
		if err := s.DeleteBefore(t.Context(), "a", 2); err != nil {
			t.Fatal(err)
		}
		s.put(t, "a", counter)
		if n := s.mustCount(t, "a", "GET"); n != want+1 {
			t.Errorf("got the count %d, want %d", n, want+1)
		}
	}
}

// pausedShards records whether the last task would have waited for a handover.
type pausedShards struct{ waited atomic.Bool }

func (p *pausedShards) Exit(id.Object) {}

func (p *pausedShards) Enter(_ id.Object, waits bool) bool {
	p.waited.Store(waits)
	return true
}

func TestNestedCallAwaitsHandoverOnlyAcrossShards(t *testing.T) {
	shards := &pausedShards{}
	options := kernel.Options{Station: "s1", Limits: generousLimits(), Shards: shards}
	s := newStationWith(t, storagetest.NewMemory(), options)
	s.put(t, "a", counter)
	neighbor := id.Object("n")
	for i := 0; storage.ShardOf(neighbor) != storage.ShardOf("a"); i++ {
		neighbor = id.Object(fmt.Sprint("n", i))
	}
	for _, c := range []struct {
		chain []id.Object
		waits bool
	}{
		{nil, false}, // the API holds back its own calls
		{[]id.Object{"b"}, true},
		{[]id.Object{neighbor, "b"}, false}, // the handover is waiting for the neighbor
	} {
		if _, err := s.Invoke(t.Context(), model.Call{Object: "a", Method: "GET", Chain: c.chain}); err != nil {
			t.Fatal(err)
		}
		if got := shards.waited.Load(); got != c.waits {
			t.Errorf("a call through %v waits: %v, want %v", c.chain, got, c.waits)
		}
	}
}
