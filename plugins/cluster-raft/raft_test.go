package clusterraft

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
)

func TestLeaderDies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newThree(t)
		s.put(1)
		s.kill("a")
		s.put(2) // waits up to 5 s for a leader
		s.start(cluster.Open{ID: "a"})
		s.knows("a", 2)
	})
}

// TestLongAbsence checks that a station that was offline for several minutes catches up immediately when it returns.
func TestLongAbsence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newThree(t)
		s.network.Disconnect("b")
		s.put(1)
		time.Sleep(5 * time.Minute)
		s.put(2)
		s.network.Connect("b")
		s.knows("b", 2)
	})
}

// TestSnapshot checks that a station that has missed more changes than the leader's log holds catches up from a snapshot.
func TestSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newThree(t)
		s.network.Disconnect("b")
		for n := range 1200 {
			s.put(n)
		}
		if err := s.at("a").node.Load().raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		if first, err := s.disks["a"].FirstIndex(); err != nil || first < 100 {
			t.Errorf("FirstIndex() = %d, %v; want a truncated log", first, err)
		}
		s.network.Connect("b")
		s.knows("b", 1199)
	})
}

// TestLeaderCloses checks that a leader that shuts down gracefully is replaced immediately.
func TestLeaderCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newThree(t)
		began := time.Now()
		s.at("a").node.Load().close()
		s.within(time.Second, "there is a new leader", func() bool { return s.status("b").Leads || s.status("c").Leads })
		t.Logf("leadership was transferred after %v", time.Since(began))
	})
}

// TestRecover checks that the sole survivor of three voters commits nothing until it performs a cluster recovery, which
// removes the other members.
func TestRecover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newThree(t)
		s.put(1)
		s.knows("c", 1)
		s.kill("a")
		s.kill("b")
		time.Sleep(5 * time.Second)
		_, err := s.at("c").Change(t.Context(), cluster.Change{ID: "x"})
		if !errs.Is(err, errs.Unavailable) || errs.From(err).Code != cluster.NotLeader {
			t.Errorf("Change without a majority: got %v, want not_leader", err)
		}
		if st := s.status("c"); st.Leader != "" || st.Follows {
			t.Errorf("status without a majority = %+v, want no leader", st)
		}
		s.kill("c")
		s.start(cluster.Open{ID: "c", Recover: true})
		s.put(2)
		s.knows("c", 2)
		if st := s.status("c"); len(st.Members) != 1 || !st.Members["c"] {
			t.Errorf("members after recovery = %v, want only c", st.Members)
		}
	})
}

func TestMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newThree(t)
		setMember := func(member cluster.Member) {
			t.Helper()
			if err := s.at("a").SetMember(t.Context(), member); err != nil {
				t.Fatal(err)
			}
		}
		setMember(cluster.Member{ID: "b"})
		setMember(cluster.Member{ID: "c", Remove: true})
		if st := s.status("a"); len(st.Members) != 2 || !st.Members["a"] || st.Members["b"] {
			t.Errorf("members = %v, want the voter a and the nonvoter b", st.Members)
		}
		if err := s.at("b").SetMember(t.Context(), cluster.Member{ID: "c"}); errs.From(err).Code != cluster.NotLeader {
			t.Errorf("SetMember on a follower: got %v, want not_leader", err)
		}
	})
}
