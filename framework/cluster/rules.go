package cluster

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/cluster/replica"
	"github.com/dbbasic/station/sdk/id"
)

// This file implements the object placement rules as pure functions. homes.go applies them.

const (
	// defaultTakeoverDelay is the default value of Settings.TakeoverDelay.
	defaultTakeoverDelay = 10 * time.Second
	// rebalanceDelay is how long an imbalance must last before a station sheds objects.
	rebalanceDelay = 30 * time.Second
	// overloadMargin is the load difference, in percentage points, at which a station counts as overloaded compared
	// with the least loaded station.
	overloadMargin = 20
	// maxReliefObjects is the maximum number of objects that an overloaded station sheds at once.
	maxReliefObjects = 3
	// maxMoveBatch is the maximum number of objects that move in one registry change.
	maxMoveBatch = 500
	// maxBusyMoveBatch is the maximum number of busy objects that a drained station sheds at once.
	maxBusyMoveBatch = 50
	// minImbalance is the smallest deviation from a station's fair share of objects that triggers rebalancing.
	minImbalance = 3
)

// fitness grades a station as the next home of an object. Each grade implies the ones before it.
type fitness int

const (
	down     fitness = iota
	responds         // the station serves its peers
	complete         // its replica is complete
	writable         // it can write to that replica
	willing          // it is not drained, and its clock is right
	caughtUp         // it has finished syncing since it started
	intact           // its replica has lost no data
)

// stationLoad is the state of a station as input to a placement decision.
type stationLoad struct {
	id       id.Station
	best     fitness // the station's fitness for an object whose replica has no fault of its own
	homes    int     // number of objects that the station runs
	load     float64
	replicas replica.Status
}

// accepts reports whether the station can receive new objects.
func (s *stationLoad) accepts() bool { return s.best >= caughtUp }

func (s *stationLoad) fitness(object id.Object) fitness {
	switch is := s.replicas.Of(object); {
	case is.Incomplete:
		return min(s.best, responds)
	case is.Unwritable:
		return min(s.best, complete)
	case is.Damaged:
		return min(s.best, caughtUp)
	}
	return s.best
}

// work returns the part of a station's load that is caused by calls to its objects.
func (r *Report) work() float64 { return 0.6 * r.ProcessCPU }

// load returns how busy a station is, in percent, based on its processes' CPU usage and its machine's memory usage.
func (r *Report) load() float64 { return r.work() + 0.4*r.Memory }

// smooth returns an exponential moving average of the load, so that a brief spike does not move objects.
func smooth(load, measured float64) float64 { return load + (measured-load)/10 }

// spread assigns each object to one of the stations that are fittest for it. A fully loaded station gets half as many objects as an
// idle station. The result omits the objects for which no station has the least fitness.
func spread(objects []id.Object, all []stationLoad, least fitness) map[id.Object]id.Station {
	targets := slices.Clone(all)
	to := make(map[id.Object]id.Station, len(objects))
	for _, object := range objects {
		if !slices.ContainsFunc(targets, func(s stationLoad) bool { return s.fitness(object) >= least }) {
			continue
		}
		best := &targets[0]
		for i := range targets {
			s := &targets[i]
			if cmp.Or(cmp.Compare(s.fitness(object), best.fitness(object)), cmp.Compare(best.weight(), s.weight())) > 0 {
				best = s
			}
		}
		best.homes++
		to[object] = best.id
	}
	return to
}

func (s *stationLoad) weight() float64 { return float64(s.homes+1) * (100 + s.load) }

// use is the number of recent calls to an object.
type use struct {
	object id.Object
	calls  uint64
}

// idleFirst orders objects by their number of calls, so that a station sheds the least used ones first.
func idleFirst(a, b use) int {
	return cmp.Or(cmp.Compare(a.calls, b.calls), cmp.Compare(a.object, b.object))
}

// excess returns how many objects a station has above its fair share, or 0 if the imbalance is too small to act on.
// Once rebalancing has begun, any imbalance counts.
func excess(me id.Station, all []stationLoad, begun bool) int {
	mine, least, total, targets := 0, math.MaxInt, 0, 0
	for _, s := range all {
		if s.accepts() && s.id == me {
			mine = s.homes
		}
		if s.accepts() {
			targets++
			total += s.homes
			least = min(least, s.homes)
		}
	}
	if targets == 0 {
		return 0
	}
	share := (total + targets - 1) / targets
	if !begun && max(mine-share, share-least) < max(minImbalance, share/2) {
		return 0
	}
	return max(0, mine-share)
}

// overloaded returns the least loaded station, and reports whether the station me should shed objects to it. Only the most loaded
// station sheds objects, so that two stations never pick the same target at once.
func overloaded(me id.Station, all []stationLoad) (to stationLoad, much bool) {
	var most stationLoad
	to.load = math.Inf(1)
	for _, s := range all {
		if s.accepts() && s.load < to.load {
			to = s
		}
		if most.id == "" || s.load > most.load {
			most = s
		}
	}
	return to, most.id == me && most.load >= to.load+overloadMargin
}

// relief chooses the objects to move to a station whose load is lower by the given number of percentage points. It picks a few
// objects whose calls account for at most half of the difference, so that the objects do not move back later. The busiest object is
// never chosen: moving it would only shift the overload to another station, and would disrupt the most callers.
func relief(uses []use, work, points float64) []id.Object {
	total := uint64(0)
	for _, u := range uses {
		total += u.calls
	}
	busy := slices.DeleteFunc(slices.Clone(uses), func(u use) bool { return u.calls == 0 })
	slices.SortFunc(busy, func(a, b use) int { return idleFirst(b, a) })
	var chosen []id.Object
	for i, left := 1, points/2; i < len(busy) && len(chosen) < maxReliefObjects; i++ {
		if share := work * float64(busy[i].calls) / float64(total); share <= left {
			left -= share
			chosen = append(chosen, busy[i].object)
		}
	}
	return chosen
}

// choose returns the objects that a station sheds next. work is the load caused by the calls counted in uses.
func choose(why reason, uses []use, work float64, me id.Station, all []stationLoad) []id.Object {
	if why == isBusy {
		mine := all[slices.IndexFunc(all, func(s stationLoad) bool { return s.id == me })]
		to, _ := overloaded(me, all)
		return relief(uses, work, mine.load-to.load)
	}
	slices.SortFunc(uses, idleFirst)
	idle := slices.IndexFunc(uses, func(u use) bool { return u.calls > 0 })
	if idle < 0 {
		idle = len(uses)
	}
	most := min(idle, maxMoveBatch)
	switch {
	case why == hasMore:
		most = min(most, excess(me, all, true))
	case idle == 0:
		most = min(len(uses), maxBusyMoveBatch)
	}
	var chosen []id.Object
	for _, u := range uses[:most] {
		chosen = append(chosen, u.object)
	}
	return chosen
}
