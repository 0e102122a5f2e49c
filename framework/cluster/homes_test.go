package cluster

import (
	"fmt"
	"maps"
	"path/filepath"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// adopt registers n objects with this station as their home, as if the station had stored them before joining.
func (m *member) adopt(n int) {
	m.t.Helper()
	var all []registry.Source
	for i := range n {
		hash := storage.Hash([]byte{byte(i)})
		all = append(all, registry.Source{
			Object: id.Object(fmt.Sprintf("o%02d", i)), Path: "x", Incarnation: 1, Version: registry.Version{Number: 1, Hash: hash},
		})
	}
	if err := m.Registry.Adopt(m.t.Context(), all...); err != nil {
		m.t.Fatal(err)
	}
}

// hasCounts returns a condition that holds when all objects are open and each station runs the given number of objects.
func (m *member) hasCounts(want ...int) func() bool {
	return func() bool {
		all := map[id.Station]int{}
		for i, n := range want {
			if n > 0 {
				all[id.Station(fmt.Sprintf("station%d", i+1))] = n
			}
		}
		for _, l := range m.Registry.Ownerships() {
			if !l.IsOpen() {
				return false
			}
		}
		return maps.Equal(m.Registry.HomeCounts(), all)
	}
}

// balancedCluster returns three stations that run n objects each.
func balancedCluster(t *testing.T, n int) (a, b, c *member) {
	t.Helper()
	a = bootstrap(t)
	b, c = a.join(), a.join()
	// If one peer were ready earlier, the objects would move in two steps, and a small imbalance could remain.
	testenv.Until(t, "both peers accept objects", func() bool {
		return a.acceptsObjects("station2") && a.acceptsObjects("station3")
	})
	a.adopt(3 * n)
	testenv.Until(t, "the objects are balanced", a.hasCounts(n, n, n))
	return a, b, c
}

// TestTakeOver checks that the peers divide up a dead station's objects, and that the station gets its share back when it returns.
func TestTakeOver(t *testing.T) {
	t.Parallel()
	a, b, c := balancedCluster(t, 4)
	died := time.Now()
	c.stop()
	testenv.Until(a.t, "the peers have taken over", a.hasCounts(6, 6, 0))
	if took := time.Since(died); took < takeoverDelay-peerTimeout {
		t.Errorf("takeover happened too early, after %v", took)
	}
	testenv.Until(a.t, "only station3 is lost", func() bool { return b.Lost("station3") && !b.Lost("station1") })
	c.start()
	testenv.Until(a.t, "the objects are balanced again", b.hasCounts(4, 4, 4))
}

// TestIsHome checks that a station with an expired lease syncs the registry before IsHome returns true, and that IsHome returns
// false if there is no leader.
func TestIsHome(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	a.adopt(1)
	testenv.Until(a.t, "station1 is the home", func() bool { return a.IsHome("o00") })
	testenv.Until(a.t, "station2 knows the home", func() bool { return b.Home("o00") == "station1" })
	if b.IsHome("o00") {
		t.Error("IsHome is true on two stations")
	}
	a.plugin.behind.Store(true)
	if err := b.Registry.Move(t.Context(), map[id.Object]id.Station{"o00": "station2"}); err != nil {
		t.Fatal(err)
	}
	a.leaseStart.Store(nil) // expire the lease
	if a.IsHome("o00") {
		t.Error("IsHome = true after the object moved away")
	}
	testenv.Until(b.t, "station2 is the home", func() bool { return b.IsHome("o00") })
	a.consensus.lead("")
	b.leaseStart.Store(nil)
	if b.IsHome("o00") {
		t.Error("IsHome = true without a leader")
	}
}

// TestReachableThroughPeer checks that a station counts as reachable, and keeps its objects, if any active peer can reach it.
func TestReachableThroughPeer(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	testenv.Until(a.t, "the stations are connected", a.reaches("station2"))
	o := a.peer("station2")
	testenv.Until(a.t, "the peer's report is used", func() bool {
		o.mu.Lock()
		o.lastHeartbeat.Reaches = []id.Station{"station3"} // overwritten by the next heartbeat
		o.mu.Unlock()
		r := a.reachable()
		return r["station3"] && r["station2"] && r["station1"]
	})
	testenv.Until(b.t, "the heartbeat lists the reachable peers", func() bool {
		h := b.heartbeat(t.Context(), b.peer("station1"))
		return len(h.Reaches) == 1 && h.Reaches[0] == "station1"
	})
}

func TestMove(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	a.adopt(1)
	if err := a.Drain(t.Context(), "station1", false); !errs.Is(err, errs.Conflict) {
		t.Errorf("draining the only station: got %v, want Conflict", err)
	}
	b := a.join()
	testenv.Until(a.t, "the stations are connected", func() bool { return a.reaches("station2")() && b.reaches("station1")() })
	for range 3 {
		for _, to := range []id.Station{"station2", "station1"} {
			if err := b.Move(t.Context(), "o00", to); err != nil || b.Home("o00") != to {
				t.Fatalf("after Move: home = %s, error %v", b.Home("o00"), err)
			}
		}
	}
	if err := a.Move(t.Context(), "o77", "station2"); !errs.Is(err, errs.NotFound) {
		t.Errorf("moving an unknown object: got %v, want NotFound", err)
	}
	if err := a.Move(t.Context(), "o00", "station7"); !errs.Is(err, errs.NotFound) {
		t.Errorf("moving to an unknown station: got %v, want NotFound", err)
	}
	if err := a.Drain(t.Context(), "station2", false); err != nil {
		t.Fatal(err)
	}
	if err := a.Move(t.Context(), "o00", "station2"); !errs.Is(err, errs.Conflict) {
		t.Errorf("moving to a drained station: got %v, want Conflict", err)
	}
	if err := a.Drain(t.Context(), "station7", false); !errs.Is(err, errs.NotFound) {
		t.Errorf("draining an unknown station: got %v, want NotFound", err)
	}
	if err := a.Drain(t.Context(), "station2", true); err != nil {
		t.Fatal(err)
	}
	b.stop()
	testenv.Until(a.t, "the station is inactive", a.sees("station2", false))
	if err := a.Move(t.Context(), "o00", "station2"); !errs.Is(err, errs.Unavailable) {
		t.Errorf("moving to a dead station: got %v, want Unavailable", err)
	}
}

// pause makes the station look as if it had just resumed from a long pause.
func (m *member) pause() {
	m.leaseStart.Store(nil)
	m.resumed.Store(new(time.Now()))
}

// TestConfirmHome checks that a station that was paused learns about a takeover before it runs a call.
func TestConfirmHome(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	a.adopt(2)
	confirm := func(object id.Object, wait time.Duration) error {
		return a.ConfirmHome(t.Context(), object, time.Now().Add(wait))
	}
	testenv.Until(a.t, "the pause is noticed", func() bool {
		a.awake.Store(new(time.Now().Add(-time.Hour)))
		return !a.resumed.Load().IsZero()
	})
	testenv.Until(a.t, "station2 knows the home", func() bool { return b.Home("o00") == "station1" })
	a.plugin.behind.Store(true)
	if err := b.Registry.Move(t.Context(), map[id.Object]id.Station{"o00": "station2"}); err != nil {
		t.Fatal(err)
	}
	a.pause()
	if err := confirm("o00", time.Hour); !errs.Is(err, errs.Unavailable) {
		t.Errorf("an object that was taken over: got %v, want Unavailable", err)
	}
	if err := confirm("o01", time.Hour); err != nil {
		t.Errorf("an object that has stayed: %v", err)
	}
}

// TestConfirmHomeWithoutLeader checks that only a pause makes an isolated station wait, and only for the takeover delay.
func TestConfirmHomeWithoutLeader(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	a.adopt(1)
	a.consensus.lead("")
	testenv.Until(a.t, "a call needs no wait", func() bool { return a.ConfirmHome(t.Context(), "o00", time.Now()) == nil })
	began := time.Now()
	a.pause()
	if err := a.ConfirmHome(t.Context(), "o00", began); !errs.Is(err, errs.Unavailable) {
		t.Errorf("a call that cannot wait: got %v, want Unavailable", err)
	}
	if err := a.ConfirmHome(t.Context(), "o00", began.Add(time.Hour)); err != nil || time.Since(began) < takeoverDelay {
		t.Errorf("got %v after %v, want nil after %v", err, time.Since(began), takeoverDelay)
	}
}

// TestDrain checks that a drained station has no objects, even after a restart, until the drain is undone.
func TestDrain(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	a.adopt(9)
	b := a.join()
	a.calls.Store(id.Object("o01"), uint64(7)) // a busy object moves too
	testenv.Until(a.t, "the objects are balanced", a.hasCounts(5, 4))
	if err := b.Drain(t.Context(), "station1", false); err != nil {
		t.Fatal(err)
	}
	testenv.Until(a.t, "station1 has no objects", b.hasCounts(0, 9))
	a.stop()
	a.start()
	testenv.Until(a.t, "station1 is back", func() bool { return a.reaches("station2")() && b.reaches("station1")() })
	if m := b.Members().Members; !m[0].Drained || m[1].Drained {
		t.Errorf("members = %+v, want only station1 drained", m)
	}
	time.Sleep(2 * time.Second) // there is no event to wait for: nothing should move
	if !b.hasCounts(0, 9)() {
		t.Errorf("the drained station received objects: %v", b.Registry.HomeCounts())
	}
	if err := b.Drain(t.Context(), "station1", true); err != nil {
		t.Fatal(err)
	}
	testenv.Until(a.t, "the objects are balanced again", b.hasCounts(4, 5))
}

func TestNoMovesDuringRestore(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	a.adopt(8)
	a.restoring.Store(true)
	b := a.join()
	testenv.Until(a.t, "the stations are connected", a.reaches("station2"))
	for _, err := range []error{a.Move(t.Context(), "o00", "station2"), a.remove("station2")} {
		if err == nil || errs.From(err).CodeOf() != model.Restoring {
			t.Errorf("got %v, want a refusal because of the restore", err)
		}
	}
	time.Sleep(time.Second + 4*heartbeatInterval) // there is no event to wait for: nothing should move
	if !a.hasCounts(8, 0)() {
		t.Errorf("objects moved during a restore: %v", a.Registry.HomeCounts())
	}
	a.restoring.Store(false)
	testenv.Until(a.t, "the objects are balanced", b.hasCounts(4, 4))
}

// TestBusy checks that a busy station sheds some of its objects, but not the busiest one.
func TestBusy(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	a.adopt(4)
	b := a.join()
	testenv.Until(a.t, "the stations are connected", a.reaches("station2"))
	a.busy.Store(80)
	for n := uint64(1); a.Home("o02") == "station1"; n++ {
		a.calls.Store(id.Object("o01"), 100*n)
		a.calls.Store(id.Object("o02"), 10*n)
		time.Sleep(10 * time.Millisecond)
	}
	a.busy.Store(0)
	testenv.Until(a.t, "one object runs on station2", b.hasCounts(3, 1))
}

// TestRemove checks that a running station hands over its objects before it is removed, and that a dead station's objects are
// taken over by its peers.
func TestRemove(t *testing.T) {
	t.Parallel()
	a, b, c := balancedCluster(t, 3)
	if err := a.remove("station2"); err != nil {
		t.Fatal(err)
	}
	if n := a.Registry.HomeCounts()["station2"]; n != 0 || len(b.Registry.Stations()) == 0 {
		t.Errorf("the removed station has %d objects, want 0", n)
	}
	c.stop()
	testenv.Until(a.t, "the station is inactive", a.sees("station3", false))
	if err := a.remove("station3"); err != nil {
		t.Fatal(err)
	}
	testenv.Until(a.t, "station1 has all objects", a.hasCounts(9))
}

// TestReplace checks that an empty station gets a lost station's ID only after the peers have taken over the lost station's objects.
func TestReplace(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	a.adopt(2)
	b := a.join()
	testenv.Until(a.t, "the stations are connected", a.reaches("station2"))
	if err := a.Move(t.Context(), "o00", "station2"); err != nil {
		t.Fatal(err)
	}
	s := b.settings
	s.Replace = "station7"
	folder := filepath.Join(t.TempDir(), "cluster")
	if _, err := Join(t.Context(), folder, "station1", "v1", s, logger(t)); !errs.Is(err, errs.NotFound) {
		t.Errorf("replacing an unknown station: got %v, want NotFound", err)
	}
	s.Replace = "station2"
	joined := make(chan *Identity)
	go func() {
		i, err := Join(t.Context(), folder, "station1", "v1", s, logger(t))
		if err != nil {
			t.Error(err)
		}
		joined <- i
	}()
	select {
	case <-joined:
		t.Error("a running station was replaced")
	case <-time.After(3 * time.Second):
	}
	b.stop()
	if i := <-joined; i.Station != "station2" || i.VoterID == b.me.VoterID {
		t.Errorf("replacement = %+v, want station2 with a new voter ID", i)
	}
	if a.Home("o00") != "station1" {
		t.Errorf("the empty replacement is the home of an object")
	}
	if _, known, removed := a.Registry.StationByKey(b.key); known || !removed {
		t.Error("the key of the lost station was not banned")
	}
	r := &member{t: t, folder: folder, settings: local(""), consensus: a.consensus}
	r.start()
	testenv.Until(a.t, "the replacement responds", func() bool { return a.canForward("station2") })
}

// TestFormat checks that the first station sets the registry format, and that a station with an older format cannot join.
func TestFormat(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	testenv.Until(a.t, "the format is set", func() bool { return a.Registry.Format() == registry.Format })
	_, err := a.admit(t.Context(), joinRequest{RequestedID: "station2", Format: registry.Format - 1}, []byte("key"))
	if !errs.Is(err, errs.Conflict) {
		t.Errorf("joining with an older format: got %v, want Conflict", err)
	}
}
