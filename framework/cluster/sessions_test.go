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
)

// copied gives a member with a copy of this one's folder, as a cloned machine or a backup has it.
func (m *member) copied() *member {
	m.t.Helper()
	var folder string
	m.until("its folder is copied, though it may write", func() bool {
		folder = filepath.Join(m.t.TempDir(), "cluster")
		return os.CopyFS(folder, os.DirFS(m.folder)) == nil
	})
	return &member{t: m.t, folder: folder, settings: m.settings, ballot: m.ballot}
}

// session gives the number of the session that runs.
func (m *member) session() session {
	m.sessions.mu.Lock()
	defer m.sessions.mu.Unlock()
	return m.sessions.current
}

// remembers reports whether the station remembers the newest of another one.
func (m *member) remembers(other *member) func() bool {
	return func() bool {
		current := other.session()
		m.sessions.mu.Lock()
		defer m.sessions.mu.Unlock()
		known := m.sessions.Peers[other.me.Station]
		return current != 0 && known.Session == current && known.Stored == other.plugin.stored()
	}
}

// kill ends a station that tells nobody.
func (m *member) kill() {
	m.cancel()
	_ = m.port.Close()
	m.port.disconnect("")
	m.tasks.Wait()
}

// awaitAgain waits until a station must start anew, or stop.
func (m *member) awaitAgain() {
	m.t.Helper()
	select {
	case <-m.RestartNeeded():
	case <-time.After(time.Minute):
		m.t.Fatalf("%s goes on as it is", m.me.VoterID)
	}
}

// refusedFor checks that a station stops since another one runs with its key.
func (m *member) refusedFor(other *member) {
	m.t.Helper()
	m.awaitAgain()
	err := m.Err()
	if err == nil || !strings.Contains(err.Error(), other.port.Addr().String()) || !strings.Contains(err.Error(), filepath.Dir(m.folder)) {
		m.t.Errorf("a station that stops says %v", err)
	}
	if other.Err() != nil {
		m.t.Errorf("the other one stops too: %v", other.Err())
	}
	m.Close()
}

// TestTwoMachinesOneKey: the one that started later stops, also if it runs on the original folder.
func TestTwoMachinesOneKey(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	a.until("it knows the station", a.reaches("station2"))
	c := b.copied()
	c.start()
	began := time.Now()
	if c.AwaitHeartbeat(t.Context()) == nil && time.Since(began) < heartbeatInterval { // on a busy machine the others may take longer to find out
		t.Error("it is not refused before it answers others")
	}
	c.refusedFor(b)
	if !a.passes("station2") {
		t.Error("the original is disturbed")
	}

	b.kill()
	c = b.copied()
	c.start()
	a.until("a copy goes on if the original is down", func() bool { return a.passes("station2") })
	if err := c.AwaitHeartbeat(t.Context()); err != nil {
		t.Errorf("it stops: %v", err)
	}
	b.start()
	b.refusedFor(c)
}

// TestTwoMachinesMeet: both were taken for the station, and find out later.
func TestTwoMachinesMeet(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	a.until("it knows the station", a.reaches("station2"))
	// Cut b off in both directions: it accepts no connections while leaving, and cannot build a heartbeat without the session lock.
	b.leaving.Store(true)
	a.until("it loses the station", a.sees("station2", false))
	b.sessions.mu.Lock()
	reconnect := sync.OnceFunc(func() {
		b.leaving.Store(false)
		b.sessions.mu.Unlock()
	})
	defer reconnect()
	c := b.copied()
	c.start()
	if err := c.AwaitHeartbeat(t.Context()); err != nil {
		t.Fatalf("the second one is refused, though the first one does not answer: %v", err)
	}
	a.until("it takes the second one for the station", func() bool { return a.peer("station2").state().session == c.session() })
	reconnect()
	c.refusedFor(b)
	a.until("the first one goes on", func() bool { return a.passes("station2") })
}

// TestRestartsAtOnce: a station that was killed is taken back without delay, with its voter ID, however often.
func TestRestartsAtOnce(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	c := a.join()
	a.until("all know each other", func() bool { return a.reaches("station2")() && a.reaches("station3")() && c.reaches("station2")() })
	voterID := b.me.VoterID
	c.kill()
	for range 5 {
		b.kill()
		b.start()
		if err := b.AwaitHeartbeat(t.Context()); err != nil {
			t.Fatal(err)
		}
		a.until("it is back", func() bool {
			return a.passes("station2") && a.mayVote("station2") == nil && b.mayVote("station1") == nil
		})
	}
	c.start() // it was away all the time
	c.until("it votes with the others", func() bool { return c.mayVote("station2") == nil && b.mayVote("station3") == nil })
	if b.me.VoterID != voterID || b.forgot.Load() {
		t.Error("it has lost its voter ID")
	}
}

