// Package sources puts scripts into service as objects. It keeps the script files, the stored versions and, in a cluster, the
// registry consistent with each other. It also provides the features that depend on an object's script: metadata, access
// checks, tests and dry runs. DESIGN.md describes what each file contains.
package sources

import (
	"bytes"
	"context"
	"hash/maphash"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidwall/btree"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe/changefeed"
	"github.com/dbbasic/station/framework/reserved"
	"github.com/dbbasic/station/framework/sources/scriptdir"
	"github.com/dbbasic/station/framework/sources/scripttest"
	"github.com/dbbasic/station/framework/token"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Options holds the dependencies of a Manager. The cluster fields may be nil.
type Options struct {
	Kernel   *kernel.Dispatcher
	Store    Store
	Log      *slog.Logger
	Limits   luahost.Limits
	Settings luahost.Settings
	Folder   *scriptdir.Folder // the scripts folder
	Domain   string            // the station's own host name, which no object may declare

	// ServeTest serves the requests that script tests send.
	ServeTest scripttest.ServeFunc
	// RecordedCall returns a failed call for a dry run to replay.
	RecordedCall func(object id.Object, requestID string) (model.Call, model.Memo, error)

	// Catalog records each script's path and whether the script has been removed. It is set only on shared storage, where another station
	// may take over and need this information. It is nil in a cluster.
	Catalog *reserved.Table

	Registry *registry.Registry // the cluster's source registry
	Founder  bool               // this station founded the cluster
	History  History            // fetches versions from other stations
	// AwaitPeers waits briefly until all stations run a version of an object. Version 0 means that the object is deleted.
	AwaitPeers func(ctx context.Context, object id.Object, version uint64)

	// Changes, if not nil, is notified when an object is saved or deleted.
	Changes *changefeed.Feed
	// FileChanged, if not nil, is called after a change to a script file puts a version into service. A version of 0 means that the file
	// was removed and the object is now out of service. FileChanged is not called for a new station's initial scripts.
	FileChanged func(object id.Object, path string, version uint64)
}

// Store is the read-only part of storage that the Manager uses.
type Store interface {
	Objects(ctx context.Context, q storage.ObjectsQuery) ([]storage.ObjectInfo, error)
	Version(ctx context.Context, object id.Object, number uint64) (storage.Version, error)
	Versions(ctx context.Context, q storage.VersionsQuery) ([]storage.Version, error)
	Logs(ctx context.Context, q storage.LogsQuery) (storage.LogsPage, error)
	State(ctx context.Context, q storage.StateQuery) (storage.StatePage, error)
}

// Manager tracks the objects in service and the modules. It is safe for concurrent use.
type Manager struct {
	Options
	heads         map[id.Object]storage.ObjectInfo // storage info for all objects; set only during startup
	retryDeadline time.Time                        // until this time, startup waits and retries after a storage failure
	watching      bool                             // startup has finished
	began         time.Time                        // when startup finished
	joined        bool                             // files that were here at startup create no objects; see leftover

	switching sync.Mutex // held from a change of modules until the objects have switched to them; acquired before linking

	linking     sync.RWMutex // held for writing while a module changes; acquired before the locks field
	locks       locks        // held while an object's source changes
	modules     modules      // guarded by linking
	moduleTests sync.Map     // *Script by module path; caches withTests until any module changes
	sites       sites

	frozen atomic.Pointer[Release] // see Freeze; nil while saves are allowed

	exports, imports, testRuns, dryRuns chan struct{} // semaphores

	mu           sync.RWMutex
	all          btree.Map[id.Object, Served] // objects and modules
	sourceErrors map[id.Object]SourceError
	unsure       map[id.Object]string // hashes of sources that were written to disk but might not have been committed
	foreign      map[id.Object]bool   // see setForeign
	importing    map[id.Object]bool   // objects reserved by an import
}

// New returns a Manager without objects. Call Open to load them.
func New(o Options) *Manager {
	if o.AwaitPeers == nil {
		o.AwaitPeers = func(context.Context, id.Object, uint64) {}
	}
	if o.FileChanged == nil {
		o.FileChanged = func(id.Object, string, uint64) {}
	}
	return &Manager{
		Options:      o,
		modules:      modules{newest: luahost.Modules{}, versions: map[id.Object]uint64{}},
		sites:        newSites(),
		exports:      make(chan struct{}, MaxExports),
		imports:      make(chan struct{}, MaxImports),
		testRuns:     make(chan struct{}, TestRuns),
		dryRuns:      make(chan struct{}, maxDryRuns()),
		sourceErrors: map[id.Object]SourceError{},
		unsure:       map[id.Object]string{},
		foreign:      map[id.Object]bool{},
		importing:    map[id.Object]bool{},
	}
}

// Served is an object in service, or a module.
type Served struct {
	model.Source
	Script  *Script // nil for a module
	Shares  bool    // the script might set object.cors
	uses    []storage.Use
	hasFile bool // the file has been seen since the station started
}

// location identifies the script file of an object or module.
type location struct {
	object id.Object
	module string // module name; empty for an object
	path   string // relative to the scripts folder
}

func locationOf(object id.Object, path string) location {
	_, module, _ := scriptdir.Name(path) // the path has already been validated
	return location{object, module, path}
}

// served returns the list entry for a version of the script.
func (at location) served(version uint64, hash string, text []byte) Served {
	return Served{Source: model.Source{Object: at.object, Path: at.path, Version: version, Hash: hash, Text: text}}
}

// serve puts a version into service.
func (o *Manager) serve(at location, version uint64, hash string, uses []storage.Use, p *Script) {
	o.Kernel.Serve(at.object, kernel.Source{Version: version, Program: p})
	o.list(at, version, hash, uses, p)
}

// list records a version that was put into service.
func (o *Manager) list(at location, version uint64, hash string, uses []storage.Use, p *Script) {
	s := at.served(version, hash, p.text)
	s.uses, s.Script = uses, p
	s.Shares = o.mentions(s, "cors")
	defer o.putSite(s)
	o.mu.Lock()
	defer o.mu.Unlock()
	was, _ := o.all.Get(at.object)
	s.hasFile = was.hasFile
	o.all.Set(at.object, s)
	if was.OutOfService() != nil && s.OutOfService() == nil {
		o.Log.Info("object is back in service", "object", at.object, "path", at.path, "version", version)
	}
	o.Changes.Touch(at.object)
}

// mentions reports whether a word might occur in a script or in one of its modules. Callers use it to avoid loading a script: if the word
// does not occur, the script cannot declare a field with that name.
func (o *Manager) mentions(s Served, word string) bool {
	return bytes.Contains(s.Text, []byte(word)) || slices.ContainsFunc(s.uses, func(u storage.Use) bool {
		module, err := o.Lookup(u.Module)
		return err != nil || module.Version != u.Version || bytes.Contains(module.Text, []byte(word))
	})
}

// sawFile records that the file of an object or module exists. Only a file that was seen can later count as removed.
func (o *Manager) sawFile(object id.Object) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if s, ok := o.all.Get(object); ok && !s.hasFile {
		s.hasFile = true
		o.all.Set(object, s)
	}
}

