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
	l, _ := r.Line(object)
	return l.Home
}

// Line says who runs an object and how it came to its home. There is none for a deleted object.
func (r *Registry) Line(object id.Object) (lineage.Line, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	l := r.lines[object]
	return l, l.Home != ""
}

// Lines gives those of all objects.
func (r *Registry) Lines() map[id.Object]lineage.Line {
	r.mu.RLock()
	defer r.mu.RUnlock()
	all := maps.Clone(r.lines)
	maps.DeleteFunc(all, func(_ id.Object, l lineage.Line) bool { return l.Home == "" })
	return all
}

// LinesChanged waits for lines that have changed, and names each of them once. Deleted objects are among them.
func (r *Registry) LinesChanged(ctx context.Context) ([]id.Object, error) {
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-r.wakeLine:
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.Collect(maps.Keys(r.moved))
	clear(r.moved)
	return all, nil
}

// Homes says how many objects each station runs.
func (r *Registry) Homes() map[id.Station]int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.busy()
}

func (r *Registry) busy() map[id.Station]int {
	n := make(map[id.Station]int, len(r.stations))
	for _, l := range r.lines {
		if l.Home != "" {
			n[l.Home]++
		}
	}
	return n
}

// idlest is the station that runs the fewest objects of those that take any: this one, if others run
// as few or none takes any. The caller holds r.mu.
func (r *Registry) idlest(busy map[id.Station]int) id.Station {
	best := r.station
	for _, s := range slices.Sorted(maps.Keys(r.stations)) {
		if r.takes(s) && (busy[s] < busy[best] || !r.takes(best)) {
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
		l, _ := r.Line(object)
		from[object] = l.Epoch
	}
	return r.changeLines(ctx, slices.Collect(maps.Keys(to)), func(object id.Object, l lineage.Line) (lineage.Line, bool) {
		next := l.MoveTo(to[object])
		next.Since = time.Now().UnixMilli()
		return next, l.Epoch == from[object]
	})
}

// Begin opens epochs of this station, all in one change. Errors: errs.Conflict if one of the objects has moved on meanwhile,
// while the others are begun; errs.Unavailable without a leader.
func (r *Registry) Begin(ctx context.Context, starts map[id.Object]lineage.Start) error {
	err := r.changeLines(ctx, slices.Collect(maps.Keys(starts)), func(object id.Object, l lineage.Line) (lineage.Line, bool) {
		return l.Begin(starts[object]), l.Home == r.station && l.Epoch == starts[object].Epoch && !l.Open()
	})
	if err != nil {
		return err
	}
	for object := range starts {
		if l, _ := r.Line(object); l.Home != r.station || !l.Open() {
			return errs.New(errs.Conflict, "object_moved", "The object %q has moved to another station meanwhile.", object)
		}
	}
	return nil
}

// changeLines puts what next gives for the lines of objects, without those that it refuses.
func (r *Registry) changeLines(ctx context.Context, objects []id.Object, next func(id.Object, lineage.Line) (lineage.Line, bool)) error {
	return r.propose(ctx, func(c cluster.Change) error {
		for _, object := range objects {
			old := r.lines[object]
			if l, ok := next(object, old); ok && old.Home != "" {
				r.set(c, homeKey+string(object), l)
			}
		}
		return nil
	})
}

// Unbegun says how many objects each station has got from others and does not run yet.
func (r *Registry) Unbegun() map[id.Station]int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	n := map[id.Station]int{}
	for _, l := range r.lines {
		if l.Home != "" && !l.Open() {
			n[l.Home]++
		}
	}
	return n
}
