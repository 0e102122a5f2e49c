// Package reserved stores the station's own records, such as its tokens, through the storage plugin.
//
// The records are stored as the state keys of a reserved object. The plugin treats a reserved object like any other, so the storage
// contract needs no special support for it. The rest of the station ignores reserved objects: they have no script, are not replicated, and
// cannot be addressed by scripts or through the API.
package reserved

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Prefix is the prefix of every reserved object's ID.
const Prefix = "station.internal."

// Is reports whether an object ID is reserved.
func Is(object id.Object) bool { return strings.HasPrefix(string(object), Prefix) }

// Check validates the ID of an ordinary object. It returns errs.Invalid if the ID is malformed or reserved.
func Check(object id.Object) error {
	if Is(object) {
		return errs.New(errs.Invalid, "bad_object_id", "Object IDs that start with %q are reserved for the station.", Prefix)
	}
	_, err := id.ParseObject(string(object))
	return err
}

// Store is the part of storage that a Table uses. See kernel.Store.
type Store interface {
	Begin(commits []storage.Commit, done func([]error))
	Load(ctx context.Context, object id.Object) (storage.Object, error)
}

// Table is a durable set of JSON records that is also cached in memory. It is safe for concurrent use. Create only one Table for each name.
type Table struct {
	store   Store
	clock   *hlc.Clock
	station id.Station
	object  id.Object

	revision atomic.Uint64

	writing sync.Mutex          // held while loading or committing; taken before mu
	tip     *storage.ObjectInfo // nil if the table must be loaded before the next commit

	mu      sync.RWMutex
	records map[string]json.RawMessage
}

// NewTable returns a Table that is stored in the reserved object whose ID is Prefix+name. The table is empty until Load succeeds.
func NewTable(store Store, clock *hlc.Clock, station id.Station, name string) *Table {
	return &Table{store: store, clock: clock, station: station, object: id.Object(Prefix + name)}
}

// Load reads the records from storage.
func (t *Table) Load(ctx context.Context) error {
	t.writing.Lock()
	defer t.writing.Unlock()
	return t.load(ctx)
}

func (t *Table) load(ctx context.Context) error {
	stored, err := t.store.Load(ctx, t.object)
	if err != nil {
		return err
	}
	records := map[string]json.RawMessage{}
	for _, s := range stored.State {
		if !s.Deleted {
			records[s.Key] = s.Value
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.tip, t.records = new(stored.ObjectInfo), records
	t.revision.Add(1)
	return nil
}

// Revision returns a number that changes whenever the records change.
func (t *Table) Revision() uint64 { return t.revision.Load() }

// Records returns all records by key. The caller must not modify the values.
func (t *Table) Records() map[string]json.RawMessage {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return maps.Clone(t.records)
}

// Record returns one record, or nil if there is none. The caller must not modify the result.
func (t *Table) Record(key string) json.RawMessage {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.records[key]
}

// Update calls change with the current records and stores the records that change returns, all in one commit. change must not modify its
// argument. A nil value deletes a record. The commit is durable when Update returns nil. An error from change is returned as is. If Update
// returns errs.Unknown, the commit may or may not have been stored, and the next Update determines which.
func (t *Table) Update(ctx context.Context, change func(records map[string]json.RawMessage) (map[string]json.RawMessage, error)) error {
	t.writing.Lock()
	defer t.writing.Unlock()
	if t.tip == nil {
		if err := t.load(ctx); err != nil {
			return err
		}
	}
	changed, err := change(t.records)
	if err != nil || len(changed) == 0 {
		return err
	}
	if err := t.commit(changed, nil); err != nil {
		t.tip = nil
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for key, value := range changed {
		if value == nil {
			delete(t.records, key)
		} else {
			t.records[key] = value
		}
	}
	t.revision.Add(1)
	return nil
}

// Object returns the ID of the object that holds the table, for reading and uploading its files.
func (t *Table) Object() id.Object { return t.object }

// SetFile stores an upload as one of the table's files, or deletes the file if u is nil.
func (t *Table) SetFile(ctx context.Context, name string, u *storage.Upload) error {
	t.writing.Lock()
	defer t.writing.Unlock()
	if t.tip == nil {
		if err := t.load(ctx); err != nil {
			return err
		}
	}
	f := storage.FileChange{File: storage.File{Name: name, Time: time.Now().UTC().Truncate(time.Microsecond), Deleted: u == nil}}
	if u != nil {
		f.Upload, f.Size, f.Hash = u.ID, u.Size, u.Hash
	}
	err := t.commit(nil, []storage.FileChange{f})
	if err != nil {
		t.tip = nil
	}
	return err
}

func (t *Table) commit(changed map[string]json.RawMessage, files []storage.FileChange) error {
	now, _ := t.clock.Next()
	stamp := hlc.Stamp{Time: now, Station: t.station}
	c := storage.Commit{
		Object:      t.object,
		Incarnation: max(t.tip.Incarnation, 1),
		Sequence:    t.tip.Sequence + 1,
		Position:    t.tip.Position,
		Stamp:       stamp,
		Forget:      stamp.Time, // only replication needs tombstones
	}
	for _, key := range slices.Sorted(maps.Keys(changed)) {
		c.State = append(c.State, storage.StateChange{Key: key, Value: changed[key], Deleted: changed[key] == nil, Stamp: stamp})
	}
	for _, f := range files {
		f.Stamp = stamp
		c.Files = append(c.Files, f)
	}
	done := make(chan error, 1)
	t.store.Begin([]storage.Commit{c}, func(results []error) { done <- results[0] })
	err := <-done
	if err == nil {
		t.tip.Sequence++
	}
	return err
}

// Updater is a table of records, such as a Table or its counterpart in the cluster's registry.
type Updater interface {
	Update(ctx context.Context, change func(records map[string]json.RawMessage) (map[string]json.RawMessage, error)) error
}

// Move moves all records to another table. If both tables have the same key, the destination keeps its own record. After an error, call
// Move again.
func Move(ctx context.Context, from, to Updater) error {
	return from.Update(ctx, func(moving map[string]json.RawMessage) (map[string]json.RawMessage, error) {
		if len(moving) == 0 {
			return nil, nil
		}
		err := to.Update(ctx, func(existing map[string]json.RawMessage) (map[string]json.RawMessage, error) {
			added := maps.Clone(moving)
			maps.DeleteFunc(added, func(name string, _ json.RawMessage) bool { return existing[name] != nil })
			return added, nil
		})
		deleted := map[string]json.RawMessage{}
		for name := range moving {
			deleted[name] = nil
		}
		return deleted, err
	})
}
