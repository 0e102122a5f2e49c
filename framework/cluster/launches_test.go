package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/testenv"
)

// clone returns a member with a copy of m's folder, like a cloned machine or a restored backup.
func (m *member) clone() *member {
	m.t.Helper()
	var folder string
	testenv.Until(m.t, "the folder is copied", func() bool {
		folder = filepath.Join(m.t.TempDir(), "cluster")
		return os.CopyFS(folder, os.DirFS(m.folder)) == nil
	})
	return &member{t: m.t, folder: folder, settings: m.settings, consensus: m.consensus}
}

// launch returns the current launch number.
func (m *member) launch() launch {
	m.launches.mu.Lock()
	defer m.launches.mu.Unlock()
	return m.launches.current
}

// remembers returns a condition that holds when m has stored the other member's latest launch record.
func (m *member) remembers(other *member) func() bool {
	return func() bool {
		current := other.launch()
		m.launches.mu.Lock()
		defer m.launches.mu.Unlock()
		known := m.launches.Peers[other.me.Station]
		return current != 0 && known.Launch == current && known.Stored == other.plugin.stored()
	}
}

// kill stops a station without notifying its peers.
func (m *member) kill() {
	m.cancel()
	_ = m.port.Close()
	m.port.disconnect("")
	m.tasks.Wait()
}

// awaitRestart waits until the station has to restart or stop.
func (m *member) awaitRestart() {
	m.t.Helper()
	select {
	case <-m.RestartNeeded():
	case <-time.After(time.Minute):
		m.t.Fatalf("%s did not request a restart", m.me.VoterID)
	}
}

// wantRejected checks that m stops because the other member runs with the same key.
func (m *member) wantRejected(other *member) {
	m.t.Helper()
	m.awaitRestart()
	err := m.Err()
	if err == nil || !strings.Contains(err.Error(), other.port.Addr().String()) || !strings.Contains(err.Error(), filepath.Dir(m.folder)) {
		m.t.Errorf("Err() = %v, want the other machine's address and the data folder", err)
	}
	if other.Err() != nil {
		m.t.Errorf("the other machine stopped too: %v", other.Err())
	}
	m.Close()
}

// TestTwoMachinesOneKey checks that the machine that started later stops, even if it has the original folder.
// It is not parallel, because a machine that takes over a second to respond to a probe counts as stopped.
func TestTwoMachinesOneKey(t *testing.T) {
	a := bootstrap(t)
	b := a.join()
	testenv.Until(a.t, "station2 is connected", a.reaches("station2"))
	c := b.clone()
	c.start()
	began := time.Now()
	// On a busy machine, the peers may take longer to notice the duplicate.
	if c.AwaitHeartbeat(t.Context()) == nil && time.Since(began) < heartbeatInterval {
		t.Error("the duplicate was not rejected before it started serving")
	}
	c.wantRejected(b)
	if !a.canForward("station2") {
		t.Error("the original station no longer responds")
	}

	b.kill()
	c = b.clone()
	c.start()
	testenv.Until(a.t, "the copy has replaced the original", func() bool { return a.canForward("station2") })
	if err := c.AwaitHeartbeat(t.Context()); err != nil {
		t.Errorf("the copy stopped: %v", err)
	}
	b.start()
	b.wantRejected(c)
}

// TestTwoMachinesMeet checks that two machines with the same key are detected once a partition between them heals.
// Like TestTwoMachinesOneKey, it is not parallel.
func TestTwoMachinesMeet(t *testing.T) {
	a := bootstrap(t)
	b := a.join()
	testenv.Until(a.t, "station2 is connected", a.reaches("station2"))
	// Cut b off in both directions: b accepts no connections while leaving, and cannot build a heartbeat without the launch lock.
	b.leaving.Store(true)
	testenv.Until(a.t, "station2 is inactive", a.sees("station2", false))
	b.launches.mu.Lock()
	reconnect := sync.OnceFunc(func() {
		b.leaving.Store(false)
		b.launches.mu.Unlock()
	})
	defer reconnect()
	c := b.clone()
	c.start()
	if err := c.AwaitHeartbeat(t.Context()); err != nil {
		t.Fatalf("the second machine was rejected although the first one is unreachable: %v", err)
	}
	testenv.Until(a.t, "the second machine is accepted", func() bool { return a.peer("station2").state().launch == c.launch() })
	reconnect()
	c.wantRejected(b)
	testenv.Until(a.t, "the first machine serves again", func() bool { return a.canForward("station2") })
}

// TestQuickRestarts checks that a killed station is readmitted immediately with the same voter ID, no matter how often it restarts.
func TestQuickRestarts(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	c := a.join()
	testenv.Until(a.t, "all are connected", func() bool {
		return a.reaches("station2")() && a.reaches("station3")() && c.reaches("station2")()
	})
	voterID := b.me.VoterID
	c.kill()
	for range 5 {
		b.kill()
		b.start()
		if err := b.AwaitHeartbeat(t.Context()); err != nil {
			t.Fatal(err)
		}
		testenv.Until(a.t, "station2 is back", func() bool {
			return a.canForward("station2") && a.mayVote("station2") == nil && b.mayVote("station1") == nil
		})
	}
	c.start() // c has missed all of the restarts
	testenv.Until(c.t, "station3 exchanges Raft traffic", func() bool {
		return c.mayVote("station2") == nil && b.mayVote("station3") == nil
	})
	if b.me.VoterID != voterID || b.lostState.Load() {
		t.Error("station2 lost its voter ID")
	}
}

