package sources

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/sources/scriptdir"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	loaders    = 32          // number of objects that are put into service concurrently
	retryPause = time.Second // delay before retrying an edit that storage or the cluster did not accept
)

// Watch keeps the objects in sync with their files and with the cluster's registry until end is called.
func (o *Manager) Watch(ctx context.Context) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	o.watching, o.began = true, time.Now()
	all.Go(func() {
		o.Folder.Watch(ctx, func(paths []string) {
			all.Go(func() { o.syncGroup(ctx, paths) })
		})
	})
	resolving, stopResolving := context.WithCancel(context.WithoutCancel(ctx)) // calls outlive ctx and still need host names
	all.Go(func() { o.resolveSites(resolving) })
	if o.Registry != nil {
		all.Go(func() { o.follow(ctx) })
		all.Go(func() { o.adoptAll(ctx) })
	}
	return func() {
		cancel()
		stopResolving()
		all.Wait()
	}
}

// syncGroup handles files that changed together. Like Apply, it saves the modules, saves the scripts, and then relinks the remaining
// objects. No other relink may run between these steps, or the old scripts would run with the new modules.
func (o *Manager) syncGroup(ctx context.Context, paths []string) {
	if !slices.ContainsFunc(paths, scriptdir.IsModule) {
		o.syncChanges(ctx, paths)
		paths = nil
		if !o.modulesChanged() {
			return
		}
	}
	o.switching.Lock()
	defer o.switching.Unlock()
	o.syncChanges(ctx, paths)
	o.relink(ctx)
}

// syncChanges reconciles files that changed together. Modules come first, so that no new script runs with an old
// module. Removed files come last, because a script may have moved.
func (o *Manager) syncChanges(ctx context.Context, paths []string) {
	var modules, gone []string
	scripts := map[id.Object][]string{}
	for _, path := range paths {
		object, module, err := scriptdir.Name(path)
		switch there := o.Folder.Has(path); {
		case err != nil && there:
			o.Log.Warn("skipping script", "path", path, "error", err)
		case err != nil:
		case module != "":
			modules = append(modules, path)
		case there:
			scripts[object] = append(scripts[object], path)
		default:
			gone = append(gone, path)
		}
	}
	for _, path := range o.inOrder(modules) {
		o.changed(ctx, path)
	}
	// forEachParallel fails only when ctx is done.
	_ = forEachParallel(ctx, slices.Collect(maps.Keys(scripts)), func(ctx context.Context, object id.Object) error {
		for _, path := range o.sortTwins(ctx, object, scripts[object]) {
			o.changed(ctx, path)
		}
		return nil
	})
	_ = forEachParallel(ctx, gone, func(ctx context.Context, path string) error { o.changed(ctx, path); return nil })
}

// sortTwins sorts scripts that map to the same object, so that the script to keep comes first. That is the script that
// matches the newest version or, failing that, the script at the object's previous path.
func (o *Manager) sortTwins(ctx context.Context, object id.Object, paths []string) []string {
	if len(paths) < 2 {
		return paths
	}
	info, _ := o.info(ctx, object)   // if storage fails, the first path defines the object,
	old, _ := o.oldPath(ctx, object) // provided that storage then accepts the script
	rank := func(path string) int {
		switch s, _ := o.Folder.Read(path); {
		case s.Hash != "" && s.Hash == info.Hash:
			return 0
		case info.Head > 0 && path == old:
			return 1
		}
		return 2
	}
	slices.SortFunc(paths, func(a, b string) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a, b)) })
	return paths
}

// forEachParallel calls do for each element, with at most loaders calls at a time. It returns the first error.
func forEachParallel[T any](ctx context.Context, all []T, do func(context.Context, T) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(loaders)
	for _, one := range all {
		g.Go(func() error {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			return do(ctx, one)
		})
	}
	return g.Wait()
}

// inOrder sorts module paths so that each module follows the modules that it requires.
func (o *Manager) inOrder(paths []string) (sorted []string) {
	if len(paths) < 2 {
		return paths
	}
	requires := map[string][]string{}
	for _, path := range paths {
		requires[path] = nil
		if s, err := o.Folder.Read(path); err == nil { // Manager.changed reports read errors
			if p, err := luahost.Compile(s.Text); err == nil {
				requires[path] = p.Requires()
			}
		}
	}
	var add func(path string)
	add = func(path string) {
		names, open := requires[path]
		if !open {
			return
		}
		delete(requires, path)
		for _, name := range names {
			add(luahost.ModulePath(name))
		}
		sorted = append(sorted, path)
	}
	for _, path := range paths {
		add(path)
	}
	return sorted
}

