package sources

import (
	"bytes"
	"context"
	"encoding/json"
	"strconv"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/sdk/id"
)

// catalog records which objects and modules were taken out of service. Everything else about a script is in its newest version.
//
// A record holds the number of the newest version at the time of the removal. Storing a later version therefore puts the object back into
// service atomically. In a cluster, the registry overrides the table for every version that it knows.
type catalog struct {
	table interface {
		reserved.Updater
		Record(key string) json.RawMessage
		Records() map[string]json.RawMessage
	}
	registry *registry.Registry // nil on a standalone station
}

// isRemoved reports whether a version of an object is out of service.
func (c catalog) isRemoved(object id.Object, version uint64) bool {
	if c.registry != nil {
		if s, _ := c.registry.Source(object); s.Version.Number >= version {
			return s.Removed || s.Deleted
		}
	}
	removed, _ := strconv.ParseUint(string(c.table.Record(string(object))), 10, 64) // 0 if there is no record
	return removed >= version
}

// setRemoved records in the table that the versions up to head are out of service. A head of 0 deletes the record.
func (c catalog) setRemoved(ctx context.Context, object id.Object, head uint64) error {
	var record json.RawMessage
	if head > 0 {
		record = strconv.AppendUint(nil, head, 10)
	}
	if _, shared := c.table.(registry.Table); shared && bytes.Equal(c.table.Record(string(object)), record) {
		return nil // saves a round trip for each source
	}
	return c.table.Update(ctx, func(records map[string]json.RawMessage) (map[string]json.RawMessage, error) {
		if bytes.Equal(records[string(object)], record) {
			return nil, nil
		}
		return map[string]json.RawMessage{string(object): record}, nil
	})
}

// load reads the table, unless it is known to be up to date.
func (c catalog) load(ctx context.Context) error {
	return c.table.Update(ctx, func(map[string]json.RawMessage) (map[string]json.RawMessage, error) { return nil, nil })
}