// drop removes an object or module from the list and notifies the change feed.
func (o *Manager) drop(object id.Object) {
	o.mu.Lock()
	o.all.Delete(object)
	o.mu.Unlock()
	o.dropSite(object)
	o.Changes.Touch(object)
}

// Lookup returns an object in service, or a module. It returns errs.NotFound if neither exists, and errs.Invalid for a
// malformed ID.
func (o *Manager) Lookup(object id.Object) (Served, error) {
	o.mu.RLock()
	s, ok := o.all.Get(object)
	o.mu.RUnlock()
	if ok {
		return s, nil
	}
	if _, err := id.ParseObject(string(object)); err != nil {
		return s, err
	}
	return s, errs.New(errs.NotFound, "", "There is no object %q on this station.", object)
}

// Find is like Lookup, but returns errs.NotFound for a module.
func (o *Manager) Find(object id.Object) (Served, error) {
	s, err := o.Lookup(object)
	if err == nil && s.Script == nil {
		return Served{}, errs.New(errs.NotFound, "", "There is no object %q on this station.", object)
	}
	return s, err
}

// HasLog implements logs.Objects.
func (o *Manager) HasLog(object id.Object) error {
	_, err := o.Lookup(object)
	return err
}

// Logged implements logs.Objects.
func (o *Manager) Logged() []id.Object {
	o.mu.RLock()
	defer o.mu.RUnlock()
	return o.all.Keys()
}

// Count returns the number of objects in service.
func (o *Manager) Count() (n int) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	o.all.Scan(func(_ id.Object, s Served) bool {
		if s.Script != nil {
			n++
		}
		return true
	})
	return n
}

// PathOf returns the path of an object's script, or an empty string if the object is not in service.
func (o *Manager) PathOf(object id.Object) string {
	o.mu.RLock()
	defer o.mu.RUnlock()
	s, _ := o.all.Get(object)
	return s.Path
}

// Page returns a page of the objects in a scope, in ID order, and reports whether more follow. A limit of 0 means no limit.
func (o *Manager) Page(q storage.ObjectsQuery, only token.Scope) (page []model.Source, more bool) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	o.all.Ascend(max(id.Object(q.Prefix), q.After), func(object id.Object, s Served) bool {
		switch {
		case !strings.HasPrefix(string(object), q.Prefix):
			return false
		case object == q.After || s.Script == nil || !only.Contains(object):
			return true
		case q.Limit > 0 && len(page) == q.Limit:
			more = true
			return false
		}
		page = append(page, s.Source)
		return true
	})
	return page, more
}

// lock serializes changes to an object's source. Locking a module locks all sources, because a module change may
// create a new version of any object.
func (o *Manager) lock(at location) (unlock func()) {
	if at.module != "" {
		o.linking.Lock()
		return o.linking.Unlock
	}
	o.linking.RLock()
	mu := o.locks.of(at.object)
	mu.Lock()
	return func() {
		mu.Unlock()
		o.linking.RUnlock()
	}
}

// locks is a striped lock: several objects may share a mutex.
type locks [1024]sync.Mutex

var seed = maphash.MakeSeed()

func (l *locks) of(object id.Object) *sync.Mutex {
	return &l[maphash.String(seed, string(object))%uint64(len(l))]
}

// CheckInService returns the error that Find would return.
func (o *Manager) CheckInService(object id.Object) error {
	_, err := o.Find(object)
	return err
}

// Current returns the source of an object or module. It returns the same errors as Lookup.
func (o *Manager) Current(object id.Object) (s model.Source, isModule bool, err error) {
	served, err := o.Lookup(object)
	return served.Source, served.Script == nil, err
}
