package cluster

import (
	"io"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestVoters checks that a cluster has either one voter or three voters that follow the leader, and that
// an unreachable station keeps its vote.
func TestVoters(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	c := a.join()
	a.consensus.mu.Lock()
	a.consensus.isolated[c.me.VoterID] = true // c responds to heartbeats, but has no contact with the leader
	a.consensus.mu.Unlock()
	voters := func() (n int) {
		for _, votes := range a.consensus.voters() {
			if votes {
				n++
			}
		}
		return n
	}
	testenv.Until(a.t, "all stations are members", func() bool {
		return len(a.consensus.voters()) == 3 && a.sees("station2", true)() && a.sees("station3", true)()
	})
	for range 3 {
		if err := a.reconcileVoters(t.Context()); err != nil || voters() != 1 {
			t.Fatalf("got %d voters, error %v; want 1", voters(), err)
		}
	}
	a.consensus.mu.Lock()
	clear(a.consensus.isolated)
	a.consensus.mu.Unlock()
	testenv.Until(a.t, "there are three voters", func() bool { return voters() == 3 })
	c.Close()
	testenv.Until(a.t, "station3 is inactive", a.sees("station3", false))
	if err := a.reconcileVoters(t.Context()); err != nil || voters() != 3 {
		t.Errorf("an unreachable station lost its vote (error %v)", err)
	}
	if err := b.remove("station3"); err != nil {
		t.Fatal(err)
	}
	testenv.Until(a.t, "one of two members is a voter", func() bool { return voters() == 1 && len(a.consensus.voters()) == 2 })
}

// TestLeaderIsRemoved checks that the leader transfers leadership before it is removed.
func TestLeaderIsRemoved(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	testenv.Until(b.t, "station2 is a member", func() bool {
		return len(a.consensus.voters()) == 2 && a.canForward("station2") && b.canForward("station1")
	})
	if err := b.remove("station1"); err != nil {
		t.Fatal(err)
	}
	testenv.Until(b.t, "station2 is the only member",
		func() bool { return b.Health().OK && len(a.consensus.voters()) == 1 && len(b.Members().Members) == 1 })
}

// TestPluginConnections checks that plugins dial each other by voter ID.
func TestPluginConnections(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	testenv.Until(a.t, "the stations are connected", func() bool { return a.canForward("station2") })
	conn, err := a.plugin.open.Network.Dial(t.Context(), b.me.VoterID)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close() //nolint:errcheck // the test is over
	there, err := b.plugin.open.Network.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer there.Close() //nolint:errcheck // the test is over
	go func() { _, _ = io.WriteString(conn, "vote") }()
	got := make([]byte, 4)
	if _, err := io.ReadFull(there, got); err != nil || string(got) != "vote" {
		t.Errorf("read %q, %v; want vote", got, err)
	}
	for _, voterID := range []string{"station2.00000000", "station7.00000000"} {
		if _, err := a.plugin.open.Network.Dial(t.Context(), voterID); err == nil {
			t.Errorf("dialing the unknown voter ID %s succeeded", voterID)
		}
	}
}

// TestNeverCatchesUp checks that a station that never catches up with the leader gets a new voter ID.
func TestNeverCatchesUp(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	testenv.Until(b.t, "station2 follows the leader", func() bool { return b.status(t.Context()).Follows })
	a.consensus.mu.Lock()
	a.consensus.isolated[b.me.VoterID] = true
	a.consensus.mu.Unlock()
	testenv.Until(b.t, "it gets a new voter ID", func() bool {
		b.skew.Add(int64(time.Hour)) // repeatedly, because the station may have just reset its timer
		select {
		case <-b.RestartNeeded():
			return true
		default:
			return false
		}
	})
}
