package cluster

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/cluster/replica"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// moveTimeout is how long to wait for the new home to open a moved object.
const moveTimeout = 10 * time.Second

// Move changes an object's home once the new home has nearly caught up, and returns when that is running the object.
// ctx need not have a deadline.
//
// Errors: errs.NotFound for an unknown object or station; errs.Conflict if the station is drained; errs.Unavailable if
// there is no leader, a restore is running, or the station does not respond, cannot write, lacks a complete replica or
// does not catch up; errs.Unknown if the new home does not open the object in time.
func (n *Node) Move(ctx context.Context, object id.Object, to id.Station) error {
	if done, err := n.checkMove(ctx, object, to); done || err != nil {
		return err
	}
	if _, err := n.awaitCaughtUp(ctx, n.Home(object), to, []id.Object{object}); isStall(err) {
		return errs.New(errs.Unavailable, replica.CodeLagging, "The object was not moved. %s", errs.From(err).Text())
	} else if err != nil {
		return err
	}
	if done, err := n.checkMove(ctx, object, to); done || err != nil { // the wait may have been long
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, n.takeoverDelay()+moveTimeout) // the new home waits for a silent old home
	defer cancel()
	if err := n.Registry.Move(ctx, map[id.Object]id.Station{object: to}); err != nil {
		return err
	}
	for {
		if l, _ := n.Registry.Ownership(object); l.Home != to || l.IsOpen() { // the object may have been moved again
			return nil
		}
		if !timeutil.Sleep(ctx, minHeartbeatGap) {
			return errs.New(errs.Unknown, "move_timeout",
				"The object %q is still moving to station %q.", object, to)
		}
	}
}

// checkMove returns an error unless a station can become an object's home. It reports whether it is the home already.
func (n *Node) checkMove(ctx context.Context, object id.Object, to id.Station) (done bool, _ error) {
	syncing, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	if err := n.Registry.Sync(syncing); err != nil { // the object may have just moved
		return false, err
	}
	if _, known := n.Registry.Ownership(object); !known {
		return false, errs.New(errs.NotFound, "", "There is no object %q.", object)
	}
	s, known := n.Registry.Station(to)
	switch {
	case !known:
		return false, registry.NoSuchStation(to)
	case n.Home(object) == to:
		return true, nil
	case s.Drained:
		return false, errs.New(errs.Conflict, "station_drained",
			"Station %q is drained and does not accept objects. Run \"station cluster drain %[1]s --undo\" first.", to)
	case !n.responds(to):
		return false, homeDown("Station %q is not responding. The object was not moved.", to)
	case n.restoring():
		return false, errRestoring()
	}
	return false, n.awaitUsable(ctx, object, to)
}

// awaitUsable waits at most moveTimeout until a station can run an object without copying it first.
func (n *Node) awaitUsable(ctx context.Context, object id.Object, station id.Station) error {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	for {
		is := n.reportOf(station).Replicas.Of(object)
		switch {
		case is.Unwritable:
			return errs.New(errs.Unavailable, "replica_unwritable",
				"Station %q cannot write to its replica of %q, so the object was not moved. Run \"station health\".", station, object)
		case !is.Incomplete:
			return nil
		case !timeutil.Sleep(ctx, minHeartbeatGap):
			return errs.New(errs.Unavailable, replica.CodeLagging,
				"Station %q is still copying %q, so the object was not moved. Try again when it has finished.", station, object)
		}
	}
}

// reportOf returns a station's latest Report, which is empty if there is none. It calls no Service, so the registry may hold its lock.
func (n *Node) reportOf(name id.Station) Report {
	if own := n.lastReport.Load(); own != nil && name == n.me.Station {
		return *own
	}
	if o := (*n.peers.Load())[name]; o != nil {
		return o.state().lastHeartbeat.Report
	}
	return Report{}
}

func (n *Node) restoring() bool {
	s := n.service.Load()
	return s != nil && s.Restoring()
}

func errRestoring() error {
	return errs.New(errs.Unavailable, model.Restoring,
		"Objects cannot move while any are being restored or saved. Try again when that has finished.")
}

// Drain makes a station hand over its objects and stop accepting new objects; undo reverses this. Drain returns immediately; Members
// shows how many objects are left. Errors: errs.NotFound; errs.Conflict if no other station accepts objects;
// errs.Unavailable if there is no leader.
func (n *Node) Drain(ctx context.Context, station id.Station, undo bool) error {
	others := func(s stationLoad) bool { return s.best >= willing && s.id != station }
	if _, known := n.Registry.Station(station); known && !undo && !slices.ContainsFunc(n.stationLoads(n.Registry.HomeCounts()), others) {
		return errs.New(errs.Conflict, "no_other_station", "Cannot drain %q: no other station can accept its objects right now.", station)
	}
	return n.Registry.SetDrained(ctx, station, !undo)
}

