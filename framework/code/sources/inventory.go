package sources

import (
	"context"
	"maps"
	"slices"

	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Listed is an object or module in an inventory.
type Listed struct {
	Object id.Object
	Module bool
}

// Inventory returns all objects and modules that have stored data, except instances, sorted by ID. Unlike Page, it includes those that
// have been removed. In a cluster, it also includes those that this station has not received yet.
func (a *Archives) Inventory(ctx context.Context) ([]Listed, error) {
	var heads map[id.Object]storage.ObjectInfo
	if err := Retry(ctx, func() (err error) { heads, err = listHeads(ctx, a.m.Store); return err }); err != nil {
		return nil, err
	}
	if a.m.Registry != nil {
		for _, s := range a.m.Registry.Sources() {
			if _, stored := heads[s.Object]; !stored {
				heads[s.Object] = storage.ObjectInfo{}
			}
		}
	}
	var all []Listed
	for _, object := range slices.Sorted(maps.Keys(heads)) {
		if a.hasData(object, heads[object]) {
			all = append(all, Listed{Object: object, Module: IsModule(object)})
		}
	}
	return all, nil
}

// Exists reports whether Inventory would list an object or module, or whether an instance exists.
func (a *Archives) Exists(ctx context.Context, object id.Object) (bool, error) {
	list := a.m.Store.Objects
	if object.IsInstance() {
		list = a.m.Kernel.Directory.Objects
	}
	info, err := storage.FindObject(ctx, list, object)
	return a.hasData(object, info), err
}

func (a *Archives) hasData(object id.Object, info storage.ObjectInfo) bool {
	if object.IsInstance() {
		return instance.Exists(info)
	}
	if a.m.Registry != nil {
		if s, known := a.m.Registry.Source(object); known {
			return !s.Deleted
		}
	}
	s, _ := a.m.Lookup(object)
	return info.Hash != "" || s.Version > 0 || s.OutOfService() != nil
}

// FileOf returns the script path of a stored object or module and reports whether it is out of service.
func (a *Archives) FileOf(ctx context.Context, object id.Object) (file string, removed bool, err error) {
	if object.IsInstance() {
		return "", false, nil
	}
	defer a.m.lock(location{object: object})() // waits for a change in progress
	if s, err := a.m.Lookup(object); err == nil {
		return s.Path, false, nil
	}
	if a.m.Registry != nil {
		if s, known := a.m.Registry.Source(object); known {
			return s.Path, s.Removed, nil
		}
	}
	at, err := lastLocation(ctx, a.m.Store, object)
	return at.path, true, err
}
