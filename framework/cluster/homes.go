package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// moveTimeout is how long to wait for the new home to open a moved object.
const moveTimeout = 10 * time.Second

// Move changes the home of an object, and returns when the new home runs it. Errors: errs.NotFound for an unknown
// object or station; errs.Conflict if the station is drained; errs.Unavailable if there is no leader or the station
// does not respond; errs.Unknown if the new home does not open the object in time.
func (n *Node) Move(ctx context.Context, object id.Object, to id.Station) error {
	if err := n.Registry.Sync(ctx); err != nil { // the object may have just moved
		return err
	}
	if _, known := n.Registry.Ownership(object); !known {
		return errs.New(errs.NotFound, "", "There is no object %q.", object)
	}
	s, known := n.Registry.Station(to)
	switch {
	case !known:
		return errs.New(errs.NotFound, "no_such_station", "There is no station %q in the cluster.", to)
	case n.Home(object) == to:
		return nil
	case s.Drained:
		return errs.New(errs.Conflict, "station_drained",
			"The station %q is drained and gets no objects; \"station drain %[1]s --undo\" changes that.", to)
	case to != n.me.Station && !slices.Contains(n.Active(), to):
		return homeDown("The station %q does not answer; the object stays where it is.", to)
	}
	if err := n.Registry.Move(ctx, map[id.Object]id.Station{object: to}); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	for {
		if l, _ := n.Registry.Ownership(object); l.Home != to || l.IsOpen() { // the object may have been moved again
			return nil
		}
		select {
		case <-ctx.Done():
			return errs.New(errs.Unknown, "move_timeout",
				"The object %q is still moving to station %q.", object, to)
		case <-time.After(minHeartbeatGap):
		}
	}
}

// Drain makes a station hand over its objects and accept no new ones, or undoes that. It returns immediately; Members
// shows how many objects are left. Errors: errs.NotFound; errs.Conflict if no other station accepts objects;
// errs.Unavailable if there is no leader.
func (n *Node) Drain(ctx context.Context, station id.Station, undo bool) error {
	others := func(s stationLoad) bool { return s.accepts && s.id != station }
	if _, known := n.Registry.Station(station); known && !undo && !slices.ContainsFunc(n.stationLoads(n.Registry.HomeCounts()), others) {
		return errs.New(errs.Conflict, "no_other_station", "There is no other station that takes the objects of %q now.", station)
	}
	return n.Registry.SetDrained(ctx, station, !undo)
}

// stationLoads returns the last known load of every station, given the number of objects on each.
func (n *Node) stationLoads(homes map[id.Station]int) []stationLoad {
	others := *n.peers.Load()
	var all []stationLoad
	for _, s := range n.Registry.Stations() {
		at := stationLoad{id: s.ID, homes: homes[s.ID], accepts: !s.Drained && n.acceptsObjects(s.ID)}
		if s.ID == n.me.Station {
			own := n.report(n.ctx)
			at.load = own.load()
		} else if o := others[s.ID]; o != nil {
			at.load = o.state().lastHeartbeat.Report.load()
		}
		all = append(all, at)
	}
	return all
}

// acceptsObjects reports whether a station can receive objects. It does not check whether the station is drained.
func (n *Node) acceptsObjects(name id.Station) bool {
	if name == n.me.Station {
		return !n.clockSkewed()
	}
	o := (*n.peers.Load())[name]
	if o == nil || o.forwardLink.Load() == nil { // the peer may have died since its last heartbeat
		return false
	}
	now := o.state()
	return now.active() && now.lastHeartbeat.Serving && !now.lastHeartbeat.ClockSkewed && !now.lastHeartbeat.Report.Syncing
}

// reachable returns the stations that respond to this one or to one of its active peers.
func (n *Node) reachable() map[id.Station]bool {
	reached := map[id.Station]bool{n.me.Station: true}
	for name, o := range *n.peers.Load() {
		if now := o.state(); now.active() {
			reached[name] = true
			for _, further := range now.lastHeartbeat.Reaches {
				reached[further] = true
			}
		}
	}
	return reached
}

