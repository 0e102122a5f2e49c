package cluster

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/id"
)

// Members gives all stations, as this one knows them.
func (n *Node) Members() (c model.Cluster) {
	votes, homes, taking, others := n.status(n.ctx), n.Registry.Homes(), n.Registry.Unbegun(), *n.others.Load()
	lags := map[id.Station]time.Duration{}
	for _, s := range n.Registry.Stations() {
		m := model.Member{Station: s.ID, Address: s.Address, Voter: votes.Seats[s.Seat], Drained: s.Drained, Homes: homes[s.ID], Taking: taking[s.ID]}
		var r Report
		switch o := others[s.ID]; {
		case s.ID == n.me.Station:
			m.Active, m.Version, m.Heartbeat, m.Address, r = true, n.opts.Version, time.Now(), *n.address.Load(), n.report(n.ctx)
		case o != nil:
			now := o.look()
			m.Active, m.Version, m.Heartbeat, m.Address, r = now.active(), now.said.Version, now.seen, now.place.Address, now.said.Report
		}
		m.URL, m.CPU, m.Memory, m.Objects, m.Copying = r.URL, r.CPU, r.Memory, r.Objects, r.Copying
		for station, lag := range r.Lags { // behind what s is the home of
			lags[station] = max(lags[station], lag)
		}
		if s.Seat == votes.Leader {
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

// sureFor is how long a station may rely on what the registry has said when it was asked. If it is cut off, others take over
// later, and repeat what it has done since.
const sureFor = time.Second

// IsHome reports whether this station runs an object at this moment, and not only as far as it knows: others may have taken
// over the objects of a station that was frozen or cut off. Without a leader it is false.
func (n *Node) IsHome(object id.Object) bool {
	return n.Home(object) == n.me.Station && n.isSure() && n.Home(object) == n.me.Station
}

// isSure reports whether this station knows all that was decided until a moment ago. If need be it asks, once for all who
// want to know.
func (n *Node) isSure() bool {
	if at := n.sure.Load(); at != nil && isSince(*at, sureFor) {
		return true
	}
	at, err, _ := n.asking.Do("", func() (any, error) {
		ctx, cancel := context.WithTimeout(n.ctx, leaderTime)
		defer cancel()
		began := time.Now()
		if err := n.Registry.Sync(ctx); err != nil {
			return began, err
		}
		n.sure.Store(&began)
		return began, nil
	})
	return err == nil && isSince(at.(time.Time), leaderTime) // else the station was frozen while it asked
}

// isSince reports whether less than a time has passed since a moment. While a machine sleeps, only one of its two clocks may go on.
func isSince(at time.Time, d time.Duration) bool {
	now := time.Now()
	return now.Sub(at) < d && now.Round(0).Sub(at.Round(0)).Abs() < d
}

// foreign says which other station does not understand this one; empty if all do that answer.
func (n *Node) foreign() string {
	others := *n.others.Load()
	for _, name := range slices.Sorted(maps.Keys(others)) {
		if now := others[name].look(); now.foreign != "" {
			return now.foreign
		}
	}
	return ""
}

// Apart reports whether this station takes no part in its cluster until an operator does something: it was removed, or runs
// another build than those that lead.
func (n *Node) Apart() bool {
	return n.Removed() || n.foreign() != "" && n.status(n.ctx).Leader == ""
}
