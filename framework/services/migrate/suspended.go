package migrate

import (
	"context"
	"maps"
	"slices"

	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/sdk/id"
)

// audit holds the result of searching an object's markers for suspended migrations. When the object gets a new version or its markers
// change, the Runner replaces the audit, so the stale result of a search that was already in progress is ignored. Runner.mu guards the
// suspended field.
type audit struct {
	suspended []string // nil until the markers have been read
}

// Suspensions returns the names of the suspended migrations for each object whose home is this station. It reads an object's markers once
// per version, and only after the object is in memory, so that a station does not have to read every object at startup.
//
// If a storage error occurs, Suspensions returns the error along with the migrations found so far.
func (r *Runner) Suspensions(ctx context.Context) (all map[id.Object][]string, err error) {
	r.mu.RLock()
	audits := maps.Clone(r.audits)
	r.mu.RUnlock()
	all = map[id.Object][]string{}
	for object, a := range audits {
		r.mu.RLock()
		names, migrating := a.suspended, r.workers[object] != nil
		r.mu.RUnlock()
		if migrating || !r.IsHome(object) { // without a worker, no unfinished migration is listed
			continue
		}
		if names == nil && err == nil {
			names, err = r.runAudit(ctx, object, a)
		}
		if names != nil {
			all[object] = names
		}
	}
	return all, err
}

// runAudit records and returns the names of an object's unfinished migrations. It does nothing if the object is cold.
func (r *Runner) runAudit(ctx context.Context, object id.Object, a *audit) (names []string, err error) {
	status, err := r.Kernel.Status(object)
	if err != nil || !status.Warm {
		return nil, nil // an object that is out of service serves no data
	}
	markers, err := r.stored(ctx, object)
	if err != nil {
		return nil, err
	}
	for _, key := range slices.Sorted(maps.Keys(markers)) {
		if m, _ := migration.Parse(key, markers[key]); !m.Done { // a damaged marker is not done
			names = append(names, m.Name)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.audits[object] != a || r.workers[object] != nil {
		return nil, nil
	}
	a.suspended = names
	if names == nil {
		delete(r.audits, object)
	}
	return names, nil
}