// stationLoads returns the last known load of every station, given the number of objects on each.
func (n *Node) stationLoads(homes map[id.Station]int) []stationLoad {
	var all []stationLoad
	for _, s := range n.Registry.Stations() {
		r := n.reportOf(s.ID)
		at := stationLoad{id: s.ID, best: n.fitnessOf(s.ID, &r), homes: homes[s.ID], load: r.load(), replicas: r.Replicas}
		if s.Drained {
			at.best = min(at.best, writable)
		}
		all = append(all, at)
	}
	return all
}

// acceptsObjects reports whether a station can receive new objects. It does not check whether the station is drained.
func (n *Node) acceptsObjects(name id.Station) bool {
	r := n.reportOf(name)
	return n.fitnessOf(name, &r) >= caughtUp
}

// fitnessOf returns the stationLoad.best of a station with the given report. It does not check whether the station is drained.
func (n *Node) fitnessOf(name id.Station, r *Report) fitness {
	skewed, syncing := n.ClockSkewed(), false
	if name != n.me.Station {
		o := (*n.peers.Load())[name]
		if o == nil || o.forwardLink.Load() == nil { // the peer may have died since its last heartbeat
			return down
		}
		now := o.state()
		if !now.active() || !now.lastHeartbeat.Serving {
			return down
		}
		skewed, syncing = now.lastHeartbeat.ClockSkewed, r.Syncing
	}
	switch {
	case r.Replicas.Default.Unwritable:
		return complete
	case skewed:
		return writable
	case syncing:
		return willing
	}
	return intact
}

// reachable returns the stations that respond to this station or to one of its active peers.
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
	checkedAt time.Time              // time of the last trackSilence call
	homes     map[id.Station]int     // current number of objects on each station
	loads     map[id.Station]float64 // load of each station; see smooth

	why      reason
	since    time.Time            // when the why field last changed
	before   map[id.Object]uint64 // each object's call count when the why field last changed
	shedding *shedding            // the latest batch of objects; nil if there is none
	stalls   map[id.Station]error // the targets that have not caught up, since the last forgetStalls
	stuckAt  time.Time            // since when no other target is left; zero otherwise
}

// reason is why a station sheds objects.
type reason string

const (
	isDrained reason = "drained"
	isFull    reason = "unable to write"
	hasMore   reason = "more objects than its peers"
	isBusy    reason = "busier than its peers"
)

// runBalancer runs the balancer until the node is closed.
func (n *Node) runBalancer() {
	k := &balancer{Node: n, checkedAt: time.Now(), loads: map[id.Station]float64{}, stalls: map[id.Station]error{}}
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
			n.log.Warn("cannot reassign the objects of an unreachable station; retrying", "error", err) // health reports that station
		}
		if err := k.handOn(ctx); err != nil && n.ctx.Err() == nil {
			n.log.Warn("cannot pass on the objects that are blocked or damaged; retrying", "error", err) // health reports them
		}
		k.shed(ctx)
		cancel()
	}
}

// trackSilence adds the elapsed time to each peer's silence duration. It adds at most peerTimeout per call, so that a station
// that was itself frozen or asleep does not consider all of its peers dead.
func (k *balancer) trackSilence(now time.Time) {
	for _, o := range *k.peers.Load() {
		o.mu.Lock()
		o.silent += min(now.Sub(k.checkedAt), peerTimeout)
		o.mu.Unlock()
	}
	k.checkedAt = now
}

// dead returns the stations whose objects must be taken over. A station is dead if it is lost and no active peer can reach it.
func (k *balancer) dead() []id.Station {
	reached := k.reachable()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(k.homes)), func(name id.Station) bool { return reached[name] || !k.Lost(name) })
}

// Lost reports whether a peer has been removed, or has not responded to this station for the takeover delay.
func (n *Node) Lost(name id.Station) bool {
	o := n.peer(name)
	return o == nil || o.state().silent >= n.takeoverDelay()
}

func (n *Node) takeoverDelay() time.Duration {
	return cmp.Or(n.opts.Settings.TakeoverDelay, defaultTakeoverDelay)
}

// takeOver reassigns the objects of dead stations, if this station is the leader.
func (k *balancer) takeOver(ctx context.Context) error {
	dead := k.dead()
	if len(dead) == 0 || !k.status(ctx).Leads {
		return nil
	}
	k.log.Warn("reassigning the objects of unreachable stations", "stations", dead)
	var objects []id.Object
	for object, l := range k.Registry.Ownerships() {
		if slices.Contains(dead, l.Home) {
			objects = append(objects, object)
		}
	}
	// An object moves even if no station has a complete replica. Its new home then waits for one, and reports that to health.
	return k.move(ctx, objects, k.stationLoads(k.homes), responds)
}

