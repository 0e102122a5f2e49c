// Package workspace keeps the scripts folder of a development station and the stored code in sync, in both directions. A server does not
// have a workspace; it only calls Seed. See DESIGN.md.
package workspace

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/framework/code/workspace/scriptdir"
	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Options holds the dependencies of a Workspace. All fields are required.
type Options struct {
	Folder  string           // the scripts folder
	Sources *sources.Manager // opened, but not started yet
	Table   *reserved.Table  // holds what each file contained when it was last synchronized
	Log     *slog.Logger
	// OnEdit is called after a change to a file has put a version into service. A version of 0 means that the file was removed. OnEdit is
	// not called for a new station's initial scripts.
	OnEdit func(object id.Object, path string, version uint64)
}

// Workspace implements sources.Workspace.
type Workspace struct {
	Options
	folder  *scriptdir.Folder
	editor  sources.Editor
	bases   *bases
	message string // if not empty, the message of every version

	mu      sync.Mutex
	entries map[id.Object]*entry
	blocked map[id.Object]sources.Edit // edits that declare a host name which another object has
}

// entry is the in-memory state of one object or module.
type entry struct {
	syncing sync.Mutex // acquired before any lock in sources, except the one that Editor.Together holds
	paths   []string   // files that may map to the object; guarded by Workspace.mu
}

const (
	parallelism    = 32              // number of scripts that are synchronized concurrently
	retryPause     = time.Second     // delay before retrying an edit that storage or the cluster did not accept
	startRetryTime = 5 * time.Second // how long Open retries such edits
)

func newWorkspace(ctx context.Context, o Options) (*Workspace, error) {
	if err := sources.Retry(ctx, func() error { return o.Table.Load(ctx) }); err != nil {
		return nil, fmt.Errorf("loading the state of the scripts folder: %w", err)
	}
	return &Workspace{
		Options: o,
		editor:  sources.NewEditor(o.Sources),
		bases:   &bases{table: o.Table, unsaved: map[id.Object]base{}},
		entries: map[id.Object]*entry{},
		blocked: map[id.Object]sources.Edit{},
	}, nil
}

// Open synchronizes the folder with the stored code and attaches the workspace to o.Sources. A file with a problem does not block the
// others. Open returns an error if the folder or the table cannot be read. The caller must close the Workspace.
func Open(ctx context.Context, o Options) (*Workspace, error) {
	w, err := newWorkspace(ctx, o)
	if err != nil {
		return nil, err
	}
	paths, err := w.openFolder()
	if err != nil {
		return nil, err
	}
	w.folder.Sweep()
	stored := o.Sources.All()
	if len(paths) == 0 && len(stored) > 0 { // more likely a wrong or unmounted folder than the wish to take every site down
		o.Log.Warn(`the scripts folder is empty, so the stored scripts are written to it; to delete a script, use "station rm"`,
			"folder", o.Folder)
		for _, s := range stored {
			w.bases.set(s.Object, base{})
		}
		w.saveBases(ctx)
	}
	for _, s := range stored {
		paths = append(paths, s.Path)
	}
	for key := range o.Table.Records() {
		if key == seedingKey { // the workspace finishes the work of an interrupted Seed
			w.bases.set(seedingKey, base{})
		} else if object := id.Object(key); o.Sources.PathOf(object) == "" { // a leftover base would remove a restored file
			paths = append(paths, w.bases.get(object).Path)
		}
	}
	if w.editor.IsFirstStart() {
		w.OnEdit = func(id.Object, string, uint64) {}
	}
	w.syncGroup(ctx, paths)
	if o.Sources.Registry == nil { // in a cluster, edits stay pending until the station has started
		w.retryPending(ctx)
	}
	w.OnEdit = o.OnEdit
	w.editor.Attach(w)
	return w, nil
}

