package cluster

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/dbbasic/station/sdk/id"
)

// Here are the rules by which objects change their homes, as pure functions. homes.go follows them.

const (
	// deadAfter is how long a station must have been silent before others take over its objects.
	deadAfter = 10 * time.Second
	// rebalanceDelay is how long a station must have had too much before it gives objects away.
	rebalanceDelay = 30 * time.Second
	// overloadMargin is by how many points of load a station must exceed the least loaded one.
	overloadMargin = 20
	// maxReliefObjects is how many objects a busy station gives away at once.
	maxReliefObjects = 3
	// maxMoveBatch is how many objects move in one change of the registry.
	maxMoveBatch = 500
	// maxBusyMoveBatch is how many objects that are being called a drained station gives away at once.
	maxBusyMoveBatch = 50
	// minImbalance is how many objects more or less than its share a station has at least before they are evened out.
	minImbalance = 3
)

// stationLoad is how a station stands when somebody decides which objects it runs.
type stationLoad struct {
	id      id.Station
	accepts bool // it may get objects
	homes   int  // that it has
	load    float64
}

// work is what the calls of a station's objects make of its load.
func (r *Report) work() float64 { return 0.6 * r.ProcessCPU }

// load returns how busy a station is, in percent, from the CPU usage of its own processes and the memory usage of its machine.
func (r *Report) load() float64 { return r.work() + 0.4*r.Memory }

// smooth gives a load that follows a measured one within some seconds, so that a moment alone decides nothing.
func smooth(load, measured float64) float64 { return load + (measured-load)/10 }

// spread gives each object a home among the stations that take objects. One that is fully loaded
// gets half as many as one that has nothing to do. If nobody takes objects it gives none.
func spread(objects []id.Object, all []stationLoad) map[id.Object]id.Station {
	takers := slices.DeleteFunc(slices.Clone(all), func(s stationLoad) bool { return !s.accepts })
	to := make(map[id.Object]id.Station, len(objects))
	for _, object := range objects {
		if len(takers) == 0 {
			break
		}
		best := &takers[0]
		for i := range takers {
			if takers[i].weight() < best.weight() {
				best = &takers[i]
			}
		}
		best.homes++
		to[object] = best.id
	}
	return to
}

func (s *stationLoad) weight() float64 { return float64(s.homes+1) * (100 + s.load) }

// use says how often an object was called lately.
type use struct {
	object id.Object
	calls  uint64
}

// idleFirst orders objects for a station that gives them away.
func idleFirst(a, b use) int {
	return cmp.Or(cmp.Compare(a.calls, b.calls), cmp.Compare(a.object, b.object))
}

// excess says how many objects a station has above its share, where stations are uneven enough to
// move some. Once it has begun to give them it goes on until they are even.
func excess(me id.Station, all []stationLoad, begun bool) int {
	mine, least, total, takers := 0, math.MaxInt, 0, 0
	for _, s := range all {
		if s.accepts && s.id == me {
			mine = s.homes
		}
		if s.accepts {
			takers++
			total += s.homes
			least = min(least, s.homes)
		}
	}
	if takers == 0 {
		return 0
	}
	share := (total + takers - 1) / takers
	if !begun && max(mine-share, share-least) < max(minImbalance, share/2) {
		return 0
	}
	return max(0, mine-share)
}

// overloaded gives the least loaded station if another one should give it objects. Only the most
// loaded one does, so that no two of them give theirs to the same station at once.
func overloaded(me id.Station, all []stationLoad) (to stationLoad, much bool) {
	var most stationLoad
	to.load = math.Inf(1)
	for _, s := range all {
		if s.accepts && s.load < to.load {
			to = s
		}
		if most.id == "" || s.load > most.load {
			most = s
		}
	}
	return to, most.id == me && most.load >= to.load+overloadMargin
}

// relief chooses which objects a station gives to one that is less loaded by some points: a few
// whose calls make up half of these points at most, so that they do not come back. The busiest one
// stays: it would take the load along, and its callers would notice the move most.
func relief(uses []use, work, points float64) []id.Object {
	total := uint64(0)
	for _, u := range uses {
		total += u.calls
	}
	busy := slices.DeleteFunc(slices.Clone(uses), func(u use) bool { return u.calls == 0 })
	slices.SortFunc(busy, func(a, b use) int { return idleFirst(b, a) })
	var gives []id.Object
	for i, left := 1, points/2; i < len(busy) && len(gives) < maxReliefObjects; i++ {
		if share := work * float64(busy[i].calls) / float64(total); share <= left {
			left -= share
			gives = append(gives, busy[i].object)
		}
	}
	return gives
}

// choose gives the objects that a station gives away next, whose calls make some work.
func choose(why reason, uses []use, work float64, me id.Station, all []stationLoad) []id.Object {
	if why == isBusy {
		mine := all[slices.IndexFunc(all, func(s stationLoad) bool { return s.id == me })]
		to, _ := overloaded(me, all)
		return relief(uses, work, mine.load-to.load)
	}
	slices.SortFunc(uses, idleFirst)
	resting := slices.IndexFunc(uses, func(u use) bool { return u.calls > 0 })
	if resting < 0 {
		resting = len(uses)
	}
	most := min(resting, maxMoveBatch)
	switch {
	case why == hasMore:
		most = min(most, excess(me, all, true))
	case resting == 0:
		most = min(len(uses), maxBusyMoveBatch)
	}
	var gives []id.Object
	for _, u := range uses[:most] {
		gives = append(gives, u.object)
	}
	return gives
}
