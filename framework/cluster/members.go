package cluster

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/sdk/id"
)

// Members gives all stations, as this one knows them.
func (n *Node) Members() (c Info) {
	status, homes, taking, others := n.status(n.ctx), n.Registry.HomeCounts(), n.Registry.PendingTakeovers(), *n.peers.Load()
	lags := map[id.Station]time.Duration{}
	for _, s := range n.Registry.Stations() {
		m := Member{Station: s.ID, Address: s.Address, Voter: status.Members[s.VoterID], Drained: s.Drained, Homes: homes[s.ID], Taking: taking[s.ID]}
		var r Report
		switch o := others[s.ID]; {
		case s.ID == n.me.Station:
			m.Active, m.Version, m.Heartbeat, m.Address, r = true, n.opts.Version, time.Now(), *n.address.Load(), n.report(n.ctx)
		case o != nil:
			now := o.state()
			m.Active, m.Version, m.Heartbeat, m.Address, r = now.active(), now.lastHeartbeat.Version, now.seen, now.location.Address, now.lastHeartbeat.Report
		}
		m.URL, m.CPU, m.Memory, m.Objects, m.Copying = r.URL, r.CPU, r.Memory, r.Objects, r.Syncing
		for station, lag := range r.Lags { // behind what s is the home of
			lags[station] = max(lags[station], lag)
		}
		if s.VoterID == status.Leader {
			c.Leader = s.ID
		}
		c.Members = append(c.Members, m)
	}
	for i := range c.Members {
		c.Members[i].Lag = lags[c.Members[i].Station]
	}
	return c
}

// Home gives the station that runs an object; empty if the cluster does not know the object.
func (n *Node) Home(object id.Object) id.Station { return n.Registry.Home(object) }

// leaseDuration is how long a station may rely on what the registry has said when it was asked. If it is cut off, others take over
// later, and repeat what it has done since.
const leaseDuration = time.Second

// IsHome reports whether this station runs an object at this moment, and not only as far as it knows: others may have taken
// over the objects of a station that was frozen or cut off. Without a leader it is false.
func (n *Node) IsHome(object id.Object) bool {
	return n.Home(object) == n.me.Station && n.hasLease() && n.Home(object) == n.me.Station
}

// hasLease reports whether this station knows all that was decided until a moment ago. If need be it asks, once for all who
// want to know.
func (n *Node) hasLease() bool {
	if at := n.leaseStart.Load(); at != nil && isWithin(*at, leaseDuration) {
		return true
	}
	at, err, _ := n.renewing.Do("", func() (any, error) {
		ctx, cancel := context.WithTimeout(n.ctx, leaderTimeout)
		defer cancel()
		began := time.Now()
		if err := n.Registry.Sync(ctx); err != nil {
			return began, err
		}
		n.leaseStart.Store(&began)
		return began, nil
	})
	return err == nil && isWithin(at.(time.Time), leaderTimeout) // else the station was frozen while it asked
}

// isWithin reports whether less than a time has passed since a moment. While a machine sleeps, only one of its two clocks may go on.
func isWithin(at time.Time, d time.Duration) bool {
	now := time.Now()
	return now.Sub(at) < d && now.Round(0).Sub(at.Round(0)).Abs() < d
}

// incompatibility says which other station does not understand this one; empty if all do that answer.
func (n *Node) incompatibility() string {
	others := *n.peers.Load()
	for _, name := range slices.Sorted(maps.Keys(others)) {
		if now := others[name].state(); now.incompatibility != "" {
			return now.incompatibility
		}
	}
	return ""
}

// Excluded reports whether this station takes no part in its cluster until an operator does something: it was removed, or runs
// another build than those that lead.
func (n *Node) Excluded() bool {
	return n.Removed() || n.incompatibility() != "" && n.status(n.ctx).Leader == ""
}
