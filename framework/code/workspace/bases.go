package workspace

import (
	"context"
	"encoding/json"
	"maps"
	"sync"

	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/sdk/id"
)

// content identifies the code in a file or in a version. It is zero if there is none.
type content struct {
	Path string `json:"path"`
	Hash string `json:"hash"`
}

// base is what an object's file and its stored code contained when they last matched.
type base struct {
	content
	Version uint64  `json:"version"`
	Pushing content `json:"pushing,omitzero"` // an edit that was about to be stored; it is the true base if storage has it
}

// bases stores the base of each object. Changes are buffered, so that many files need only one commit. If a crash loses a change, the file
// still matches the stored code, and the next synchronization records the base again.
type bases struct {
	table *reserved.Table

	saving  sync.Mutex // acquired before mu
	mu      sync.Mutex
	unsaved map[id.Object]base
}

func (b *bases) get(object id.Object) base {
	b.mu.Lock()
	found, unsaved := b.unsaved[object]
	b.mu.Unlock()
	if !unsaved {
		_ = json.Unmarshal(b.table.Record(string(object)), &found) // fails only if there is no record; storage verifies checksums
	}
	return found
}

func (b *bases) set(object id.Object, to base) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.unsaved[object] = to
}

// save stores the buffered changes.
func (b *bases) save(ctx context.Context) error {
	b.saving.Lock()
	defer b.saving.Unlock()
	b.mu.Lock()
	batch := maps.Clone(b.unsaved)
	b.mu.Unlock()
	if len(batch) == 0 {
		return nil
	}
	records := map[string]json.RawMessage{}
	for object, one := range batch {
		records[string(object)] = nil
		if one.Hash != "" {
			records[string(object)], _ = json.Marshal(one) // strings and a number cannot fail
		}
	}
	if err := b.put(ctx, records); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for object, one := range batch {
		if b.unsaved[object] == one {
			delete(b.unsaved, object)
		}
	}
	return nil
}

func (b *bases) put(ctx context.Context, records map[string]json.RawMessage) error {
	return b.table.Update(ctx, func(map[string]json.RawMessage) (map[string]json.RawMessage, error) { return records, nil })
}
