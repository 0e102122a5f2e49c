package registry

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/dbbasic/station/sdk/cluster"
)

// Table is a set of named records that share a key prefix in the registry. It does not interpret the records.
type Table struct {
	r      *Registry
	prefix string
}

// changeFunc receives a table's current records and returns the records to store. A nil value deletes a record.
type changeFunc = func(records map[string]json.RawMessage) (map[string]json.RawMessage, error)

// Backups returns the table that holds the state of scheduled backups.
func (r *Registry) Backups() Table { return Table{r, backupKey} }

// Catalog returns the table of the removed scripts that have no Source yet. Only stations on shared storage use it.
func (r *Registry) Catalog() Table { return Table{r, catalogKey} }

// Hosts returns the table of the host names that each site served when its script last loaded.
func (r *Registry) Hosts() Table { return Table{r, hostsKey} }

// Record returns one cached record, or nil if there is none.
func (t Table) Record(name string) json.RawMessage {
	t.r.mu.RLock()
	defer t.r.mu.RUnlock()
	if value := t.r.items[t.prefix+name].Value; !isDeleted(value) {
		return value
	}
	return nil
}

// Records returns the cached records by name.
func (t Table) Records() map[string]json.RawMessage {
	t.r.mu.RLock()
	defer t.r.mu.RUnlock()
	return t.records()
}

// Update calls change with the current records and stores the records that change returns. A nil value deletes a record. Update calls
// change again if another station modified one of the returned records in the meantime. Errors: errs.Unavailable if there is no leader, or
// an error from change.
func (t Table) Update(ctx context.Context, change changeFunc) error {
	if err := t.r.Sync(ctx); err != nil { // change must not base an error on an outdated cache
		return err
	}
	return t.r.propose(ctx, func(c cluster.Change) error { return t.stage(c, change) })
}

// records is like Records, but the caller holds the registry's lock.
func (t Table) records() map[string]json.RawMessage {
	records := map[string]json.RawMessage{}
	for key, item := range t.r.items {
		if name, is := strings.CutPrefix(key, t.prefix); is && !isDeleted(item.Value) {
			records[name] = item.Value
		}
	}
	return records
}

// stage calls change and adds the resulting records to c. The caller holds the registry's lock.
func (t Table) stage(c cluster.Change, change changeFunc) error {
	changed, err := change(t.records())
	for name, record := range changed {
		t.r.set(c, t.prefix+name, record)
	}
	return err
}
