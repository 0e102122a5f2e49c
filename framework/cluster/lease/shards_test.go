package lease

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// member is a serving station that implements Host.
type member struct {
	*Shards
	link     *link
	wish     atomic.Int64 // the priority
	isolated atomic.Bool
	first    bool
}

func (m *member) Observe(*storage.Roster) int   { return int(m.wish.Load()) }
func (m *member) Reaches(id.Station) bool       { return !m.isolated.Load() }
func (m *member) Finishing() []id.Object        { return nil }
func (m *member) Prepare(context.Context) error { return nil }
func (m *member) Arrive(func(id.Object) bool)   {}
func (m *member) Vacate(func(id.Object) bool)   {}

func (s *station) serve(t *testing.T, priority int64) *member {
	t.Helper()
	m := &member{Shards: NewShards(<-s.start(t)), link: s.link}
	m.wish.Store(priority)
	first, err := m.Join(t.Context(), m)
	if err := errors.Join(err, m.Serve(t.Context())); err != nil {
		t.Fatal(err)
	}
	m.first = first
	return m
}

func withMembers(t *testing.T, test func(t *testing.T, a *member, add func(id.Station) *station)) {
	inBubble(t, func(t *testing.T, db *storagetest.Memory, a, _ *station) {
		test(t, a.serve(t, Willing), func(name id.Station) *station { return newStation(t, db, name, duration) })
	})
}

// wantOwners checks that after some time, the given stations have about equal shares of all shards.
func wantOwners(t *testing.T, after time.Duration, owners ...*member) {
	t.Helper()
	time.Sleep(after)
	total := 0
	for _, m := range owners {
		total += m.opened()
		if m.opened() < storage.ShardCount/len(owners)*4/5 {
			t.Errorf("%s has only %d shards", m.station, m.opened())
		}
	}
	if total != storage.ShardCount {
		t.Fatalf("the stations have %d shards", total)
	}
}

func TestShardsFollowTheStations(t *testing.T) {
	withMembers(t, func(t *testing.T, a *member, add func(id.Station) *station) {
		b, c := add("b").serve(t, Willing), add("c").serve(t, Willing)
		if !a.first || b.first || c.first {
			t.Error("only a should have started first")
		}
		wantOwners(t, time.Second, a, b, c)
		if err := c.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantOwners(t, time.Second, a, b)

		b.link.set(errDown, 0)
		for a.opened() < storage.ShardCount {
			time.Sleep(10 * time.Millisecond)
		}
		for i := range 100 {
			if b.Enter(id.Object(strconv.Itoa(i)), false) {
				t.Fatal("an object has two homes")
			}
		}
	})
}

func TestPriorities(t *testing.T) {
	withMembers(t, func(t *testing.T, a *member, add func(id.Station) *station) {
		inspector, b := add("inspector").serve(t, NoJobs), add("b").serve(t, Willing)
		wantOwners(t, time.Second, a, b)
		b.isolated.Store(true)
		b.wish.Store(Unreliable)
		wantOwners(t, 4*time.Second, a)
		a.link.set(errDown, 0)
		wantOwners(t, 6*time.Second, b)
		b.link.set(errDown, 0)
		wantOwners(t, 6*time.Second, inspector)
	})
}

func TestSkewedStationIsTheLastResort(t *testing.T) {
	withMembers(t, func(t *testing.T, a *member, add func(id.Station) *station) {
		a.wish.Store(Skewed) // two stations cannot tell whose clock is wrong
		b := add("b").serve(t, Skewed)
		wantOwners(t, 4*time.Second, a)

		c := add("c").serve(t, Willing) // agrees with b
		b.wish.Store(Willing)
		wantOwners(t, time.Second, b, c)

		c.link.set(errDown, 0)
		b.isolated.Store(true)
		b.wish.Store(Skewed) // the majority is gone, but the older station must not get the shards back
		wantOwners(t, 6*time.Second, b)
		b.link.set(errDown, 0)
		wantOwners(t, 6*time.Second, a)
	})
}

func TestFlappingStationTakesNoShards(t *testing.T) {
	withMembers(t, func(t *testing.T, a *member, add func(id.Station) *station) {
		flapping := add("b")
		for range termBurst {
			(<-flapping.start(t)).Release()
		}
		b := flapping.serve(t, Willing)
		wantOwners(t, termInterval/2, a)
		wantOwners(t, termInterval, a, b)
	})
}

func TestHandoverWaitsForRunningWork(t *testing.T) {
	withMembers(t, func(t *testing.T, a *member, add func(id.Station) *station) {
		a.Enter("slow", true)
		a.wish.Store(Drained)
		b := add("b").serve(t, Willing)
		for range 60 {
			time.Sleep(time.Second)
			began := time.Now()
			if !a.Enter("slow", true) || time.Since(began) > maxPause+movingPoll || b.opened() != storage.ShardCount-1 {
				t.Fatalf("new work waited for %v, and %d shards have moved", time.Since(began), b.opened())
			}
			a.Exit("slow")
		}
		a.Exit("slow")
		wantOwners(t, time.Second, b)
	})
}

func TestObjectThatIsNeverIdleMoves(t *testing.T) {
	withMembers(t, func(t *testing.T, a *member, add func(id.Station) *station) {
		for range 5 {
			go func() {
				for t.Context().Err() == nil && a.Enter("busy", true) {
					time.Sleep(300 * time.Millisecond)
					a.Exit("busy")
				}
			}()
			time.Sleep(60 * time.Millisecond)
		}
		a.wish.Store(Drained)
		wantOwners(t, 3*time.Second, add("b").serve(t, Willing))
	})
}
