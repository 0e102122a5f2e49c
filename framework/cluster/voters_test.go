package cluster

import (
	"io"
	"testing"
	"time"
)

// TestVoters: one station votes, or three that follow the leader. Silence costs no vote.
func TestVoters(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	c := a.join()
	a.ballot.mu.Lock()
	a.ballot.deaf[c.me.VoterID] = true // it answers, and does not hear the leader
	a.ballot.mu.Unlock()
	voters := func() (n int) {
		for _, votes := range a.ballot.voters() {
			if votes {
				n++
			}
		}
		return n
	}
	a.until("all take part", func() bool {
		return len(a.ballot.voters()) == 3 && a.sees("station2", true)() && a.sees("station3", true)()
	})
	for range 3 {
		if err := a.reconcileVoters(t.Context()); err != nil || voters() != 1 {
			t.Fatalf("%d vote, %v", voters(), err)
		}
	}
	a.ballot.mu.Lock()
	clear(a.ballot.deaf)
	a.ballot.mu.Unlock()
	a.until("three vote", func() bool { return voters() == 3 })
	c.Close()
	a.until("a dead one is noticed", a.sees("station3", false))
	if err := a.reconcileVoters(t.Context()); err != nil || voters() != 3 {
		t.Errorf("a station that is silent loses its vote: %v", err)
	}
	if err := b.Remove(t.Context(), "station3"); err != nil {
		t.Fatal(err)
	}
	a.until("one votes of two", func() bool { return voters() == 1 && len(a.ballot.voters()) == 2 })
}

// TestLeaderIsRemoved: another station leads first.
func TestLeaderIsRemoved(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	b.until("it takes part", func() bool { return len(a.ballot.voters()) == 2 && a.passes("station2") && b.passes("station1") })
	if err := b.Remove(t.Context(), "station1"); err != nil {
		t.Fatal(err)
	}
	b.until("it leads alone", func() bool { return b.Health().OK && len(a.ballot.voters()) == 1 && len(b.Members().Members) == 1 })
}

// TestConnectionsOfPlugins: they call each other by their voter IDs.
func TestConnectionsOfPlugins(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	a.until("they reach each other", func() bool { return a.passes("station2") })
	conn, err := a.plugin.open.Network.Dial(t.Context(), b.me.VoterID)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close() //nolint:errcheck // all is read
	there, err := b.plugin.open.Network.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer there.Close() //nolint:errcheck // all is read
	go func() { _, _ = io.WriteString(conn, "vote") }()
	got := make([]byte, 4)
	if _, err := io.ReadFull(there, got); err != nil || string(got) != "vote" {
		t.Errorf("%q arrives, %v", got, err)
	}
	for _, voterID := range []string{"station2.00000000", "station7.00000000"} {
		if _, err := a.plugin.open.Network.Dial(t.Context(), voterID); err == nil {
			t.Errorf("there is a connection to %s, which nobody has", voterID)
		}
	}
}

// TestNeverCatchesUp: such a station gets a new voter ID.
func TestNeverCatchesUp(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	b.until("it follows", func() bool { return b.status(t.Context()).Follows })
	a.ballot.mu.Lock()
	a.ballot.deaf[b.me.VoterID] = true
	a.ballot.mu.Unlock()
	b.until("it gets a new voter ID", func() bool {
		b.skew.Add(int64(time.Hour)) // again and again: it may have seen a moment ago that it follows
		select {
		case <-b.RestartNeeded():
			return true
		default:
			return false
		}
	})
}