// TestLostRaftLog: a station with an older folder does not vote, and gets a new voter ID as soon as somebody leads.
func TestLostRaftLog(t *testing.T) {
	t.Parallel()
	for what, forget := range map[string]func(b *member) *member{
		"the folder of an earlier session": func(b *member) *member {
			b.kill()
			older := b.copied()
			b.start()
			return older
		},
		"a folder that was copied while the station ran": func(b *member) *member {
			older := b.copied()
			b.plugin.vote(t)
			return older
		},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			a := found(t)
			b := a.join()
			b.t = t
			a.until("they vote together", func() bool { return a.mayVote("station2") == nil && b.mayVote("station1") == nil })
			older := forget(b)
			a.until("it remembers the newest vote", a.remembers(b))
			b.kill()
			oldest := older.copied()
			a.ballot.lead("")
			older.start()
			older.until("it notices", older.forgot.Load)
			if _, err := a.plugin.open.Network.Dial(t.Context(), b.me.VoterID); err == nil || older.mayVote("station1") == nil {
				t.Error("votes pass")
			}
			older.kill()
			older.start() // it must not have forgotten that either
			if older.plugin.voterID() != "" || !older.forgot.Load() {
				t.Error("it votes again after the next start")
			}
			a.ballot.lead(a.me.VoterID)
			older.awaitAgain()
			older.Close()
			older.start()
			older.until("it votes with a new voter ID", func() bool {
				return older.me.VoterID != b.me.VoterID && a.mayVote("station2") == nil && older.mayVote("station1") == nil && !older.forgot.Load()
			})

			older.kill()
			oldest.start() // the same once more: its voter ID is nobody's now
			oldest.awaitAgain()
			oldest.Close()
			oldest.start()
			oldest.until("it votes with a third voter ID", func() bool {
				return a.mayVote("station2") == nil && oldest.mayVote("station1") == nil && !oldest.forgot.Load()
			})
		})
	}
}

// TestGoneOnWithoutForgotten: two stations decided something, one of them forgets it, and the third one never knew. When
// the other one is back, it follows these two, and brings in what they lack.
func TestGoneOnWithoutForgotten(t *testing.T) {
	t.Parallel()
	a := foundWith(t, nil)
	b := a.join()
	c := a.join()
	a.until("three vote", func() bool { return a.voters() == 3 && b.voters() == 3 && c.voters() == 3 })
	c.stop()
	b.stop()
	older := b.copied()
	b.start()
	publishes(a, "forgotten", a, b)
	a.stop()
	b.stop()

	older.start()
	c.settings.Join = older.port.Addr().String()
	c.start()
	publishes(c, "new", older, c)
	older.until("it votes for good", older.voted.Load)
	a.settings.Join = older.port.Addr().String()
	voterID := a.me.VoterID
	a.start()
	a.awaitAgain()
	a.stop()
	a.start()
	publishes(a, "newer", a, older, c)
	if _, known := a.Registry.Source("forgotten"); known || a.me.VoterID == voterID {
		t.Error("it still has its own registry")
	}
	if older.forgot.Load() || older.me.VoterID != b.me.VoterID {
		t.Error("the station that the others needed has lost its voter ID")
	}
}

// TestOnlyVoterForgets: it decides nothing more, though its plugin still leads.
func TestOnlyVoterForgets(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	a.until("they know each other", func() bool { return a.mayVote("station2") == nil && b.mayVote("station1") == nil })
	a.kill()
	a.settings.Join = b.port.Addr().String() // its registry may not be on disk yet
	older := a.copied()
	a.start()
	b.until("it remembers the new session", b.remembers(a))
	a.kill()
	older.start()
	older.until("it notices", older.forgot.Load)
	if _, err := older.change(t.Context(), cluster.Change{ID: "x"}); !errs.Is(err, errs.Unavailable) || older.Health().OK {
		t.Errorf("a change gives %v", err)
	}
}

// TestSessionStore: sessions have rising numbers, whatever the clock and the disk do, and the list of them is bounded.
func TestSessionStore(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "memory.json")
	begin := func(earlier session) *sessionStore {
		t.Helper()
		m, err := openSessionStore(file)
		if err == nil {
			err = m.start(earlier)
		}
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	first := begin(0)
	ahead := begin(1 << 62).current // a clock was wrong
	if next := begin(0); next.current <= ahead || ahead <= 1<<62 || !next.had(first.current) || !next.had(ahead) || next.had(ahead+1) {
		t.Errorf("after %d and %d comes %d", first.current, ahead, next.current)
	}

	full := begin(0)
	for n := range session(maxSessions) {
		full.Sessions = append(full.Sessions, full.current+n+1)
	}
	if err := full.write(); err != nil {
		t.Fatal(err)
	}
	m := begin(0)
	if len(m.Sessions) != maxSessions || !m.had(first.current) || m.had(m.current-1) {
		t.Errorf("it keeps %d sessions", len(m.Sessions))
	}

	m, err := openSessionStore(file)
	if err != nil {
		t.Fatal(err)
	}
	last := m.Sessions[len(m.Sessions)-1]
	m.file = filepath.Join(file, "no folder")
	if err := m.start(0); err == nil || m.current != last || len(m.Sessions) != maxSessions {
		t.Errorf("a session whose number cannot be kept is %d, %v; the last one was %d", m.current, err, last)
	}
}
