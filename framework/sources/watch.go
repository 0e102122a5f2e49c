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
	loaders    = 32          // objects that are brought into service at once
	retryPause = time.Second // before an edit is tried again that storage or the cluster did not take
)

// Watch keeps objects in line with their files, and with the registry of a cluster, until the function
// that it gives is called.
func (o *Manager) Watch(ctx context.Context) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	o.watching, o.began = true, time.Now()
	all.Go(func() {
		o.Folder.Watch(ctx, func(paths []string) {
			all.Go(func() { o.syncChanges(ctx, paths); o.relink(ctx) })
		})
	})
	asking, stopAsking := context.WithCancel(context.WithoutCancel(ctx)) // calls go on after ctx, and need names
	all.Go(func() { o.resolveSites(asking) })
	if o.Registry != nil {
		all.Go(func() { o.follow(ctx) })
		all.Go(func() { o.adoptAll(ctx) })
	}
	return func() {
		cancel()
		stopAsking()
		all.Wait()
	}
}

// syncChanges brings objects in line with files that have changed together. Modules come first, so that no
// new script runs with an old one. Then come the scripts, and last what was removed: a script may have moved.
func (o *Manager) syncChanges(ctx context.Context, paths []string) {
	var modules, gone []string
	scripts := map[id.Object][]string{}
	for _, path := range paths {
		object, module, err := scriptdir.Name(path)
		switch there := o.Folder.Has(path); {
		case err != nil && there:
			o.Log.Warn("script is left out", "path", path, "error", err)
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
	_ = forEachParallel(ctx, slices.Collect(maps.Keys(scripts)), func(ctx context.Context, object id.Object) error { // the error is that of ctx
		for _, path := range o.sortTwins(ctx, object, scripts[object]) {
			o.changed(ctx, path)
		}
		return nil
	})
	_ = forEachParallel(ctx, gone, func(ctx context.Context, path string) error { o.changed(ctx, path); return nil })
}

// sortTwins puts the script first that an object keeps if there are several: the one that holds its newest version,
// else the one that this was read from.
func (o *Manager) sortTwins(ctx context.Context, object id.Object, paths []string) []string {
	if len(paths) < 2 {
		return paths
	}
	info, _ := o.info(ctx, object)   // without it the first one has the object,
	old, _ := o.oldPath(ctx, object) // if storage takes it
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

// forEachParallel does something for all, some of them at a time.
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

// inOrder puts modules behind those of them that they require.
func (o *Manager) inOrder(paths []string) (sorted []string) {
	if len(paths) < 2 {
		return paths
	}
	requires := map[string][]string{}
	for _, path := range paths {
		requires[path] = nil
		if s, err := o.Folder.Read(path); err == nil { // else changed says why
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

// changed brings an object in line with its file as that is now, after the texts that it embeds from lib/.
func (o *Manager) changed(ctx context.Context, path string) {
	if lacking := o.changedWith(ctx, path, false); len(lacking) > 0 {
		o.loadSharedTexts(ctx, lacking)
		o.changedWith(ctx, path, true)
	}
}

// changedWith is changed. Unless all texts that the file embeds have been looked at, it gives those that are to be, and does
// nothing: whoever changes a module must hold no lock.
func (o *Manager) changedWith(ctx context.Context, path string, all bool) (lacking []string) {
	object, module, _ := scriptdir.Name(path)
	at := location{object, module, path}
	defer o.lock(at)()
	if o.checkNotImporting(object) != nil {
		o.Folder.Again(path, retryPause)
		return nil
	}
	file, unread := o.Folder.Read(path)
	if lacking = o.lacking(file.Shared); len(lacking) > 0 && !all {
		return lacking
	}
	if !o.claim(at, !errors.Is(unread, fs.ErrNotExist)) {
		return nil
	}
	info, err := o.info(ctx, object)
	if err == nil {
		err = retryUntil(ctx, o.patient, func() error { return o.syncScript(ctx, at, file, unread, info) })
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

// syncScript brings an object in line with what was read of its file, or with an error.
func (o *Manager) syncScript(ctx context.Context, at location, file scriptdir.Script, unread error, info storage.ObjectInfo) error {
	_, unknown := o.Lookup(at.object)
	switch {
	case unread == nil:
		return o.reconcile(ctx, at, &file, info)
	case errors.Is(unread, fs.ErrNotExist):
		return o.reconcile(ctx, at, nil, info)
	case errors.Is(unread, scriptdir.ErrChanging): // it is told again
		if info.Hash == "" {
			return nil
		}
		_, err := o.serveLastGood(ctx, at, nil, info, unread)
		return err
	case unknown != nil && info.Hash == "" && at.module == "": // whoever names a module learns what is wrong
		o.Log.Warn("script is left out", "path", at.path, "error", unread)
		return nil
	}
	return o.refuse(ctx, at, nil, info, errs.New(errs.Source, "", "the file cannot be read: %v", unread))
}

// reportSyncError notes why an object is not in line with its file. The newest version that is stored serves if
// it can; else the object is listed, and answers that it is out of service.
func (o *Manager) reportSyncError(ctx context.Context, at location, file scriptdir.Script, info storage.ObjectInfo, why error) {
	serving, err := o.serveLastGood(ctx, at, nil, info, why)
	if err != nil {
		o.serveError(at, nil, info, why)
	}
	o.reportError(ctx, at, SourceError{Kind: Pending, File: at.path, Message: why.Error(), Hash: file.Hash, Serving: serving})
}

// claim gives an object to the script of a path, unless there is the one that it has. If that goes,
// another one that waited has its turn.
func (o *Manager) claim(at location, there bool) bool {
	owner := o.PathOf(at.object)
	if owner != "" && owner != at.path && (!there || o.Folder.Has(owner)) {
		if there {
			o.Log.Error("script is left out", "path", at.path, "error", scriptdir.Twice{Object: at.object, Path: at.path, Other: owner})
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
