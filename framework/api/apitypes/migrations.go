package apitypes

import (
	"encoding/json"

	"github.com/dbbasic/station/sdk/id"
)

// MigrationList holds an object's migrations: first those in `object.migrations`, in order, and then those that were listed only in an
// earlier version.
type MigrationList struct {
	OK
	ObjectID   id.Object   `json:"object_id"`
	Version    uint64      `json:"version"` // the live version
	Migrations []Migration `json:"migrations"`
}

// Migration is the status of a migration.
type Migration struct {
	Name    string          `json:"name"`
	State   string          `json:"state"`           // pending, running, failed, done or suspended
	Batches int             `json:"batches"`         // committed batches
	Cursor  json.RawMessage `json:"cursor,omitzero"` // the argument of the next batch
	Error   string          `json:"error,omitzero"`  // why the migration failed, starting with the file and line
	Line    int             `json:"line,omitzero"`
}
