package migrate

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// State is the stage that a migration has reached.
type State string

// The states of a migration.
const (
	Pending   State = "pending"   // waits for an earlier migration, or is about to start
	Running   State = "running"   // calls are waiting for it
	Failed    State = "failed"    // the last batch failed, and calls are rejected
	Done      State = "done"      // has finished, whether or not the script still lists it
	Suspended State = "suspended" // has converted part of the data, but the script no longer lists it
)

// Status describes one migration of an object.
type Status struct {
	migration.Marker
	State State
	Err   error // why the migration failed, or nil
}

// Status returns the status of each migration in names, which is the list that the object's script declares. The result then lists, in name
// order, the migrations that have a marker but are no longer declared. Status reads from storage, so it does not wait for a batch. Only the
// object's home reports Running and Failed.
func (r *Runner) Status(ctx context.Context, object id.Object, names []string) ([]Status, error) {
	r.mu.RLock()
	var now worker
	if w := r.workers[object]; w != nil {
		now = *w
	}
	r.mu.RUnlock()
	markers, err := r.stored(ctx, object)
	if err != nil {
		return nil, err
	}
	all := slices.Clone(names)
	for _, key := range slices.Sorted(maps.Keys(markers)) {
		if name, _ := migration.NameOf(key); !slices.Contains(names, name) {
			all = append(all, name)
		}
	}
	list := make([]Status, len(all))
	for i, name := range all {
		s := &list[i]
		s.Marker, err = migration.Lookup(name, markers.get)
		switch {
		case err != nil:
			s.State, s.Err = Failed, err
		case s.Done:
			s.State = Done
		case i >= len(names):
			s.State = Suspended
		case now.failure != nil && now.failure.name == name:
			s.State, s.Err = Failed, now.failure.err
		case now.current == name:
			s.State = Running
		default:
			s.State = Pending
		}
	}
	return list, nil
}

// storedMarkers maps the keys of an object's markers to their values.
type storedMarkers map[string][]byte

func (m storedMarkers) get(key string) ([]byte, bool) {
	value, found := m[key]
	return value, found
}

// stored reads an object's markers from storage.
func (r *Runner) stored(ctx context.Context, object id.Object) (storedMarkers, error) {
	markers := storedMarkers{}
	q := storage.StateQuery{Object: object, Prefix: keyspace.Migration, Limit: storage.MaxPage}
	for {
		page, err := r.store.State(ctx, q)
		if err != nil {
			return nil, err
		}
		for _, row := range page.Items {
			markers[row.Key] = row.Value
		}
		if page.Next == "" {
			return markers, nil
		}
		q.After = page.Next
	}
}

// Blockage describes an object whose calls are rejected because of a migration.
type Blockage struct {
	Object    id.Object
	Migration string
	Since     time.Time
	Err       error // why the migration failed; nil if it is running
}

// Blockages returns the objects on this station whose migrations are running or have failed. It does no I/O.
func (r *Runner) Blockages() (all []Blockage) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for object, w := range r.workers {
		if f := w.failure; f != nil {
			all = append(all, Blockage{Object: object, Migration: f.name, Since: f.since, Err: f.err})
		} else if w.current != "" {
			all = append(all, Blockage{Object: object, Migration: w.current, Since: w.since})
		}
	}
	return all
}
