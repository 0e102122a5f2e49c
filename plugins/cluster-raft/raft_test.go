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
		s.put(2) // within 5 s
		s.start(cluster.Open{ID: "a"})
		s.knows("a", 2)
	})
}

// A station that was away for minutes follows at once when it is back.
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

// A station that missed more changes than the leader's log has gets all of them at once.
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
			t.Errorf("the log begins with %d, %v", first, err)
		}
		s.network.Connect("b")
		s.knows("b", 1199)
	})
}

// A leader that closes leaves no pause: another one leads at once.
func TestLeaderCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newThree(t)
		began := time.Now()
		s.at("a").node.Load().close()
		s.until(time.Second, "another leader", func() bool { return s.status("b").Leads || s.status("c").Leads })
		t.Logf("another station leads after %v", time.Since(began))
	})
}

// The last voter of three decides nothing, until it recovers the cluster. The others are not in it then.
func TestRecover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newThree(t)
		s.put(1)
		s.knows("c", 1)
		s.kill("a")
		s.kill("b")
		time.Sleep(5 * time.Second)
		if _, err := s.at("c").Change(t.Context(), cluster.Change{ID: "x"}); !errs.Is(err, errs.Unavailable) || errs.From(err).Code != cluster.NotLeader {
			t.Errorf("a change without a majority gives %v", err)
		}
		if st := s.status("c"); st.Leader != "" || st.Follows {
			t.Errorf("without a majority the status is %+v", st)
		}
		s.kill("c")
		s.start(cluster.Open{ID: "c", Recover: true})
		s.put(2)
		s.knows("c", 2)
		if st := s.status("c"); len(st.Members) != 1 || !st.Members["c"] {
			t.Errorf("after the recovery there are %v", st.Members)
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
			t.Errorf("the members are %v", st.Members)
		}
		if err := s.at("b").SetMember(t.Context(), cluster.Member{ID: "c"}); errs.From(err).Code != cluster.NotLeader {
			t.Errorf("SetMember on a follower returns %v", err)
		}
	})
}