// balancer handles failover and rebalancing. The leader reassigns the objects of dead stations, and each station sheds
// some of its own objects when necessary.
type balancer struct {
	*Node
	checkedAt time.Time              // time of the last trackSilence
	homes     map[id.Station]int     // current number of objects on each station
	loads     map[id.Station]float64 // load of each station; see smooth

	why         reason
	since       time.Time            // when why last changed
	before      map[id.Object]uint64 // each object's call count at that time
	shedObjects []id.Object          // the last batch that was shed; see settled
	shedAt      time.Time
}

// reason is why a station sheds objects.
type reason string

const (
	isDrained reason = "it is drained"
	hasMore   reason = "it has more than others"
	isBusy    reason = "it is busier than others"
)

// runBalancer runs the balancer until the node is closed.
func (n *Node) runBalancer() {
	k := &balancer{Node: n, checkedAt: time.Now(), loads: map[id.Station]float64{}}
	for tick := time.NewTicker(heartbeatInterval); ; {
		select {
		case <-n.ctx.Done():
			return
		case <-tick.C:
		}
		k.trackSilence(time.Now())
		k.homes = k.Registry.HomeCounts()
		ctx, cancel := context.WithTimeout(n.ctx, leaderTimeout)
		if err := k.takeOver(ctx); err != nil && n.ctx.Err() == nil {
			n.log.Warn("the objects of a station that does not answer could not get another home; trying again", "error", err)
		}
		if err := k.shed(ctx); err != nil && n.ctx.Err() == nil {
			n.log.Warn("this station could not give objects to others; trying again", "reason", k.why, "error", err)
		}
		cancel()
	}
}

// trackSilence adds the elapsed time to each peer's silence. It adds at most peerTimeout per call, so that a station
// that was itself frozen or asleep does not consider all of its peers dead.
func (k *balancer) trackSilence(now time.Time) {
	for _, o := range *k.peers.Load() {
		o.mu.Lock()
		o.silent += min(now.Sub(k.checkedAt), peerTimeout)
		o.mu.Unlock()
	}
	k.checkedAt = now
}

// dead returns the stations whose objects must be taken over: those that were removed or have been silent for
// the takeover delay, and that no active peer reaches.
func (k *balancer) dead() []id.Station {
	reached := k.reachable()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(k.homes)), func(name id.Station) bool {
		if reached[name] {
			return true
		}
		o := k.peer(name)
		return o != nil && o.state().silent < cmp.Or(k.opts.Settings.TakeoverDelay, defaultTakeoverDelay)
	})
}

// takeOver reassigns the objects of dead stations, if this station is the leader.
func (k *balancer) takeOver(ctx context.Context) error {
	dead := k.dead()
	if len(dead) == 0 || !k.status(ctx).Leads {
		return nil
	}
	k.log.Warn("stations do not answer: others take over their objects", "stations", dead)
	_, err := k.reassign(ctx, dead...)
	return err
}

// reassign moves all objects of the given stations to the other stations, and returns those objects.
func (n *Node) reassign(ctx context.Context, stations ...id.Station) ([]id.Object, error) {
	var objects []id.Object
	for object, l := range n.Registry.Ownerships() {
		if slices.Contains(stations, l.Home) {
			objects = append(objects, object)
		}
	}
	all := slices.DeleteFunc(n.stationLoads(n.Registry.HomeCounts()),
		func(s stationLoad) bool { return !s.accepts || slices.Contains(stations, s.id) })
	if len(all) == 0 {
		all = []stationLoad{{id: n.me.Station, accepts: true}} // as a last resort, this station takes them
	}
	return objects, n.move(ctx, objects, all)
}

