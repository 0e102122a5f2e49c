package clusterraft

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/testenv"
)

// stations runs the plugins of a cluster in a testing/synctest bubble, where elections take no real time.
type stations struct {
	*testing.T
	network *clustertest.Network
	disks   map[string]memory
	delays  *rand.Rand

	mu      sync.Mutex
	running map[string]*Raft
	changes int
}

// memory is an in-memory disk that survives restarts of its station.
type memory struct {
	*raft.InmemStore
	*raft.InmemSnapshotStore
}

func newStations(t *testing.T) *stations {
	s := &stations{T: t, network: clustertest.NewNetwork(), disks: map[string]memory{}, running: map[string]*Raft{}}
	s.delays = testenv.Rand(t)
	t.Cleanup(func() {
		for _, id := range s.ids() {
			s.kill(id)
		}
		time.Sleep(time.Minute) // simulated time, so that remaining goroutines can exit
	})
	return s
}

// newThree returns a cluster of three voters with "a" as the leader.
func newThree(t *testing.T) *stations {
	s := newStations(t)
	a := s.start(cluster.Open{ID: "a", Bootstrap: true})
	s.leader()
	for _, id := range []string{"b", "c"} {
		s.start(cluster.Open{ID: id})
		for _, votes := range []bool{false, true} {
			if err := a.SetMember(t.Context(), cluster.Member{ID: id, Votes: votes}); err != nil {
				t.Fatal(err)
			}
			s.within(time.Second, id+" follows", func() bool { return s.status(id).Follows })
		}
	}
	for _, id := range []string{"b", "c"} { // a station does not vote for a peer until it knows that the peer is a voter
		s.within(time.Second, id+" knows the voters", func() bool {
			servers := s.at(id).node.Load().raft.GetConfiguration().Configuration().Servers
			return len(servers) == 3 && !slices.ContainsFunc(servers, func(s raft.Server) bool { return s.Suffrage != raft.Voter })
		})
	}
	return s
}

func (s *stations) start(o cluster.Open) *Raft {
	s.Helper()
	disk, ok := s.disks[o.ID]
	if !ok {
		disk = memory{raft.NewInmemStore(), raft.NewInmemSnapshotStore()}
		s.disks[o.ID] = disk
	}
	o.Network = slowNetwork{s.network.Join(o.ID), s.delays}
	s.network.Connect(o.ID)
	r := New(slog.New(slog.DiscardHandler), "test")
	n, err := openNode(o, r.state, disk, logger(r.log))
	if err != nil {
		s.Fatal(err)
	}
	r.node.Store(n)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running[o.ID] = r
	return r
}

// kill stops a station immediately, without transferring leadership.
func (s *stations) kill(id string) {
	s.mu.Lock()
	r := s.running[id]
	delete(s.running, id)
	s.mu.Unlock()
	s.network.Disconnect(id)
	r.node.Load().halt()
}

// at returns a station's plugin, or nil if it is down.
func (s *stations) at(id string) *Raft {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.running[id]
}

func (s *stations) ids() (ids []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.running {
		ids = append(ids, id)
	}
	return ids
}

// within checks that a condition becomes true within a limit of simulated time.
func (s *stations) within(limit time.Duration, what string, done func() bool) {
	s.Helper()
	if took := testenv.Until(s, what, done); took > limit {
		s.Fatalf("it took %v until %s, want at most %v", took, what, limit)
	}
}

func (s *stations) status(id string) cluster.Status { return s.at(id).node.Load().status() }

// leader waits up to 5 s for a leader and returns its ID.
func (s *stations) leader() (leader string) {
	s.Helper()
	s.within(5*time.Second, "there is a leader", func() bool {
		for _, id := range s.ids() {
			if s.status(id).Leads {
				leader = id
			}
		}
		return leader != ""
	})
	return leader
}

// put sets the key k on the leader.
func (s *stations) put(value int) {
	s.Helper()
	s.changes++
	c := cluster.Change{ID: fmt.Sprint(s.changes), Put: map[string]json.RawMessage{"k": json.RawMessage(fmt.Sprint(value))}}
	if out, err := s.at(s.leader()).Change(s.Context(), c); err != nil || !out.Applied {
		s.Fatalf("%+v, %v", out, err)
	}
}

// knows waits until a station has the given value of k.
func (s *stations) knows(id string, value int) {
	s.Helper()
	s.within(time.Second, fmt.Sprintf("%s knows that k is %d", id, value), func() bool {
		news, _ := s.at(id).state.Since(0)
		return string(news.Items["k"].Value) == fmt.Sprint(value)
	})
}

// slowNetwork delays each message by up to 2 ms.
type slowNetwork struct {
	cluster.Network
	delays *rand.Rand
}

func (s slowNetwork) Accept() (net.Conn, error) {
	c, err := s.Network.Accept()
	return slowConn{c, s.delays}, err
}

type slowConn struct {
	net.Conn
	delays *rand.Rand
}

func (c slowConn) Write(b []byte) (int, error) {
	time.Sleep(time.Duration(c.delays.Int64N(int64(2 * time.Millisecond))))
	return c.Conn.Write(b)
}
