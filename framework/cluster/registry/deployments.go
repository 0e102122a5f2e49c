package registry

import (
	"context"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Deployments is the table of deployment records in the registry. It does not interpret the records.
type Deployments struct{ Table }

// Deployments returns the table of deployment records.
func (r *Registry) Deployments() Deployments { return Deployments{Table{r, deployKey}} }

// Update is like Registry.Release, but does not change any sources.
func (d Deployments) Update(ctx context.Context, change changeFunc) error {
	return d.r.Release(ctx, nil, change)
}

// Release publishes sources and stores deployment records in one atomic change. Each source must already have its final version number.
// Release sets the incarnation of each source.
//
// If change is not nil, Release calls it with the current records and stores the records that it returns. A nil value deletes a record.
// Release calls change again if another station modified one of the returned records in the meantime.
//
// Errors: errs.Conflict if a source cannot replace the newest version (see Source.Follows); errs.Unavailable if there is no leader;
// errs.Unknown; or an error from change.
func (r *Registry) Release(ctx context.Context, all []Source, change changeFunc) error {
	return r.propose(ctx, func(c cluster.Change) error {
		if change != nil {
			if err := r.Deployments().stage(c, change); err != nil {
				return err
			}
		}
		counts := r.homeCounts()
		for i := range all {
			s := &all[i]
			head := r.sources[s.Object]
			if s.Removed && (head.Deleted || head.Version.Number == 0) { // only this station knows the source
				continue
			}
			if !s.Follows(head.Version.Number, head.Version.Hash) || !s.Removed && s.Version.Number == head.Version.Number {
				return errs.New(errs.Conflict, CodeStaleBase, "%q was changed on another station. Try again.", s.Object)
			}
			s.Incarnation, s.Earlier = max(head.Incarnation, 1), head.earlier()
			r.set(c, sourceKey+string(s.Object), s)
			if r.ownerships[s.Object].Home == "" { // a new incarnation
				r.place(c, s.Object, counts)
			}
		}
		return nil
	})
}

// Follows reports whether s can replace an object's newest version, which has the given number and hash. To do so, s must be that same
// version or a later one.
func (s *Source) Follows(number uint64, hash string) bool {
	return s.Version.Number > number || s.Version.Number == number && s.Version.Hash == hash
}

// place assigns an object to the least loaded station and updates counts. The caller holds r.mu.
func (r *Registry) place(c cluster.Change, object id.Object, counts map[id.Station]int) {
	home := r.leastLoaded(counts)
	counts[home]++
	c.Put[homeKey+string(object)] = mustMarshal(lineage.New(home, r.ownerships[object]))
}
