package cluster

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Members returns the state of all stations, as known to this station.
func (n *Node) Members() (c Info) {
	status, homes, taking, others := n.status(n.ctx), n.Registry.HomeCounts(), n.Registry.PendingTakeovers(), *n.peers.Load()
	lags := map[id.Station]time.Duration{}
	for _, s := range n.Registry.Stations() {
		m := Member{
			Station:    s.ID,
			Address:    s.Address,
			Voter:      status.Members[s.VoterID],
			Drained:    s.Drained,
			Homes:      homes[s.ID],
			TakingOver: taking[s.ID],
		}
		var r Report
		switch o := others[s.ID]; {
		case s.ID == n.me.Station:
			m.Active, m.Version, m.Heartbeat, m.Address, r = true, n.opts.Version, time.Now(), *n.address.Load(), n.report(n.ctx)
		case o != nil:
			now := o.state()
			m.Active, m.Version, m.Heartbeat, m.Address, r =
				now.active(), now.lastHeartbeat.Version, now.seen, now.location.Address, now.lastHeartbeat.Report
		}
		m.URL, m.CPU, m.Memory, m.Objects, m.Syncing = r.URL, r.CPU, r.Memory, r.Objects, r.Syncing
		m.Unwritable = r.Replicas.Default.Unwritable
		m.Copied = r.Copied + r.CaughtUp
		m.Backlog = r.Backlog
		m.Stalled = r.Stalled
		for station, lag := range r.Lags { // replication lag for the objects that s runs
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

// Home returns the station that runs an object, or "" if the cluster does not know the object.
func (n *Node) Home(object id.Object) id.Station { return n.Registry.Home(object) }

// leaseDuration is how long a station may rely on the registry after a sync. If the station is cut off, its peers eventually take
// over its objects and repeat any work that the station did after losing contact.
const leaseDuration = time.Second

// IsHome reports whether this station runs an object right now. Unlike Home, IsHome confirms that the registry is current,
// because peers may have taken over the object while the station was frozen or cut off. It returns false if there is no leader.
func (n *Node) IsHome(object id.Object) bool {
	return n.Home(object) == n.me.Station && n.hasLease(n.ctx) && n.Home(object) == n.me.Station
}

// ConfirmHome returns nil at once, unless this station was recently paused for so long that its peers may have taken over. For the takeover
// delay after such a pause, it waits for a lease as IsHome does. Once the delay has passed, the station counts as isolated and keeps its
// objects. Errors: errs.Unavailable if the object runs elsewhere, if this station was removed, or if the deadline passes or ctx ends first.
func (n *Node) ConfirmHome(ctx context.Context, object id.Object, deadline time.Time) error {
	if n.removed.Load() {
		return errRemovedStation()
	}
	if n.isAwake() && time.Since(*n.resumed.Load()) >= n.takeoverDelay() {
		return nil
	}
	home := n.Home(object)
	if home == "" { // only registered objects are taken over
		return nil
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for home == n.me.Station && !n.trustsRegistry(ctx) && timeutil.Sleep(ctx, minHeartbeatGap) {
	}
	if ctx.Err() != nil || n.Home(object) != n.me.Station || n.removed.Load() {
		return model.MovingError(object)
	}
	return nil
}

func errRemovedStation() error {
	return errs.New(errs.Unavailable, "home_down", "This station was removed from the cluster. Send the request to another station.")
}

// trustsRegistry tries once to get a lease after a pause. It reports whether that succeeded or is no longer necessary.
func (n *Node) trustsRegistry(ctx context.Context) bool {
	if !n.isAwake() { // watchPauses is about to record the pause, unless the node is closed
		return n.ctx.Err() != nil
	}
	end := n.resumed.Load().Add(n.takeoverDelay())
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	return time.Now().After(end) || n.hasLease(ctx)
}

// isAwake reports whether watchPauses has run recently. Peers count a silence from their last heartbeat and in whole intervals, so they
// may take over up to two intervals early.
func (n *Node) isAwake() bool {
	return isWithin(*n.awake.Load(), n.takeoverDelay()-2*heartbeatInterval)
}

// watchPauses records when the process resumes after a long pause, until the node is closed.
func (n *Node) watchPauses() {
	for timeutil.Sleep(n.ctx, heartbeatInterval) {
		now := time.Now()
		if !n.isAwake() {
			n.log.Warn("this station was paused, or its clock has jumped; checking whether it still runs its objects")
			n.resumed.Store(&now)
		}
		n.awake.Store(&now)
	}
}

// hasLease reports whether the local registry was recently confirmed to be current. It renews an expired lease with
// one sync that concurrent callers share, and returns false if ctx ends first.
func (n *Node) hasLease(ctx context.Context) bool {
	if at := n.leaseStart.Load(); at != nil && isWithin(*at, leaseDuration) {
		return true
	}
	renewal := n.renewing.DoChan("", func() (any, error) {
		ctx, cancel := context.WithTimeout(n.ctx, leaderTimeout)
		defer cancel()
		began := time.Now()
		if err := n.Registry.Sync(ctx); err != nil {
			return began, err
		}
		n.leaseStart.Store(&began)
		return began, nil
	})
	select {
	case r := <-renewal:
		// Without a leader, the caller refuses its work and health reports the cause.
		return r.Err == nil && isWithin(r.Val.(time.Time), leaderTimeout) // a longer time means that the station was frozen during the sync
	case <-ctx.Done():
		return false
	}
}

// isWithin reports whether less than d has passed since the time at. It checks both the monotonic clock and the wall clock,
// because one of the clocks might not advance while the machine sleeps.
func isWithin(at time.Time, d time.Duration) bool {
	now := time.Now()
	return now.Sub(at) < d && now.Round(0).Sub(at.Round(0)).Abs() < d
}

// incompatibility describes a peer with an incompatible build. It returns "" if all responding peers are compatible.
func (n *Node) incompatibility() string {
	others := *n.peers.Load()
	for _, name := range slices.Sorted(maps.Keys(others)) {
		if now := others[name].state(); now.incompatibility != "" {
			return now.incompatibility
		}
	}
	return ""
}

// Excluded reports whether this station is shut out of its cluster until an operator intervenes, either because the station was
// removed or because its build is incompatible with the leader's.
func (n *Node) Excluded() bool {
	return n.Removed() || n.incompatibility() != "" && n.status(n.ctx).Leader == ""
}
