package simtest_test

import (
	"os"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// playCondition runs a scenario on three stations that have the instances o:a and o:b, and a spare machine. The first station is the home.
func playCondition(t *testing.T, play func(m *maintenance)) {
	useOneCPU(t)
	o := runWorld(t, 0, "", func(w *world) {
		w.withInstances(false, false)
		w.beginWithSpare(3, 1)
		w.fault(step{what: "move"}, 0)
		w.do(0, "o:a", "a")
		w.do(0, "o:b", "b")
		time.Sleep(3 * time.Second)
		play(&maintenance{world: w, joined: map[*station]time.Time{}})
	})
	if o.failure != "" || t.Failed() {
		t.Errorf("%s\n%s", o.failure, o.trace)
	}
}

// awaitHome waits long enough for a takeover, and returns the home.
func (m *maintenance) awaitHome(via *station) *run {
	time.Sleep(settled)
	return m.find(via.now().Home(object)).now()
}

func (r *run) hasWrites(name id.Object) bool { return len(writesOf(contentOf(r.storage, name))) > 0 }

// TestReplicasOfEarlierVersion starts two stations without a ledger, as after an upgrade from 0.2.0 that the home does not survive.
func TestReplicasOfEarlierVersion(t *testing.T) {
	playCondition(t, func(m *maintenance) {
		for _, s := range m.members() {
			s.crash()
			if err := os.Remove(s.ledgerFile()); err != nil {
				t.Error(err)
			}
		}
		m.stations[1].start()
		m.stations[2].start()
		if home := m.awaitHome(m.stations[1]); home == nil || !home.opened.Load() || !home.hasWrites("o:a") {
			t.Error("the replicas do not count as complete")
		}
	})
}

// TestIncompleteAfterRestart restarts a station in the middle of its first copy, and moves the script there while the others are down.
func TestIncompleteAfterRestart(t *testing.T) {
	playCondition(t, func(m *maintenance) {
		late, first := m.stations[3], m.stations[0]
		late.slow.Store(true)
		m.join(first.now(), late)
		for r := late.now(); r.hasWrites("o:a") == r.hasWrites("o:b"); {
			time.Sleep(time.Millisecond)
		}
		late.crash()
		m.fault(step{what: "move", b: 3}, 0)
		news := first.now().registry.Snapshot()
		for _, s := range m.stations[:3] {
			s.crash()
		}
		late.writeRegistry(news)
		late.slow.Store(false)
		late.start()
		if r := m.awaitHome(late); r.opened.Load() || !r.lacksReplica() {
			t.Error("the script has opened with a part of its instances, or health does not know why it has not")
		}
		m.heal()
		if r := m.awaitHome(late); !r.opened.Load() || r.lacksReplica() || !r.hasWrites("o:a") || !r.hasWrites("o:b") {
			t.Error("the script has not opened with all instances after the other stations returned")
		}
	})
}

// TestEmptiedStorage restarts a home that has lost its storage but not its cluster folder, while its peers are down.
func TestEmptiedStorage(t *testing.T) {
	playCondition(t, func(m *maintenance) {
		for _, s := range m.members() {
			s.crash()
		}
		home := m.stations[0]
		home.disk = storagetest.NewMemory()
		home.start()
		if r := m.awaitHome(home); r.opened.Load() || !r.lacksReplica() {
			t.Error("the script has opened empty, or health does not know why it has not")
		}
		m.heal()
		if r := m.awaitHome(home); !r.opened.Load() || !r.hasWrites("o:a") {
			t.Error("the script has not opened with its data after the other stations returned")
		}
	})
}

// TestNewInstanceIsLag checks that a station that has caught up takes over, even though it lacks an instance that was created since.
func TestNewInstanceIsLag(t *testing.T) {
	playCondition(t, func(m *maintenance) {
		m.set(true, m.linksToCut(step{long: 2})...)
		m.do(0, "o:c", "c")
		m.stations[0].crash()
		if home := m.awaitHome(m.stations[1]); home == nil || !home.opened.Load() || home.hasWrites("o:c") {
			t.Error("the script has not opened without the unsent instance")
		}
	})
}

// TestUnreadableInstance checks that an instance that its home cannot load becomes a loss on a new station, which copies the others.
func TestUnreadableInstance(t *testing.T) {
	playCondition(t, func(m *maintenance) {
		home, late := m.stations[0], m.stations[3]
		home.crash()
		home.unreadable = "o:a"
		home.start()
		time.Sleep(3 * time.Second)
		m.join(home.now(), late)
		time.Sleep(settled)
		r := late.now()
		losses, err := r.ledger.Losses(r.ctx)
		if err != nil || len(losses) != 1 || losses[0].Object != "o:a" || !r.replicator.SyncProgress().Done || !r.hasWrites("o:b") {
			t.Errorf("got the losses %+v (%v) and %+v, want a finished sync that lacks o:a", losses, err, r.replicator.SyncProgress())
		}
		m.fault(step{what: "move", b: 1}, 0)
		time.Sleep(2 * settled)
		if r.replicator.Status().Of(object).Damaged || !r.hasWrites("o:a") {
			t.Error("the replica was not repaired from an intact home")
		}
	})
}
