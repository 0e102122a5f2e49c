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

// Home returns the station that runs an object, or "" if the registry does not know the object.
func (r *Registry) Home(object id.Object) id.Station {
	l, _ := r.Ownership(object)
	return l.Home
}

// Ownership returns an object's home and epochs. It returns false for an unknown or deleted object. An instance has the ownership of
// its script.
func (r *Registry) Ownership(object id.Object) (lineage.Ownership, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	l := r.ownerships[object.Script()]
	return l, l.Home != ""
}

// Ownerships returns the ownership of every existing object.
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

// HomeCounts returns the number of objects that each station runs.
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

// leastLoaded returns the station with the fewest objects among the stations that accept objects. It returns the local station if
// there is a tie or if no station accepts objects. The caller holds r.mu.
func (r *Registry) leastLoaded(busy map[id.Station]int) id.Station {
	best := r.station
	for _, s := range slices.Sorted(maps.Keys(r.stations)) {
		if r.acceptsObjects(s) && (busy[s] < busy[best] || !r.acceptsObjects(best)) {
			best = s
		}
	}
	return best
}

// Move assigns objects to new homes in a single registry change. Each home must then start a new epoch, even if it was already the
// object's home. Objects that are concurrently moved or deleted are skipped. Errors: errs.Unavailable without a leader.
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

// StartEpochs records in a single registry change that this station has started the given epochs. Errors: errs.Conflict if one of the
// objects has moved in the meantime, in which case the other epochs are still started; errs.Unavailable without a
// leader.
func (r *Registry) StartEpochs(ctx context.Context, starts map[id.Object]lineage.EpochStart) error {
	err := r.updateOwnerships(ctx, slices.Collect(maps.Keys(starts)),
		func(object id.Object, l lineage.Ownership) (lineage.Ownership, bool) {
			return l.StartEpoch(starts[object]), l.Home == r.station && l.Epoch == starts[object].Epoch && !l.IsOpen()
		})
	if err != nil {
		return err
	}
	for object := range starts {
		if l, _ := r.Ownership(object); l.Home != r.station || !l.IsOpen() {
			return errs.New(errs.Conflict, "object_moved", "The object %q moved to another station during this operation.", object)
		}
	}
	return nil
}

// updateOwnerships replaces the ownership of each object with the result of next, skipping the objects that next rejects.
func (r *Registry) updateOwnerships(
	ctx context.Context, objects []id.Object, next func(id.Object, lineage.Ownership) (lineage.Ownership, bool),
) error {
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

// PendingTakeovers returns, for each station, the number of objects that are assigned to it but not yet running.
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
