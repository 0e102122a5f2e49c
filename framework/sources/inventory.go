package sources

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Listed is an object or module in an inventory.
type Listed struct {
	Object id.Object
	Module bool
}

// Inventory returns all objects and modules that have stored data, sorted by ID. Unlike Page, it includes those whose files have been
// removed. In a cluster, it also includes those that this station has not received yet.
func (o *Manager) Inventory(ctx context.Context) ([]Listed, error) {
	var heads map[id.Object]storage.ObjectInfo
	if err := Retry(ctx, func() (err error) { heads, err = o.listHeads(ctx); return err }); err != nil {
		return nil, err
	}
	if o.Registry != nil {
		for _, s := range o.Registry.Sources() {
			if _, stored := heads[s.Object]; !stored {
				heads[s.Object] = storage.ObjectInfo{}
			}
		}
	}
	var all []Listed
	for _, object := range slices.Sorted(maps.Keys(heads)) {
		if o.hasData(object, heads[object]) {
			all = append(all, Listed{Object: object, Module: isModule(object)})
		}
	}
	return all, nil
}

// Exists reports whether Inventory would list an object or module.
func (o *Manager) Exists(ctx context.Context, object id.Object) (bool, error) {
	page, err := o.Store.Objects(ctx, storage.ObjectsQuery{Prefix: string(object), Limit: 1})
	var info storage.ObjectInfo
	if len(page) > 0 && page[0].Object == object {
		info = page[0]
	}
	return o.hasData(object, info), err
}

func (o *Manager) hasData(object id.Object, info storage.ObjectInfo) bool {
	if o.Registry != nil {
		if s, known := o.Registry.Source(object); known {
			return !s.Deleted
		}
	}
	s, _ := o.Lookup(object)
	return info.Hash != "" || s.Version > 0 || s.OutOfService() != nil
}

// FileOf returns the file path of a stored object or module and reports whether the file has been removed.
func (o *Manager) FileOf(ctx context.Context, object id.Object) (file string, removed bool, err error) {
	defer o.lock(location{object: object})() // waits for a change in progress
	if s, err := o.Lookup(object); err == nil {
		return s.Path, false, nil
	}
	if o.Registry != nil {
		if s, known := o.Registry.Source(object); known {
			return s.Path, s.Removed, nil
		}
	}
	if path := o.placementOf(object).Path; path != "" {
		return path, true, nil
	}
	if name, ok := strings.CutPrefix(string(object), "lib_"); ok { // versions refer to a module by ID, so its folder does not matter
		return luahost.ModulePath(name), true, nil
	}
	file, err = o.oldPath(ctx, object)
	return file, true, err
}
