package clusterraft

import (
	"errors"
	"strconv"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
)

const (
	// A follower starts an election after this long without contact with the leader.
	electionTimeout = time.Second
	// A leader steps down after this long without contact with a quorum.
	leaseTimeout = 500 * time.Millisecond
	// Followers learn of a commit within twice this interval, even if no other change follows.
	commitTimeout = 100 * time.Millisecond
	// How long a change to the store or the membership waits for earlier changes to finish.
	queueTimeout = 5 * time.Second
)

// store persists a node's log, votes and snapshots.
type store interface {
	raft.LogStore
	raft.StableStore
	raft.SnapshotStore
}

// node is this station's Raft node.
type node struct {
	raft      *raft.Raft
	transport *transport
}

func openNode(o cluster.Open, state *cluster.State, s store, log hclog.Logger) (*node, error) {
	config := raft.DefaultConfig()
	config.LocalID, config.Logger = raft.ServerID(o.ID), log
	config.HeartbeatTimeout, config.ElectionTimeout = electionTimeout, electionTimeout
	config.LeaderLeaseTimeout, config.CommitTimeout = leaseTimeout, commitTimeout
	config.SnapshotThreshold, config.TrailingLogs = 1000, 1000 // one entry can contain many scripts
	config.ShutdownOnRemove = false                            // the kernel decides what happens to a removed station

	t := newTransport(o, log)
	if err := prepare(o, config, s, t); err != nil {
		return nil, err
	}
	r, err := raft.NewRaft(config, fsm{state}, s, s, s, t)
	if err != nil {
		return nil, errs.Wrap(errs.Unavailable, "cluster.Open", err, "The cluster plugin cannot use the Raft data in its folder.")
	}
	t.raft.Store(r)
	return &node{raft: r, transport: t}, nil
}

// prepare bootstraps or recovers a cluster if the options request it.
func prepare(o cluster.Open, config *raft.Config, s store, t raft.Transport) error {
	alone := raft.Configuration{Servers: []raft.Server{{ID: config.LocalID, Address: raft.ServerAddress(o.ID)}}}
	used, err := raft.HasExistingState(s, s, s)
	switch {
	case err != nil:
	case o.Recover && !used:
		return errs.New(errs.Invalid, "", "There is nothing to recover: this station has never been part of a cluster.")
	case o.Recover:
		err = raft.RecoverCluster(config, fsm{cluster.NewState()}, s, s, s, t, alone)
	case o.Bootstrap && !used: // otherwise an earlier process already bootstrapped the cluster
		err = raft.BootstrapCluster(config, s, s, s, t, alone)
	}
	if err != nil {
		return errs.Wrap(errs.Unavailable, "cluster.Open", err, "The cluster plugin cannot use the Raft data in its folder.")
	}
	return nil
}

// close transfers leadership, if possible, and shuts the node down.
func (n *node) close() {
	if n.leads() {
		_ = n.raft.LeadershipTransfer().Error() // on failure, the other stations hold an election after a timeout
	}
	n.halt()
}

func (n *node) halt() {
	n.transport.stop()
	_ = n.raft.Shutdown().Error() // always nil
}

func (n *node) leads() bool { return n.raft.State() == raft.Leader }

func (n *node) change(c cluster.Change) (cluster.Changed, error) {
	data, err := c.Encode()
	if err != nil {
		return cluster.Changed{}, err
	}
	f := n.raft.Apply(data, queueTimeout)
	if err := f.Error(); err != nil {
		return cluster.Changed{}, undecided("cluster.Change", err)
	}
	out := f.Response().(outcome)
	return out.changed, out.err
}

func (n *node) setMember(s cluster.Member) error {
	id, at := raft.ServerID(s.ID), raft.ServerAddress(s.ID)
	var f raft.IndexFuture
	switch {
	case s.Remove:
		f = n.raft.RemoveServer(id, 0, queueTimeout)
	case s.Votes:
		f = n.raft.AddVoter(id, at, 0, queueTimeout)
	case n.status().Members[s.ID]:
		f = n.raft.DemoteVoter(id, 0, queueTimeout)
	default:
		f = n.raft.AddNonvoter(id, at, 0, queueTimeout)
	}
	if err := f.Error(); err != nil {
		return undecided("cluster.SetMember", err)
	}
	return nil
}

// undecided wraps the error for a change that Raft rejected or did not commit in time.
func undecided(op string, err error) error {
	e := errs.Wrap(errs.Unavailable, op, err, "The cluster could not commit the change in time.")
	if errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipLost) || errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		e.Code, e.Message = cluster.NotLeader, "This station is not the cluster leader."
	}
	return e
}

func (n *node) status() cluster.Status {
	_, leader := n.raft.LeaderWithID()
	s := cluster.Status{Leader: string(leader), Leads: n.leads(), Members: map[string]bool{}}
	applied := n.raft.AppliedIndex()
	s.Follows = s.Leads || leader != "" && time.Since(n.raft.LastContact()) < time.Second && applied > 0 && applied >= n.raft.CommitIndex()
	for _, server := range n.raft.GetConfiguration().Configuration().Servers {
		s.Members[string(server.ID)] = server.Suffrage == raft.Voter
	}
	s.Stored = stored(n.raft.Stats())
	return s
}

// stored extracts the current term and the last stored entry from Raft's stats. That entry may exist only in a
// snapshot.
func stored(stats map[string]string) cluster.Stored {
	number := func(name string) uint64 {
		n, _ := strconv.ParseUint(stats[name], 10, 64) // Raft always writes valid numbers
		return n
	}
	s := cluster.Stored{Term: number("term"), EntryTerm: number("last_log_term"), Entry: number("last_log_index")}
	if last := number("last_snapshot_index"); last > s.Entry {
		s.EntryTerm, s.Entry = number("last_snapshot_term"), last
	}
	return s
}