// retryPending keeps trying to store the pending edits for a short time, in case storage is restarting.
func (w *Workspace) retryPending(ctx context.Context) {
	for deadline := time.Now().Add(startRetryTime); time.Now().Before(deadline); {
		var paths []string
		for _, t := range w.pending() {
			paths = append(paths, t.File)
		}
		if len(paths) == 0 || !timeutil.Sleep(ctx, scriptdir.Quiet) {
			return
		}
		w.syncGroup(ctx, paths)
	}
}

// pending returns the errors of the edits that storage has not accepted.
func (w *Workspace) pending() []sources.SourceError {
	all := slices.Collect(maps.Values(w.Sources.Errors.All()))
	return slices.DeleteFunc(all, func(t sources.SourceError) bool { return t.Kind != sources.Pending || t.Hash == "" })
}

// openFolder opens the folder and returns the paths of its scripts.
func (w *Workspace) openFolder() (paths []string, err error) {
	w.folder, err = scriptdir.OpenFolder(w.Folder, w.Log)
	if err != nil {
		return nil, err
	}
	paths, err = w.folder.All()
	if err != nil {
		w.Close()
	}
	return paths, err
}

// Close closes the folder. Call it after the sources have stopped changing.
func (w *Workspace) Close() {
	_ = w.folder.Close() // every write was synced when it was made
}

// Watch synchronizes files as they or the stored code change, until ctx is done. Call it after sources.Manager.Start.
func (w *Workspace) Watch(ctx context.Context) {
	var groups sync.WaitGroup
	defer groups.Wait()
	w.retryBlocked() // files that were edited while the station was stopped may have freed a host name
	w.folder.Watch(ctx, func(paths []string) {
		groups.Go(func() {
			w.syncGroup(ctx, paths)
			w.swapHosts(ctx)
		})
	})
}

// Changed implements sources.Workspace.
func (w *Workspace) Changed(_ id.Object, path string) {
	w.folder.Again(path, scriptdir.Quiet)
	w.retryBlocked() // the change may have freed a host name
}

func (w *Workspace) retryBlocked() {
	for _, edit := range w.blockedEdits() {
		w.folder.Again(edit.Path, 0)
	}
}

// Update implements sources.Workspace. It leaves edits to the watcher, which knows what else has changed with them.
func (w *Workspace) Update(ctx context.Context, object id.Object) {
	w.sync(ctx, object, pullOnly)
	w.saveBases(ctx)
}

// Embedded implements sources.Workspace.
func (w *Workspace) Embedded(path string, script []byte) ([]luahost.File, bool) {
	return w.folder.Embedded(path, script)
}

// ReadShared implements sources.Workspace.
func (w *Workspace) ReadShared(paths []string) luahost.Modules {
	all := luahost.Modules{}
	for _, path := range w.unserved(paths) {
		file, err := w.folder.Peek(path)
		module := luahost.CompileModule(file.Module, file.Text)
		switch {
		case err != nil:
			module.Err = errs.New(errs.Source, "", "%s cannot be read: %v", path, err)
		case len(file.Text) == 0: // the file is being written
			continue
		}
		all[strings.TrimPrefix(path, "lib/")] = module
	}
	return all
}

// SaveShared implements sources.Workspace.
func (w *Workspace) SaveShared(ctx context.Context, paths []string) {
	w.folder.Expect(paths)
	for _, object := range w.track(w.unserved(paths)) {
		w.sync(ctx, object, bothWays)
	}
}

// unserved returns the paths of the files that exist but are not in service.
func (w *Workspace) unserved(paths []string) []string {
	return slices.DeleteFunc(slices.Clone(paths), func(path string) bool {
		object, _, _ := scriptpath.Name(path) // an invalid name is never in service
		return w.Sources.PathOf(object) == path || !w.folder.Has(path)
	})
}

func (w *Workspace) saveBases(ctx context.Context) {
	if err := w.bases.save(ctx); err != nil && ctx.Err() == nil {
		// The next synchronization records a lost base again; see bases.
		w.Log.Warn("cannot store the state of the scripts folder; trying again after the next change", "error", err)
	}
}
