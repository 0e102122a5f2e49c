package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// maxVoters is the number of voters if enough stations follow the leader. Otherwise there is one voter, because with
// two voters, the failure of either one would block the cluster.
const maxVoters = 3

// followTimeout is how long a station may take to catch up while it is in contact with the leader.
const followTimeout = 10 * time.Minute

// reconcileVoters makes the Raft configuration match the registry, if this station is the leader.
func (n *Node) reconcileVoters(ctx context.Context) error {
	status := n.status(ctx)
	if !status.Leads {
		return nil
	}
	stations := n.Registry.Stations()
	for _, s := range stations {
		if _, isMember := status.Members[s.VoterID]; !isMember {
			n.log.Info("adding a station to the Raft group", "station", s.ID, "at", s.Address)
			if err := n.opts.Plugin.SetMember(ctx, cluster.Member{ID: s.VoterID}); err != nil {
				return err
			}
		}
	}
	if err := n.removeStaleVoters(ctx, status); err != nil {
		return err
	}
	if err := n.Registry.RaiseFormat(ctx); err != nil {
		return err
	}
	return n.assignVotes(ctx, status, stations)
}

// removeStaleVoters removes the voter IDs of stations that were removed or have a new voter ID.
func (n *Node) removeStaleVoters(ctx context.Context, status cluster.Status) error {
	unused := func() (voterIDs []string) {
		stations := n.Registry.Stations()
		for voterID := range status.Members {
			if voterID != n.me.VoterID && !slices.ContainsFunc(stations, func(s registry.Station) bool { return s.VoterID == voterID }) {
				voterIDs = append(voterIDs, voterID)
			}
		}
		return voterIDs
	}
	if len(unused()) == 0 {
		return nil
	}
	if err := n.Registry.Sync(ctx); err != nil { // a new leader may not know the newest stations yet
		return err
	}
	for _, voterID := range unused() {
		if err := n.opts.Plugin.SetMember(ctx, cluster.Member{ID: voterID, Remove: true}); err != nil {
			return err
		}
	}
	return nil
}

// assignVotes keeps the number of voters at one or three. A station never loses its vote for being unreachable, because
// removing voters automatically would sooner or later remove a majority.
func (n *Node) assignVotes(ctx context.Context, status cluster.Status, stations []registry.Station) error {
	var voters, others []registry.Station
	for _, s := range stations {
		if status.Members[s.VoterID] {
			voters = append(voters, s)
		} else if s.VoterID != n.me.VoterID {
			others = append(others, s)
		}
	}
	missing := maxVoters - len(voters)
	if missing <= 0 {
		return nil
	}
	if len(others) >= missing {
		others = slices.DeleteFunc(others, func(s registry.Station) bool { return !n.follows(ctx, s.ID) })
	}
	if len(others) >= missing {
		for _, s := range others[:missing] {
			n.log.Info("promoting a station to voter", "station", s.ID)
			if err := n.opts.Plugin.SetMember(ctx, cluster.Member{ID: s.VoterID, Votes: true}); err != nil {
				return err
			}
		}
		return nil
	}
	for _, s := range voters {
		if s.VoterID != n.me.VoterID {
			n.log.Info("demoting a voter, because no station is available as a third voter", "station", s.ID)
			return n.opts.Plugin.SetMember(ctx, cluster.Member{ID: s.VoterID})
		}
	}
	return nil
}

// catchUp obtains a new voter ID if the plugin is in contact with the leader but never catches up. Raft may send snapshots forever
// to a station with a conflicting entry (hashicorp/raft issue 697).
func (n *Node) catchUp(ctx context.Context) {
	status := n.status(ctx)
	if status.Follows || status.Leader == "" {
		n.followed = n.opts.now()
	}
	if n.opts.now().Sub(n.followed) < followTimeout {
		return
	}
	if o := n.leader(ctx); o != nil {
		n.log.Warn("this station cannot catch up with the leader and is requesting a new voter ID", "after", followTimeout)
		n.followed = n.opts.now()
		n.rejoin(o)
	}
}

// follows asks a station whether it could vote right now. A recent heartbeat is not enough: a voter that has just died,
// or that reaches this station but not the leader, would block the cluster.
func (n *Node) follows(ctx context.Context, station id.Station) bool {
	o := n.peer(station)
	if o == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, heartbeatInterval)
	defer cancel()
	h, err := n.remote.hello(ctx, station, n.heartbeat(ctx, o))
	return err == nil && h.Follows
}

// transferLeadership transfers leadership to the requesting station.
func (n *Node) transferLeadership(ctx context.Context, to id.Station, _ struct{}) error {
	status := n.status(ctx)
	if !status.Leads {
		return nil
	}
	s, _ := n.Registry.Station(to)
	if !status.Members[s.VoterID] {
		if !n.follows(ctx, to) {
			return errs.New(errs.Unavailable, "", "Station %q has not caught up with the leader yet. Try again.", to)
		}
		if err := n.opts.Plugin.SetMember(ctx, cluster.Member{ID: s.VoterID, Votes: true}); err != nil {
			return err
		}
	}
	return n.opts.Plugin.SetMember(ctx, cluster.Member{ID: n.me.VoterID, Remove: true})
}
