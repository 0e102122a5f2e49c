package workspace

import (
	"context"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/id"
)

// track remembers which files map to which objects, and returns those objects in ID order.
func (w *Workspace) track(paths []string) (objects []id.Object) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, path := range paths {
		object, _, err := scriptpath.Name(path)
		if err != nil {
			if w.folder.Has(path) {
				w.Log.Warn("skipping script", "path", path, "error", err) // "station check" reports it too
			}
			continue
		}
		objects = append(objects, object)
		if e := w.entry(object); !slices.Contains(e.paths, path) {
			e.paths = append(e.paths, path)
		}
	}
	slices.Sort(objects)
	return slices.Compact(objects)
}

// entry returns an object's entry, creating it if necessary. The caller holds w.mu.
func (w *Workspace) entry(object id.Object) *entry {
	if w.entries[object] == nil {
		w.entries[object] = &entry{}
	}
	return w.entries[object]
}

// filesOf returns the paths of an object's files, starting with the one that defines the object. That is the first of the preferred paths
// that exists. If the object has no file, the result is one path at which it had a file or should have one.
func (w *Workspace) filesOf(object id.Object, preferred ...string) []string {
	w.mu.Lock()
	known := slices.Sorted(slices.Values(w.entry(object).paths))
	w.mu.Unlock()
	var all []string
	for _, path := range slices.Concat(preferred, known) {
		if path != "" && !slices.Contains(all, path) {
			all = append(all, path)
		}
	}
	if len(all) < 2 {
		return all
	}
	first := all[0]
	if existing := slices.DeleteFunc(all, func(path string) bool { return !w.folder.Exists(path) }); len(existing) > 0 {
		return existing
	}
	return []string{first}
}

// syncGroup synchronizes files that changed together. Modules come first, so that no new script runs with an old module.
func (w *Workspace) syncGroup(ctx context.Context, paths []string) {
	defer w.saveBases(ctx)
	objects := w.track(paths)
	if !slices.ContainsFunc(objects, sources.IsModule) {
		w.syncScripts(ctx, objects)
		return
	}
	w.editor.Together(ctx, func() {
		for object, t := range w.Sources.Errors.All() { // a refused file might load with the new modules
			if t.Kind == sources.Refused && !slices.Contains(objects, object) {
				objects = append(objects, object)
			}
		}
		w.syncModules(ctx, w.modulesInOrder(objects))
		w.syncScripts(ctx, slices.DeleteFunc(objects, sources.IsModule))
	})
}

// syncModules synchronizes modules in the given order, except that a module that does not load waits for the others. It may need one of
// them under a computed name.
func (w *Workspace) syncModules(ctx context.Context, modules []id.Object) {
	for before := 0; len(modules) != before && ctx.Err() == nil; {
		before = len(modules)
		var waiting []id.Object
		for _, module := range modules {
			if before > 1 && w.hasBrokenEdit(module) {
				waiting = append(waiting, module)
			} else {
				w.sync(ctx, module, bothWays)
			}
		}
		modules = waiting
	}
	for _, module := range modules {
		w.sync(ctx, module, bothWays) // reports the error
	}
}

// hasBrokenEdit reports whether a module's file differs from the stored code and does not load.
func (w *Workspace) hasBrokenEdit(module id.Object) bool {
	return slices.ContainsFunc(w.filesOf(module), func(path string) bool {
		file, err := w.folder.Read(path) // sync reports the error
		return err == nil && file.Hash != w.editor.Head(module).Hash &&
			w.editor.Check(sources.Edit{Object: module, Path: path, Text: file.Text}) != nil
	})
}

// syncScripts synchronizes objects concurrently. Removed files come first, so that a renamed script can take over its host names.
func (w *Workspace) syncScripts(ctx context.Context, objects []id.Object) {
	var removed, present []id.Object
	for _, object := range objects {
		if slices.ContainsFunc(w.filesOf(object), w.folder.Exists) {
			present = append(present, object)
		} else {
			removed = append(removed, object)
		}
	}
	for _, some := range [][]id.Object{removed, present} {
		var g errgroup.Group
		g.SetLimit(parallelism)
		for _, object := range some {
			g.Go(func() error {
				w.sync(ctx, object, bothWays)
				return nil
			})
		}
		_ = g.Wait() // sync reports its own errors
	}
}

// modulesInOrder returns the modules among the objects, sorted so that each follows the modules that it requires.
func (w *Workspace) modulesInOrder(objects []id.Object) (sorted []id.Object) {
	pending := map[id.Object]bool{}
	for _, object := range objects {
		pending[object] = sources.IsModule(object)
	}
	var add func(module id.Object)
	add = func(module id.Object) {
		if !pending[module] {
			return
		}
		delete(pending, module)
		for _, path := range w.filesOf(module) {
			file, _ := w.folder.Read(path) // sync reports this error and the next
			if p, err := luahost.CompileFile(path, file.Text); err == nil {
				for _, name := range p.Requires() {
					add(luahost.ModuleID(name))
				}
			}
		}
		sorted = append(sorted, module)
	}
	for _, object := range objects {
		add(object)
	}
	return sorted
}

func (w *Workspace) blockedEdits() []sources.Edit {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Values(w.blocked))
}

// swapHosts saves the blocked edits as one change, which succeeds if they only exchange host names.
func (w *Workspace) swapHosts(ctx context.Context) {
	set := sources.ChangeSet{Author: "station", Message: "Read from the scripts folder"}
	for _, edit := range w.blockedEdits() {
		if edit.Base != "" {
			set.Files = append(set.Files, sources.File{Path: edit.Path, Source: edit.Text, IfMatch: edit.Base})
		}
	}
	if len(set.Files) < 2 {
		return
	}
	plan, err := w.Sources.Apply(ctx, set)
	if err != nil { // each file has already been reported
		w.Log.Debug("the refused scripts cannot be saved together either", "error", err)
		return
	}
	for _, step := range plan {
		w.OnEdit(step.Object, step.Path, step.Version)
	}
}