// TestLostRaftLog checks that a station with an outdated folder does not vote, and gets a new voter ID once there is a leader.
func TestLostRaftLog(t *testing.T) {
	t.Parallel()
	for what, forget := range map[string]func(b *member) *member{
		"folder from an earlier launch": func(b *member) *member {
			b.kill()
			older := b.clone()
			b.start()
			return older
		},
		"folder copied while running": func(b *member) *member {
			older := b.clone()
			b.plugin.appendEntry(t)
			return older
		},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			a := bootstrap(t)
			b := a.join()
			b.t = t
			testenv.Until(a.t, "Raft traffic is allowed", func() bool {
				return a.mayVote("station2") == nil && b.mayVote("station1") == nil
			})
			older := forget(b)
			testenv.Until(a.t, "station1 has the latest record", a.remembers(b))
			b.kill()
			oldest := older.clone()
			a.consensus.lead("")
			older.start()
			testenv.Until(older.t, "the loss is detected", older.lostState.Load)
			if _, err := a.plugin.open.Network.Dial(t.Context(), b.me.VoterID); err == nil || older.mayVote("station1") == nil {
				t.Error("Raft traffic is still allowed")
			}
			older.kill()
			older.start() // the loss must be remembered across restarts
			if older.plugin.voterID() != "" || !older.lostState.Load() {
				t.Error("the station votes again after a restart")
			}
			a.consensus.lead(a.me.VoterID)
			older.awaitRestart()
			older.Close()
			older.start()
			testenv.Until(older.t, "it votes with a new voter ID", func() bool {
				return older.me.VoterID != b.me.VoterID && a.mayVote("station2") == nil &&
					older.mayVote("station1") == nil && !older.lostState.Load()
			})

			older.kill()
			oldest.start() // an even older copy, whose voter ID has been replaced
			oldest.awaitRestart()
			oldest.Close()
			oldest.start()
			testenv.Until(oldest.t, "it votes with a third voter ID", func() bool {
				return a.mayVote("station2") == nil && oldest.mayVote("station1") == nil && !oldest.lostState.Load()
			})
		})
	}
}

// TestClusterContinuesAfterLoss checks that the cluster continues when two stations commit a change, one of them loses the change,
// and the third station never receives it. When the station that still has the change returns, it adopts the other two stations'
// registry.
func TestClusterContinuesAfterLoss(t *testing.T) {
	t.Parallel()
	a := bootstrapWith(t, nil)
	b := a.join()
	c := a.join()
	testenv.Until(a.t, "there are three voters", func() bool { return a.voters() == 3 && b.voters() == 3 && c.voters() == 3 })
	c.stop()
	b.stop()
	older := b.clone()
	b.start()
	publishAndWait(a, "forgotten", a, b)
	a.stop()
	b.stop()

	older.start()
	c.settings.Join = older.port.Addr().String()
	c.start()
	publishAndWait(c, "new", older, c)
	testenv.Until(older.t, "the restored station has followed a leader", older.voted.Load)
	a.settings.Join = older.port.Addr().String()
	voterID := a.me.VoterID
	a.start()
	a.awaitRestart()
	a.stop()
	a.start()
	publishAndWait(a, "newer", a, older, c)
	if _, known := a.Registry.Source("forgotten"); known || a.me.VoterID == voterID {
		t.Error("the returning station kept its own registry")
	}
	if older.lostState.Load() || older.me.VoterID != b.me.VoterID {
		t.Error("the restored station lost its voter ID although the cluster depends on it")
	}
}

// TestOnlyVoterLosesLog checks that the only voter accepts no changes after losing its log, although its plugin is still the leader.
func TestOnlyVoterLosesLog(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	testenv.Until(a.t, "Raft traffic is allowed", func() bool { return a.mayVote("station2") == nil && b.mayVote("station1") == nil })
	a.kill()
	a.settings.Join = b.port.Addr().String() // the station's registry may not be on disk yet
	older := a.clone()
	a.start()
	testenv.Until(b.t, "it remembers the new launch", b.remembers(a))
	a.kill()
	older.lossWindow = time.Hour // on a busy machine, the stations may take longer than peerTimeout to find each other
	older.start()
	testenv.Until(older.t, "the loss is detected", older.lostState.Load)
	if _, err := older.change(t.Context(), "", cluster.Change{ID: "x"}); !errs.Is(err, errs.Unavailable) || older.Health().OK {
		t.Errorf("change: got %v, want Unavailable and a health problem", err)
	}
}

// TestLaunchStore checks that launch numbers increase despite wrong clocks and disk errors, and that the launch list is bounded.
func TestLaunchStore(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "memory.json")
	begin := func(earlier launch) *launchStore {
		t.Helper()
		m, err := openLaunchStore(file)
		if err == nil {
			err = m.start(earlier)
		}
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	first := begin(0)
	ahead := begin(1 << 62).current // as if a clock had been far ahead
	if next := begin(0); next.current <= ahead || ahead <= 1<<62 || !next.had(first.current) || !next.had(ahead) || next.had(ahead+1) {
		t.Errorf("wrong launch order or history: %d, %d, %d", first.current, ahead, next.current)
	}

	full := begin(0)
	for n := range launch(maxLaunches) {
		full.Launches = append(full.Launches, full.current+n+1)
	}
	if err := full.write(); err != nil {
		t.Fatal(err)
	}
	m := begin(0)
	if len(m.Launches) != maxLaunches || !m.had(first.current) || m.had(m.current-1) {
		t.Errorf("the store has %d launches, or remembers the wrong ones", len(m.Launches))
	}

	m, err := openLaunchStore(file)
	if err != nil {
		t.Fatal(err)
	}
	last := m.Launches[len(m.Launches)-1]
	m.file = filepath.Join(file, "no folder")
	if err := m.start(0); err == nil || m.current != last || len(m.Launches) != maxLaunches {
		t.Errorf("after a failed write: launch = %d, error %v; want launch %d and an error", m.current, err, last)
	}
}