// evacuate moves all objects off a reachable station. It waits for them to open elsewhere, but only for moveTimeout,
// because the station may not cooperate.
func (n *Node) evacuate(ctx context.Context, station id.Station) error {
	if err := n.Registry.SetDrained(ctx, station, true); err != nil {
		return err
	}
	objects, err := n.reassign(ctx, station)
	if err != nil {
		return err
	}
	for end := time.Now().Add(moveTimeout); !n.allOpen(objects) && time.Now().Before(end) && ctx.Err() == nil; {
		time.Sleep(minHeartbeatGap)
	}
	return nil
}

// allOpen reports whether all of the objects are open on their homes.
func (n *Node) allOpen(objects []id.Object) bool {
	return !slices.ContainsFunc(objects, func(object id.Object) bool {
		l, known := n.Registry.Ownership(object)
		return known && !l.IsOpen()
	})
}

// move spreads objects over the stations, in batches of one registry change each.
func (n *Node) move(ctx context.Context, objects []id.Object, all []stationLoad) error {
	slices.Sort(objects)
	to := spread(objects, all)
	for some := range slices.Chunk(objects, maxMoveBatch) {
		change := make(map[id.Object]id.Station, len(some))
		for _, object := range some {
			if to[object] != "" {
				change[object] = to[object]
			}
		}
		if err := n.Registry.Move(ctx, change); err != nil {
			return err
		}
	}
	return nil
}

// shed moves some of this station's objects to peers, once a reason to do so has lasted long enough.
func (k *balancer) shed(ctx context.Context) error {
	s := k.service.Load()
	if s == nil {
		return nil
	}
	all := k.stationLoads(k.homes)
	for i := range all {
		now := &all[i]
		now.load = smooth(k.loads[now.id], now.load)
		k.loads[now.id] = now.load
	}
	why, to := k.reason(all)
	if why != k.why {
		k.why, k.since, k.before = why, time.Now(), s.Calls()
		return nil
	}
	if why == "" || why != isDrained && time.Since(k.since) < cmp.Or(k.opts.rebalanceDelay, rebalanceDelay) || !k.settled() {
		return nil
	}
	own := k.report(ctx)
	objects := choose(why, k.uses(s.Calls()), own.work(), k.me.Station, all)
	if why != isDrained && (why == isBusy || len(objects) == 0) {
		k.why = "" // restart the delay
	}
	if len(objects) == 0 {
		return nil
	}
	k.log.Info("this station gives objects to others", "reason", why, "objects", len(objects))
	k.shedObjects, k.shedAt = objects, time.Now()
	return k.move(ctx, objects, to)
}

// reason returns why this station should shed objects, or "" if it should not, and the candidate targets.
func (k *balancer) reason(all []stationLoad) (why reason, to []stationLoad) {
	me := slices.IndexFunc(all, func(s stationLoad) bool { return s.id == k.me.Station })
	if me < 0 || all[me].homes == 0 {
		return "", nil
	}
	others := slices.Delete(slices.Clone(all), me, me+1)
	if !slices.ContainsFunc(others, func(s stationLoad) bool { return s.accepts }) {
		return "", nil
	}
	if s, _ := k.Registry.Station(k.me.Station); s.Drained {
		return isDrained, others
	}
	if idle, much := overloaded(k.me.Station, all); much {
		return isBusy, []stationLoad{idle}
	}
	if excess(k.me.Station, all, k.why == hasMore) > 0 {
		for i := range others {
			others[i].load = 0 // spread evenly, or one of the targets would have too many next
		}
		return hasMore, others
	}
	return "", nil
}

// uses returns the number of calls of each of this station's objects since k.since.
func (k *balancer) uses(calls map[id.Object]uint64) []use {
	var uses []use
	for object, l := range k.Registry.Ownerships() {
		if l.Home == k.me.Station {
			uses = append(uses, use{object, calls[object] - k.before[object]})
		}
	}
	return uses
}

// settled reports whether the last batch of shed objects is open on the new homes, or has timed out. This keeps a
// station from shedding objects faster than its peers can open them.
func (k *balancer) settled() bool {
	return k.allOpen(k.shedObjects) || time.Since(k.shedAt) > moveTimeout
}
