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

// moveTimeout is how long a moved object may take until its new home runs it.
const moveTimeout = 10 * time.Second

// Move has another station run an object. It returns when that does. Errors: errs.NotFound for an object or station
// that is not there; errs.Conflict for a station that is drained; errs.Unavailable without a leader, or if the station
// does not answer; errs.Unknown if it takes longer than usual to begin.
func (n *Node) Move(ctx context.Context, object id.Object, to id.Station) error {
	if err := n.Registry.Sync(ctx); err != nil { // it may have moved a moment ago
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
		return errs.New(errs.Conflict, "station_drained", "The station %q is drained and gets no objects; \"station drain %[1]s --undo\" changes that.", to)
	case to != n.me.Station && !slices.Contains(n.Active(), to):
		return homeDown("The station %q does not answer; the object stays where it is.", to)
	}
	if err := n.Registry.Move(ctx, map[id.Object]id.Station{object: to}); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	for {
		if l, _ := n.Registry.Ownership(object); l.Home != to || l.IsOpen() { // somebody may have moved it on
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

// Drain has a station give its objects to the others, and get no new ones, until that is undone.
// It returns at once; Members shows how many are left. Errors: errs.NotFound; errs.Conflict if there
// is no other station to take them; errs.Unavailable without a leader.
func (n *Node) Drain(ctx context.Context, station id.Station, undo bool) error {
	others := func(s stationLoad) bool { return s.accepts && s.id != station }
	if _, known := n.Registry.Station(station); known && !undo && !slices.ContainsFunc(n.stationLoads(n.Registry.HomeCounts()), others) {
		return errs.New(errs.Conflict, "no_other_station", "There is no other station that takes the objects of %q now.", station)
	}
	return n.Registry.SetDrained(ctx, station, !undo)
}

// stationLoads says how all stations stand that have so many objects, as this one knows.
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

// acceptsObjects reports whether a station may get objects, unless it is drained.
func (n *Node) acceptsObjects(name id.Station) bool {
	if name == n.me.Station {
		return !n.clockSkewed()
	}
	o := (*n.peers.Load())[name]
	if o == nil || o.forwardLink.Load() == nil { // it may have died since its last heartbeat
		return false
	}
	now := o.state()
	return now.active() && now.lastHeartbeat.Serving && !now.lastHeartbeat.ClockSkewed && !now.lastHeartbeat.Report.Syncing
}

// reachable gives the stations that answer this one, or one that does.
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

// balancer does what a station has to do about homes: the leader gives those of dead stations to
// others, and each station gives some of its own away where that is due.
type balancer struct {
	*Node
	checkedAt time.Time              // see listen
	homes     map[id.Station]int     // how many objects each station has now
	loads     map[id.Station]float64 // of the stations, see calm

	why         reason
	since       time.Time            // when why began to hold
	before      map[id.Object]uint64 // how often objects had been called by then
	shedObjects []id.Object          // last, see settled
	shedAt      time.Time
}

// reason is why a station gives objects away.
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

// trackSilence counts for how long the others have not answered. A station that was stopped itself, or slept, has heard nobody
// meanwhile, and must not take all others for dead: so it counts no more than silence at once.
func (k *balancer) trackSilence(now time.Time) {
	for _, o := range *k.peers.Load() {
		o.mu.Lock()
		o.silent += min(now.Sub(k.checkedAt), peerTimeout)
		o.mu.Unlock()
	}
	k.checkedAt = now
}

// dead gives the stations whose objects others must take over: they were removed or are silent, and nobody who answers
// reaches them.
func (k *balancer) dead() []id.Station {
	reached := k.reachable()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(k.homes)), func(name id.Station) bool {
		if reached[name] {
			return true
		}
		o := k.peer(name)
		return o != nil && o.state().silent < deadAfter
	})
}

// takeOver gives the objects of dead stations other homes, if this station leads.
func (k *balancer) takeOver(ctx context.Context) error {
	dead := k.dead()
	if len(dead) == 0 || !k.status(ctx).Leads {
		return nil
	}
	k.log.Warn("stations do not answer: others take over their objects", "stations", dead)
	_, err := k.reassign(ctx, dead...)
	return err
}

// reassign gives the objects of some stations to the others, and says which these were.
func (n *Node) reassign(ctx context.Context, stations ...id.Station) ([]id.Object, error) {
	var objects []id.Object
	for object, l := range n.Registry.Ownerships() {
		if slices.Contains(stations, l.Home) {
			objects = append(objects, object)
		}
	}
	all := slices.DeleteFunc(n.stationLoads(n.Registry.HomeCounts()), func(s stationLoad) bool { return !s.accepts || slices.Contains(stations, s.id) })
	if len(all) == 0 {
		all = []stationLoad{{id: n.me.Station, accepts: true}} // better than nobody
	}
	return objects, n.move(ctx, objects, all)
}

// evacuate takes all objects from a station that answers. It waits until they run elsewhere, but not
// for long: the station may be one that does not do what it is asked.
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

// allOpen reports whether the homes of all these objects run them.
func (n *Node) allOpen(objects []id.Object) bool {
	return !slices.ContainsFunc(objects, func(object id.Object) bool {
		l, known := n.Registry.Ownership(object)
		return known && !l.IsOpen()
	})
}

// move spreads objects, many in one change.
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

// shed gives some of this station's objects to others, where one of the reasons has held for long enough.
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
		k.why = "" // it must hold anew
	}
	if len(objects) == 0 {
		return nil
	}
	k.log.Info("this station gives objects to others", "reason", why, "objects", len(objects))
	k.shedObjects, k.shedAt = objects, time.Now()
	return k.move(ctx, objects, to)
}

// reason gives why this station should give objects away, if it should, and to whom.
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
			others[i].load = 0 // they get equally many, or some would have more next
		}
		return hasMore, others
	}
	return "", nil
}

// uses says how often each object of this station was called since the reason holds.
func (k *balancer) uses(calls map[id.Object]uint64) []use {
	var uses []use
	for object, l := range k.Registry.Ownerships() {
		if l.Home == k.me.Station {
			uses = append(uses, use{object, calls[object] - k.before[object]})
		}
	}
	return uses
}

// settled reports whether the objects that were given last run at their new homes. So a station
// gives no more at once than others can begin.
func (k *balancer) settled() bool {
	return k.allOpen(k.shedObjects) || time.Since(k.shedAt) > moveTimeout
}
