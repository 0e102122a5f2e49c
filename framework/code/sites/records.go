package sites

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/id"
)

// Records stores the host names that each object served when its script last loaded, by object ID. The stations of a cluster share them.
type Records interface {
	reserved.Updater
	Record(key string) json.RawMessage
	Records() map[string]json.RawMessage
}

const (
	recordPause = 100 * time.Millisecond // between two updates of the records, so that a deployment needs few
	recordTime  = 2 * time.Second        // limits the last update, when the station stops
)

// recorded returns the host names in an object's record, or nil.
func (h *Hosts) recorded(object id.Object) (names []string) {
	_ = json.Unmarshal(h.records.Record(string(object)), &names) // fails if there is no record, and health reports the script either way
	return names
}

// Record keeps the records up to date until ctx is done. It is separate from Run, so that lookups do not wait for storage or for a leader.
// behind reports whether this station has yet to apply a change to an object's source.
func (h *Hosts) Record(ctx context.Context, behind func(id.Object) bool) {
	for ctx.Err() == nil {
		pause := recordPause
		if err := h.updateRecords(ctx, behind); err != nil && ctx.Err() == nil { // health reports failing storage, or a missing leader
			h.log.Warn("cannot record the host names of the sites; retrying", "error", err)
			pause = h.RetryDelay
			timeutil.Wake(h.changed)
		}
		timeutil.Sleep(ctx, pause)
		select {
		case <-ctx.Done():
		case <-h.changed:
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordTime)
	defer cancel()
	if err := h.updateRecords(ctx, behind); err != nil {
		h.log.Warn("cannot record the host names of the sites before stopping", "error", err)
	}
}

// updateRecords writes the records that differ from the names in service, if there are any.
func (h *Hosts) updateRecords(ctx context.Context, behind func(id.Object) bool) error {
	write := func(changes map[string]json.RawMessage) error {
		return h.records.Update(ctx, func(map[string]json.RawMessage) (map[string]json.RawMessage, error) { return changes, nil })
	}
	if len(h.changedRecords(behind)) == 0 {
		return nil
	}
	if err := write(nil); err != nil { // refreshes the table and, in a cluster, the registry on which behind depends
		return err
	}
	return write(h.changedRecords(behind))
}

// changedRecords returns the records to write, with nil for those to delete. It omits the objects whose names this station does not know.
func (h *Hosts) changedRecords(behind func(id.Object) bool) map[string]json.RawMessage {
	records := h.records.Records()
	h.mu.RLock()
	objects := slices.Collect(maps.Keys(h.all))
	h.mu.RUnlock()
	for key := range records {
		objects = append(objects, id.Object(key))
	}
	changes := map[string]json.RawMessage{}
	for _, object := range objects {
		if behind(object) {
			continue
		}
		record, known := h.recordOf(object)
		if known && !bytes.Equal(record, records[string(object)]) {
			changes[string(object)] = record
		}
	}
	return changes
}

// recordOf returns the record that an object should have, or nil. known is false if its script has not loaded.
func (h *Hosts) recordOf(object id.Object) (record json.RawMessage, known bool) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	if names := h.served(object); len(names) > 0 {
		record, _ = json.Marshal(names) // strings always marshal
	}
	return record, h.all[object] == nil || h.all[object].loaded
}
