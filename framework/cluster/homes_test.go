package cluster

import (
	"fmt"
	"maps"
	"path/filepath"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// own gives a station some objects, as one has that was not in a cluster.
func (m *member) own(n int) {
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

// shares reports whether stations have so many objects, all of which run.
func (m *member) shares(want ...int) func() bool {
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

// TestTakeOver: the others share the objects of a dead station, and it gets some when it is back.
func TestTakeOver(t *testing.T) {
	t.Parallel()
	a := found(t)
	a.own(12)
	b, c := a.join(), a.join()
	a.until("all have a share", a.shares(4, 4, 4))
	died := time.Now()
	c.stop()
	a.until("the others have its objects", a.shares(6, 6, 0))
	if took := time.Since(died); took < takeoverDelay-peerTimeout {
		t.Errorf("its objects are taken over after %v", took)
	}
	c.start()
	a.until("it has a share again", b.shares(4, 4, 4))
}

// TestIsHome: a station that was frozen asks the others before it relies on what it knows, and is sure of nothing without a leader.
func TestIsHome(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	a.own(1)
	a.until("it is the object's home", func() bool { return a.IsHome("o00") })
	a.until("another station knows that", func() bool { return b.Home("o00") == "station1" })
	if b.IsHome("o00") {
		t.Error("two stations run an object")
	}
	a.plugin.behind.Store(true)
	if err := b.Registry.Move(t.Context(), map[id.Object]id.Station{"o00": "station2"}); err != nil {
		t.Fatal(err)
	}
	a.leaseStart.Store(nil) // as long after
	if a.IsHome("o00") {
		t.Error("a station runs an object that was given to another one")
	}
	b.until("that one runs it", func() bool { return b.IsHome("o00") })
	a.ballot.lead("")
	b.leaseStart.Store(nil)
	if b.IsHome("o00") {
		t.Error("a station is sure without a leader")
	}
}

// TestReachedByOthers: a station that the leader alone does not reach keeps its objects.
func TestReachedByOthers(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	a.until("they know each other", a.reaches("station2"))
	o := a.peer("station2")
	a.until("what it says counts", func() bool {
		o.mu.Lock()
		o.lastHeartbeat.Reaches = []id.Station{"station3"} // until its next heartbeat
		o.mu.Unlock()
		r := a.reachable()
		return r["station3"] && r["station2"] && r["station1"]
	})
	b.until("it says whom it reaches", func() bool {
		h := b.heartbeat(t.Context(), b.peer("station1"))
		return len(h.Reaches) == 1 && h.Reaches[0] == "station1"
	})
}

func TestMove(t *testing.T) {
	t.Parallel()
	a := found(t)
	a.own(1)
	if err := a.Drain(t.Context(), "station1", false); !errs.Is(err, errs.Conflict) {
		t.Errorf("draining the only station gives %v", err)
	}
	b := a.join()
	a.until("they know each other", func() bool { return a.reaches("station2")() && b.reaches("station1")() })
	for range 3 {
		for _, to := range []id.Station{"station2", "station1"} {
			if err := b.Move(t.Context(), "o00", to); err != nil || b.Home("o00") != to {
				t.Fatalf("the object is at %s, %v", b.Home("o00"), err)
			}
		}
	}
	if err := a.Move(t.Context(), "o77", "station2"); !errs.Is(err, errs.NotFound) {
		t.Errorf("moving an object that is not there gives %v", err)
	}
	if err := a.Move(t.Context(), "o00", "station7"); !errs.Is(err, errs.NotFound) {
		t.Errorf("moving to a station that is not there gives %v", err)
	}
	if err := a.Drain(t.Context(), "station2", false); err != nil {
		t.Fatal(err)
	}
	if err := a.Move(t.Context(), "o00", "station2"); !errs.Is(err, errs.Conflict) {
		t.Errorf("moving to a drained station gives %v", err)
	}
	if err := a.Drain(t.Context(), "station7", false); !errs.Is(err, errs.NotFound) {
		t.Errorf("draining a station that is not there gives %v", err)
	}
	if err := a.Drain(t.Context(), "station2", true); err != nil {
		t.Fatal(err)
	}
	b.stop()
	a.until("it is dead", a.sees("station2", false))
	if err := a.Move(t.Context(), "o00", "station2"); !errs.Is(err, errs.Unavailable) {
		t.Errorf("moving to a dead station gives %v", err)
	}
}

// TestDrain: a drained station has no objects, also after it was started again, until that is undone.
func TestDrain(t *testing.T) {
	t.Parallel()
	a := found(t)
	a.own(9)
	b := a.join()
	a.calls.Store(id.Object("o01"), uint64(7)) // it moves too
	a.until("both have a share", a.shares(5, 4))
	if err := b.Drain(t.Context(), "station1", false); err != nil {
		t.Fatal(err)
	}
	a.until("it has given all away", b.shares(0, 9))
	a.stop()
	a.start()
	a.until("it is there", func() bool { return a.reaches("station2")() && b.reaches("station1")() })
	if m := b.Members().Members; !m[0].Drained || m[1].Drained {
		t.Errorf("the members are %+v", m)
	}
	time.Sleep(2 * time.Second) // nothing says that a station has not given anything back
	if !b.shares(0, 9)() {
		t.Errorf("a drained station has got objects: %v", b.Registry.HomeCounts())
	}
	if err := b.Drain(t.Context(), "station1", true); err != nil {
		t.Fatal(err)
	}
	a.until("it has a share again", b.shares(4, 5))
}

// TestBusy: a busy station gives some of its objects away, though not the busiest.
func TestBusy(t *testing.T) {
	t.Parallel()
	a := found(t)
	a.own(4)
	b := a.join()
	a.until("they know each other", a.reaches("station2"))
	a.busy.Store(80)
	for n := uint64(1); a.Home("o02") == "station1"; n++ {
		a.calls.Store(id.Object("o01"), 100*n)
		a.calls.Store(id.Object("o02"), 10*n)
		time.Sleep(10 * time.Millisecond)
	}
	a.busy.Store(0)
	a.until("it runs there", b.shares(3, 1))
}

// TestRemove: a station that is removed gives its objects away first; those of a dead one are taken over.
func TestRemove(t *testing.T) {
	t.Parallel()
	a := found(t)
	a.own(9)
	b, c := a.join(), a.join()
	a.until("all have a share", a.shares(3, 3, 3))
	if err := a.Remove(t.Context(), "station2"); err != nil {
		t.Fatal(err)
	}
	if n := a.Registry.HomeCounts()["station2"]; n != 0 || len(b.Registry.Stations()) == 0 {
		t.Errorf("a station that was removed has %d objects", n)
	}
	c.stop()
	a.until("it is dead", a.sees("station3", false))
	if err := a.Remove(t.Context(), "station3"); err != nil {
		t.Fatal(err)
	}
	a.until("one station has all", a.shares(9))
}

// TestReplace: a station without a disk gets the id of a lost one, once others run its objects.
func TestReplace(t *testing.T) {
	t.Parallel()
	a := found(t)
	a.own(2)
	b := a.join()
	a.until("they know each other", a.reaches("station2"))
	if err := a.Move(t.Context(), "o00", "station2"); err != nil {
		t.Fatal(err)
	}
	s := b.settings
	s.Replace = "station7"
	folder := filepath.Join(t.TempDir(), "cluster")
	if _, err := Join(t.Context(), folder, "station1", "v1", s, logger(t)); !errs.Is(err, errs.NotFound) {
		t.Errorf("replacing a station that is not there gives %v", err)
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
		t.Error("a station that answers is replaced")
	case <-time.After(3 * time.Second):
	}
	b.stop()
	if i := <-joined; i.Station != "station2" || i.VoterID == b.me.VoterID {
		t.Errorf("the new station is %+v", i)
	}
	if a.Home("o00") != "station1" {
		t.Errorf("an empty station is the home of an object")
	}
	if _, known, removed := a.Registry.StationByKey(b.key); known || !removed {
		t.Error("the lost station may come back")
	}
	r := &member{t: t, folder: folder, settings: local(""), ballot: a.ballot}
	r.start()
	a.until("it answers", func() bool { return a.passes("station2") })
}

// TestFormat: it rises when all stations know the new one.
func TestFormat(t *testing.T) {
	t.Parallel()
	a := found(t)
	a.until("it is that of the first station", func() bool { return a.Registry.Format() == registry.Format })
	_, err := a.admit(t.Context(), joinRequest{RequestedID: "station2", Format: registry.Format - 1}, []byte("key"))
	if !errs.Is(err, errs.Conflict) {
		t.Errorf("a station that does not know the format gets %v", err)
	}
}
