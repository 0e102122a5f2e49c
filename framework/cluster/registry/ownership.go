package registry

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Home gives the station that runs an object; empty if the registry does not know the object.
func (r *Registry) Home(object id.Object) id.Station {
	l, _ := r.Ownership(object)
	return l.Home
}

// Ownership says who runs an object and how it came to its home. There is none for a deleted object.
func (r *Registry) Ownership(object id.Object) (lineage.Ownership, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	l := r.ownerships[object]
	return l, l.Home != ""
}

// Ownerships gives those of all objects.
func (r *Registry) Ownerships() map[id.Object]lineage.Ownership {
	r.mu.RLock()
	defer r.mu.RUnlock()
	all := maps.Clone(r.ownerships)
	maps.DeleteFunc(all, func(_ id.Object, l lineage.Ownership) bool { return l.Home == "" })
	return all
}

// OwnershipChanges waits until ownerships have changed, and returns each affected object once, including deleted ones.
func (r *Registry) OwnershipChanges(ctx context.Context) ([]id.Object, error) {
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-r.wakeMoved:
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.Collect(maps.Keys(r.moved))
	clear(r.moved)
	return all, nil
}

// HomeCounts says how many objects each station runs.
func (r *Registry) HomeCounts() map[id.Station]int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.homeCounts()
}

func (r *Registry) homeCounts() map[id.Station]int {
	n := make(map[id.Station]int, len(r.stations))
	for _, l := range r.ownerships {
		if l.Home != "" {
			n[l.Home]++
		}
	}
	return n
}

// leastLoaded is the station that runs the fewest objects of those that take any: this one, if others run
// as few or none takes any. The caller holds r.mu.
func (r *Registry) leastLoaded(busy map[id.Station]int) id.Station {
	best := r.station
	for _, s := range slices.Sorted(maps.Keys(r.stations)) {
		if r.acceptsObjects(s) && (busy[s] < busy[best] || !r.acceptsObjects(best)) {
			best = s
		}
	}
	return best
}

// Move gives objects to other stations, all in one change. Each of them has to begin a new epoch
// then, also one that gets its own object again. An object stays where it is if somebody else moves
// it at the same moment, or deletes it. Errors: errs.Unavailable without a leader.
func (r *Registry) Move(ctx context.Context, to map[id.Object]id.Station) error {
	from := make(map[id.Object]uint64, len(to))
	for object := range to {
		l, _ := r.Ownership(object)
		from[object] = l.Epoch
	}
	return r.updateOwnerships(ctx, slices.Collect(maps.Keys(to)), func(object id.Object, l lineage.Ownership) (lineage.Ownership, bool) {
		next := l.MoveTo(to[object])
		next.Since = time.Now().UnixMilli()
		return next, l.Epoch == from[object]
	})
}

// StartEpochs opens epochs of this station, all in one change. Errors: errs.Conflict if one of the objects has moved on meanwhile,
// while the others are begun; errs.Unavailable without a leader.
func (r *Registry) StartEpochs(ctx context.Context, starts map[id.Object]lineage.EpochStart) error {
	err := r.updateOwnerships(ctx, slices.Collect(maps.Keys(starts)), func(object id.Object, l lineage.Ownership) (lineage.Ownership, bool) {
		return l.StartEpoch(starts[object]), l.Home == r.station && l.Epoch == starts[object].Epoch && !l.IsOpen()
	})
	if err != nil {
		return err
	}
	for object := range starts {
		if l, _ := r.Ownership(object); l.Home != r.station || !l.IsOpen() {
			return errs.New(errs.Conflict, "object_moved", "The object %q has moved to another station meanwhile.", object)
		}
	}
	return nil
}

// updateOwnerships replaces the ownership of each object with the result of next, skipping the objects that next refuses.
func (r *Registry) updateOwnerships(ctx context.Context, objects []id.Object, next func(id.Object, lineage.Ownership) (lineage.Ownership, bool)) error {
	return r.propose(ctx, func(c cluster.Change) error {
		for _, object := range objects {
			old := r.ownerships[object]
			if l, ok := next(object, old); ok && old.Home != "" {
				r.set(c, homeKey+string(object), l)
			}
		}
		return nil
	})
}

// PendingTakeovers says how many objects each station has got from others and does not run yet.
func (r *Registry) PendingTakeovers() map[id.Station]int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	n := map[id.Station]int{}
	for _, l := range r.ownerships {
		if l.Home != "" && !l.IsOpen() {
			n[l.Home]++
		}
	}
	return n
}