// handOn passes an object to a peer that can do better: one that can open it if this station cannot, or one whose replica is intact if this
// station's is damaged. As a replica, this station is then repaired.
func (k *balancer) handOn(ctx context.Context) error {
	own := k.report(ctx).Replicas
	if own.IsFlawless() || k.restoring() {
		return nil
	}
	var blocked, damaged []id.Object
	for object, l := range k.Registry.Ownerships() {
		switch is := own.Of(object); {
		case l.Home != k.me.Station:
		case !l.IsOpen() && (is.Incomplete || is.Unwritable):
			blocked = append(blocked, object)
		case l.IsOpen() && is.Damaged && !own.UnknownLoss: // otherwise an intact replica may lack the same commits
			damaged = append(damaged, object)
		}
	}
	all := k.stationLoads(k.homes)
	err := k.move(ctx, blocked, all, writable)
	for i := range all {
		if all[i].best >= writable { // even a drained station must lend its intact replica
			all[i].best = intact
		}
	}
	return errors.Join(err, k.move(ctx, damaged, all, intact))
}

// allOpen reports whether all of the objects are open on their homes.
func (n *Node) allOpen(objects []id.Object) bool {
	return !slices.ContainsFunc(objects, func(object id.Object) bool {
		l, known := n.Registry.Ownership(object)
		return known && !l.IsOpen()
	})
}

// move distributes objects across the stations in batches, with one registry change per batch. See spread for least.
func (n *Node) move(ctx context.Context, objects []id.Object, all []stationLoad, least fitness) error {
	slices.Sort(objects)
	to := spread(objects, all, least)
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

// shed starts to move some of this station's objects to peers, once a reason to do so has persisted long enough.
func (k *balancer) shed(ctx context.Context) {
	s := k.service.Load()
	if s == nil || s.Restoring() {
		return
	}
	all := k.stationLoads(k.homes)
	for i := range all {
		now := &all[i]
		now.load = smooth(k.loads[now.id], now.load)
		k.loads[now.id] = now.load
	}
	why, to := k.reason(all)
	if why != k.why {
		k.changeReason(why)
		k.why, k.since, k.before = why, time.Now(), s.Calls()
		return
	}
	delay, least := cmp.Or(k.opts.rebalanceDelay, rebalanceDelay), intact
	switch why {
	case isDrained:
		delay, least = 0, willing
	case isFull:
		delay, least = k.takeoverDelay(), willing
	}
	if why == "" || time.Since(k.since) < delay || !k.shedDone() {
		return
	}
	own := k.report(ctx)
	to = k.withoutStalled(to)
	movable := slices.DeleteFunc(k.uses(s.Calls()), func(u use) bool {
		return !slices.ContainsFunc(to, func(s stationLoad) bool { // an intact object waits until a damaged replica has been repaired
			return s.fitness(u.object) >= least && (!s.replicas.Of(u.object).Damaged || own.Replicas.Of(u.object).Damaged)
		})
	})
	objects := choose(why, movable, own.work(), k.me.Station, all)
	if why == isBusy || why == hasMore && len(objects) == 0 {
		k.why = "" // restart the delay
	}
	if len(objects) == 0 {
		k.noteStuck(why)
		return
	}
	k.log.Info("moving objects to peers", "reason", why, "objects", len(objects))
	slices.Sort(objects)
	k.startShedding(why, spread(objects, to, least), least)
}

// reason returns why this station should shed objects, along with the candidate target stations. The reason is "" if no
// objects need to move.
func (k *balancer) reason(all []stationLoad) (why reason, to []stationLoad) {
	me := slices.IndexFunc(all, func(s stationLoad) bool { return s.id == k.me.Station })
	if me < 0 || all[me].homes == 0 {
		return "", nil
	}
	others := slices.Delete(slices.Clone(all), me, me+1)
	if s, _ := k.Registry.Station(k.me.Station); s.Drained {
		return isDrained, others
	}
	if all[me].replicas.Default.Unwritable {
		return isFull, others
	}
	if !slices.ContainsFunc(others, func(s stationLoad) bool { return s.accepts() }) {
		return "", nil
	}
	if idle, much := overloaded(k.me.Station, all); much {
		return isBusy, []stationLoad{idle}
	}
	if excess(k.me.Station, all, k.why == hasMore) > 0 {
		for i := range others {
			others[i].load = 0 // spread evenly, or a target would end up with too many objects
		}
		return hasMore, others
	}
	return "", nil
}

// uses returns the number of calls to each of this station's objects since k.since.
func (k *balancer) uses(calls map[id.Object]uint64) []use {
	var uses []use
	for object, l := range k.Registry.Ownerships() {
		if l.Home == k.me.Station {
			uses = append(uses, use{object, calls[object] - k.before[object]})
		}
	}
	return uses
}
