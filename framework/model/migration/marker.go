// Package migration defines the markers that record which of an object's migrations have run, and the rules that depend on
// the markers. It does no I/O. Package migrate runs the migrations.
package migration

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/errs"
)

// Marker records a migration's progress. It is stored under a reserved state key and is updated in the same commit as each batch. A
// migration that has not committed anything yet has no marker.
type Marker struct {
	Name    string          `json:"-"`
	Done    bool            `json:"done,omitzero"`
	Cursor  json.RawMessage `json:"cursor,omitzero"` // the argument of the next batch, as canonical JSON; nil if Done
	Batches int             `json:"batches"`         // number of committed batches
}

// Key returns the state key of a migration's marker.
func Key(name string) string { return keyspace.Migration + name }

// NameOf returns the name of the migration whose marker is stored under key. ok is false for all other keys.
func NameOf(key string) (name string, ok bool) { return strings.CutPrefix(key, keyspace.Migration) }

// Value returns the value to store under the marker's key.
func (m Marker) Value() []byte {
	if m.Done {
		return fmt.Appendf(nil, `{"batches":%d,"done":true}`, m.Batches)
	}
	return fmt.Appendf(nil, `{"batches":%d,"cursor":%s}`, m.Batches, m.Cursor) // json.Marshal would escape the cursor differently
}

// Parse decodes the marker that is stored under key. It returns errs.Corrupt if the value is not a marker.
func Parse(key string, value []byte) (Marker, error) {
	name, _ := NameOf(key)
	m := Marker{Name: name}
	err := json.Unmarshal(value, &m)
	if err != nil || m.Done == (m.Cursor != nil) {
		return Marker{Name: name}, errs.New(errs.Corrupt, "",
			"The marker of the migration %q is damaged. Restore the object from a backup.", name)
	}
	return m, nil
}

// Lookup returns a migration's marker. If the migration has not committed anything yet, only the marker's name is set. get returns the
// value of a state key. Lookup returns the same errors as Parse.
func Lookup(name string, get func(key string) ([]byte, bool)) (Marker, error) {
	value, found := get(Key(name))
	if !found {
		return Marker{Name: name}, nil
	}
	return Parse(Key(name), value)
}

// requestPrefix is reserved for migrations. If a client sends a request ID with this prefix, the API replaces the ID.
const requestPrefix = "migration."

// RequestID returns the request ID of a migration's commits and log entries. All batches have the same ID.
func RequestID(name string) string { return requestPrefix + name }

// OfRequest returns the name of the migration that a request ID belongs to. ok is false for all other IDs.
func OfRequest(requestID string) (name string, ok bool) {
	return strings.CutPrefix(requestID, requestPrefix)
}
