package backup

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/dbbasic/station/framework/backup/archives"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// restoreModules restores all modules. For a selection, it restores only the modules that the objects' versions use.
func (r *restore) restoreModules(ctx context.Context) error {
	used, needed := r.usedModules()
	selective := r.Only != "" && !r.backup.Replaced // such a backup has only the modules that its restore could change
	modules, running := map[id.Object]Item{}, map[id.Object]bool{}
	for u, m := range r.pinned { // these copies stand in for a module that could not be backed up
		if used[u] {
			modules[u.Module], running[u.Module] = Item{ID: u.Module, Path: m.Path}, true
		}
	}
	saved := map[id.Object]bool{}
	for _, item := range r.backup.Modules {
		item.Removed = item.Removed || selective && !running[item.ID] // only older versions need it, so it gets no file
		modules[item.ID], saved[item.ID] = item, true
	}
	r.numbers = archives.ModuleNumbers{}
	for _, module := range slices.Sorted(maps.Keys(modules)) {
		if selective && !needed[module] {
			continue
		}
		versions, err := r.moduleVersions(ctx, module, saved[module])
		if err == nil && len(versions) > 0 {
			err = r.restoreModule(ctx, modules[module], versions)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// usedModules returns the module versions that any version of a selected object uses, and their modules.
func (r *restore) usedModules() (used map[storage.Use]bool, modules map[id.Object]bool) {
	used, modules = map[storage.Use]bool{}, map[id.Object]bool{}
	for _, item := range r.items {
		if r.target(item.ID).IsInstance() { // an object that becomes an instance leaves its code behind
			continue
		}
		for u := range r.exportOf(item.ID).Uses {
			used[u], modules[u.Module] = true, true
		}
	}
	return used, modules
}

// moduleVersions returns the versions of a module that are in the backup, oldest first. saved indicates whether the backup has a section
// for the module.
func (r *restore) moduleVersions(ctx context.Context, module id.Object, saved bool) (versions []storage.Version, err error) {
	if saved {
		export := r.openStaged(ctx, r.exports[section{modulesFolder, module}].span, nil)
		defer export.Close() //nolint:errcheck // read-only
		versions, err = archives.ReadVersions(export)
	}
	for u, m := range r.pinned {
		if u.Module == module && !slices.ContainsFunc(versions, func(v storage.Version) bool { return v.Number == u.Version }) {
			v := storage.Version{Number: u.Version, Author: "station", Message: "Restored from a backup", Text: m.Text}
			v.Hash = storage.Hash(v.Text)
			versions = append(versions, v)
		}
	}
	slices.SortFunc(versions, func(a, b storage.Version) int { return cmp.Compare(a.Number, b.Number) })
	return versions, err
}

// restoreModule stores a module's versions. It also restores the module's file, unless doing so could affect an object that is not being
// restored.
func (r *restore) restoreModule(ctx context.Context, item Item, versions []storage.Version) (err error) {
	here, missing := r.Sources.Lookup(item.ID)
	differs := !item.Removed && here.Hash != versions[len(versions)-1].Hash
	keep := slices.ContainsFunc(r.Sources.Users(item.ID), func(user id.Object) bool { return !r.targets[user] })
	keep = keep || missing == nil && (r.As != "" && r.As != r.Only || r.backup.Migrations != nil) // the next deployment builds on it
	r.numbers[item.ID], err = r.Sources.Imports.RestoreModule(ctx, item.Path, versions, differs && !keep)
	if err == nil && differs {
		r.done.Modules = append(r.done.Modules, RestoredModule{Path: item.Path, Kept: keep})
	}
	return err
}