// changed reconciles an object with the current content of its script file, after loading any files embedded from lib/.
func (o *Manager) changed(ctx context.Context, path string) {
	if lacking := o.changedWith(ctx, path, false); len(lacking) > 0 {
		o.loadSharedTexts(ctx, lacking)
		o.changedWith(ctx, path, true)
	}
}

// changedWith implements changed. If the all argument is false and the script embeds lib/ files that are not in service,
// changedWith only returns the paths of those files, because a module cannot be loaded while a lock is held.
func (o *Manager) changedWith(ctx context.Context, path string, all bool) (lacking []string) {
	object, module, _ := scriptdir.Name(path)
	at := location{object, module, path}
	defer o.lock(at)()
	if o.checkNotImporting(object) != nil {
		o.Folder.Again(path, retryPause)
		return nil
	}
	file, unread := o.Folder.Read(path)
	lacking = o.lacking(file.Shared)
	if len(lacking) > 0 && !all {
		return lacking
	}
	if !o.claim(at, !errors.Is(unread, fs.ErrNotExist)) {
		return nil
	}
	info, err := o.info(ctx, object)
	if err == nil {
		err = retryUntil(ctx, o.retryDeadline, func() error { return o.syncScript(ctx, at, file, unread, info) })
	}
	if unread == nil {
		o.sawFile(object)
	}
	if err != nil && ctx.Err() == nil {
		o.reportSyncError(ctx, at, file, info, err)
	}
	if err != nil {
		o.Folder.Again(path, retryPause)
	}
	return nil
}

// syncScript reconciles an object with the result of reading its file. unread is the read error.
func (o *Manager) syncScript(ctx context.Context, at location, file scriptdir.Script, unread error, info storage.ObjectInfo) error {
	_, unknown := o.Lookup(at.object)
	switch {
	case unread == nil:
		return o.reconcile(ctx, at, &file, info)
	case errors.Is(unread, fs.ErrNotExist):
		return o.reconcile(ctx, at, nil, info)
	case o.Catalog != nil && o.isRemoved(info): // an unusable file must not put the object back into service
		return nil
	case errors.Is(unread, scriptdir.ErrChanging): // the watcher will report the file again
		if info.Hash == "" {
			return nil
		}
		_, err := o.serveLastGood(ctx, at, nil, info, unread)
		return err
	case unknown != nil && info.Hash == "" && at.module == "": // modules are refused below, so that dependent scripts see the error
		o.Log.Warn("skipping script", "path", at.path, "error", unread)
		return nil
	}
	return o.refuse(ctx, at, nil, info, errs.New(errs.Source, "", "the file cannot be read: %v", unread))
}

// reportSyncError records why an object could not be reconciled. The newest stored version is served if possible;
// otherwise the object is listed as out of service.
func (o *Manager) reportSyncError(ctx context.Context, at location, file scriptdir.Script, info storage.ObjectInfo, why error) {
	serving, err := o.serveLastGood(ctx, at, nil, info, why)
	if err != nil {
		o.serveError(at, nil, info, why)
	}
	o.reportError(ctx, at, SourceError{Kind: Pending, File: at.path, Message: why.Error(), Hash: file.Hash, Serving: serving})
}

// claim reports whether the file at the given location is allowed to define its object. The result is false if the object
// is already defined by another file that still exists. When a file is removed, claim schedules a recheck of the other
// files that map to the same ID.
func (o *Manager) claim(at location, there bool) bool {
	owner := o.PathOf(at.object)
	if owner != "" && owner != at.path && (!there || o.Folder.Has(owner)) {
		if there {
			o.Log.Error("skipping script", "path", at.path, "error", scriptdir.Twice{Object: at.object, Path: at.path, Other: owner})
		}
		return false
	}
	if !there && o.watching {
		for _, twin := range o.Folder.Twins(at.object) {
			if twin.Path != at.path {
				o.Folder.Again(twin.Path, 0)
			}
		}
	}
	return true
}
