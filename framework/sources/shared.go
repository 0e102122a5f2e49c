package sources

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/dbbasic/station/framework/sources/scriptdir"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// This file holds the catalog, which takes the place of the cluster's registry on shared storage. See "Shared storage" in DESIGN.md.

// placement is the catalog's record of an object or module: the path of its file and whether it has been removed. A standalone station gets
// this information from its scripts folder instead.
type placement struct {
	Path string `json:"path"`
	// Removed is the number of the version that was taken out of service, or 0. The removal applies only to that version, so storing a
	// newer version cancels the removal without a separate update to the catalog.
	Removed uint64 `json:"removed,omitzero"`
}

// firstStartKey is a catalog key that marks the first start as incomplete. It is deleted once the station has read the whole scripts
// folder. It is not a valid object ID, so it cannot collide with an object's record.
const firstStartKey = "(first start)"

// hasReplicaFolder reports whether this station's scripts folder is one of several copies, as in a cluster or on shared storage. Such a
// folder may be incomplete or outdated.
func (o *Manager) hasReplicaFolder() bool { return o.Registry != nil || o.Catalog != nil }

// isUntouched reports whether a file in a replica folder (see hasReplicaFolder) is unedited. On shared storage, every file counts as
// unedited during startup, even if the station has just restored an embedded file that two scripts share.
func (o *Manager) isUntouched(at location) bool {
	return o.hasReplicaFolder() && o.Folder.Untouched(at.path) || o.Catalog != nil && !o.watching
}

// openCatalog loads the catalog and decides whether to publish the scripts folder during this startup. It returns the given paths, omitting
// misplaced files (see isMisplaced).
func (o *Manager) openCatalog(ctx context.Context, paths []string) ([]string, error) {
	if err := Retry(ctx, func() error { return o.Catalog.Load(ctx) }); err != nil {
		return nil, fmt.Errorf("loading the list of scripts: %w", err)
	}
	for _, info := range o.heads {
		if info.Head > 0 {
			o.joined = o.Catalog.Record(firstStartKey) == nil
			return slices.DeleteFunc(paths, o.isMisplaced), nil
		}
	}
	records := map[string]json.RawMessage{firstStartKey: json.RawMessage("true")}
	for _, path := range paths { // saves one commit per script
		if object, _, err := scriptdir.Name(path); err == nil {
			records[string(object)] = placement{Path: path}.encode()
		}
	}
	return paths, o.storeRecords(ctx, records)
}

// isMisplaced reports whether a file maps to an object whose script is recorded at a different path.
func (o *Manager) isMisplaced(path string) bool {
	object, _, _ := scriptdir.Name(path) // an invalid path has no placement
	stored := o.placementOf(object).Path
	return o.heads[object].Hash != "" && stored != "" && stored != path
}

// endFirstStart marks the first start as complete, so that stations no longer publish their scripts folders at startup.
func (o *Manager) endFirstStart(ctx context.Context) error {
	if o.Catalog == nil || o.joined {
		return nil
	}
	if err := ctx.Err(); err != nil { // some files may not have been published
		return err
	}
	return o.storeRecords(ctx, map[string]json.RawMessage{firstStartKey: nil})
}

func (o *Manager) storeRecords(ctx context.Context, records map[string]json.RawMessage) error {
	return Retry(ctx, func() error {
		return o.Catalog.Update(ctx, func(map[string]json.RawMessage) (map[string]json.RawMessage, error) { return records, nil })
	})
}

// placementOf returns the catalog's record of an object, or the zero value if there is no record or no catalog.
func (o *Manager) placementOf(object id.Object) placement {
	if o.Catalog == nil {
		return placement{}
	}
	return decodePlacement(o.Catalog.Record(string(object)))
}

// recordPath records where an object's file is. Call it before storing the given version, or when that version returns to service.
func (o *Manager) recordPath(ctx context.Context, at location, version uint64) error {
	return o.updatePlacement(ctx, at, func(p *placement) {
		if p.Removed >= version {
			p.Removed = 0
		}
	})
}

// recordRemoval records that an object's newest version is out of service.
func (o *Manager) recordRemoval(ctx context.Context, at location, head uint64) error {
	return o.updatePlacement(ctx, at, func(p *placement) { p.Removed = head })
}

// updatePlacement stores an object's path together with any other change. It does nothing if there is no catalog.
func (o *Manager) updatePlacement(ctx context.Context, at location, change func(*placement)) error {
	if o.Catalog == nil {
		return nil
	}
	return o.Catalog.Update(ctx, func(records map[string]json.RawMessage) (map[string]json.RawMessage, error) {
		was := decodePlacement(records[string(at.object)])
		now := placement{Path: at.path, Removed: was.Removed}
		change(&now)
		if now == was {
			return nil, nil
		}
		return map[string]json.RawMessage{string(at.object): now.encode()}, nil
	})
}

func (p placement) encode() json.RawMessage {
	record, _ := json.Marshal(p) // a string and a number cannot fail
	return record
}

func decodePlacement(record json.RawMessage) (p placement) {
	_ = json.Unmarshal(record, &p) // fails only if there is no record; storage verifies checksums
	return p
}

// setForeign records whether an object's file is foreign. A file is foreign if a station on shared storage found it in its scripts folder
// and it differs from the newest version. The working version in storage then describes another station's copy of the file and does not
// apply to this one.
func (o *Manager) setForeign(object id.Object, foreign bool) {
	if o.Catalog == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if foreign {
		o.foreign[object] = true
	} else {
		delete(o.foreign, object)
	}
}

// withoutForeignWorking returns info with Working cleared if the object's file is foreign. See setForeign.
func (o *Manager) withoutForeignWorking(info storage.ObjectInfo) storage.ObjectInfo {
	o.mu.RLock()
	defer o.mu.RUnlock()
	if o.foreign[info.Object] {
		info.Working = 0
	}
	return info
}
