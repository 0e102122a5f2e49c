package kernel_test

import (
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/sdk/id"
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
