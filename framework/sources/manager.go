// Package sources puts scripts into service as objects. It keeps their files, their versions in storage and, in a cluster, the
// registry consistent. It also provides what depends on an object's script: metadata, access checks, tests and dry runs.
// DESIGN.md maps the files.
package sources

import (
	"bytes"
	"context"
	"hash/maphash"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidwall/btree"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe/changefeed"
	"github.com/dbbasic/station/framework/sources/scriptdir"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Options are what the objects of a station need. Those of a cluster may be nil.
type Options struct {
	Kernel   *kernel.Dispatcher
	Store    Store
	Log      *slog.Logger
	Limits   luahost.Limits
	Settings luahost.Settings
	Folder   *scriptdir.Folder // of the scripts

	// RecordedCall returns a failed call for a dry run to replay.
	RecordedCall func(object id.Object, requestID string) (model.Call, model.Memo, error)

	Registry *registry.Registry // of the cluster
	Founder  bool               // this station has founded it
	History  History            // of objects, as other stations have it
	// AwaitPeers waits briefly until all stations run a version of an object. Version 0 means that the object is deleted.
	AwaitPeers func(ctx context.Context, object id.Object, version uint64)

	// Changes, if not nil, is told when an object is saved or deleted.
	Changes *changefeed.Feed
}

// Store is what is read of storage.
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
	heads    map[id.Object]storage.ObjectInfo // of all objects, while the station starts
	patient  time.Time                        // until then the start tries again at once what storage fails for
	watching bool                             // the station has started
	began    time.Time                        // when it had
	joined   bool                             // it had no objects then, and those of a cluster come

	linking sync.RWMutex // held for writing while a module changes; taken before locks
	locks   locks        // held while the source of an object changes
	modules modules      // guarded by linking
	sites   sites

	exports, imports, testRuns, dryRuns chan struct{} // semaphores

	mu           sync.RWMutex
	all          btree.Map[id.Object, Served] // modules too
	sourceErrors map[id.Object]SourceError
	unsure       map[id.Object]string // hashes of texts that the station has written into files, and that may not be stored
	importing    map[id.Object]bool   // objects that are being made of archives
}

// New returns a Manager without objects. Call Open to load them.
func New(o Options) *Manager {
	if o.AwaitPeers == nil {
		o.AwaitPeers = func(context.Context, id.Object, uint64) {}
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
		importing:    map[id.Object]bool{},
	}
}

// Served is an object in service, or a module.
type Served struct {
	model.Source
	Script  *Script // nil for a module
	Shares  bool    // its script may set object.cors
	uses    []storage.Use
	hasFile bool // its file has been there since the station started
}

// location is where the script of an object or module lies.
type location struct {
	object id.Object
	module string // its name; empty for an object
	path   string // below the scripts folder
}

func locationOf(object id.Object, path string) location {
	_, module, _ := scriptdir.Name(path) // the path is one that has passed
	return location{object, module, path}
}

// served is what a script is listed as that runs a version.
func (at location) served(version uint64, hash string, text []byte) Served {
	return Served{Source: model.Source{Object: at.object, Path: at.path, Version: version, Hash: hash, Text: text}}
}

// serve puts a version into service.
func (o *Manager) serve(at location, version uint64, hash string, uses []storage.Use, p *Script) {
	o.Kernel.Serve(at.object, kernel.Source{Version: version, Program: p})
	o.list(at, version, hash, uses, p)
}

// list lists what was put into service.
func (o *Manager) list(at location, version uint64, hash string, uses []storage.Use, p *Script) {
	s := at.served(version, hash, p.text)
	s.uses, s.Script = uses, p
	s.Shares = o.mentions(s, "cors")
	defer o.putSite(s)
	o.mu.Lock()
	defer o.mu.Unlock()
	was, _ := o.all.Get(at.object)
	s.hasFile = was.hasFile
	if o.all.Set(at.object, s); was.OutOfService() != nil && s.OutOfService() == nil {
		o.Log.Info("object is in service again", "object", at.object, "path", at.path, "version", version)
	}
	o.Changes.Touch(at.object)
}

// mentions reports whether a script has a word, itself or in a module. If not, it need not be loaded to know what it says of that.
func (o *Manager) mentions(s Served, word string) bool {
	return bytes.Contains(s.Text, []byte(word)) || slices.ContainsFunc(s.uses, func(u storage.Use) bool {
		module, err := o.Lookup(u.Module)
		return err == nil && bytes.Contains(module.Text, []byte(word))
	})
}

// sawFile notes that the file of an object or module is there: only then can somebody remove it.
func (o *Manager) sawFile(object id.Object) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if s, ok := o.all.Get(object); ok && !s.hasFile {
		s.hasFile = true
		o.all.Set(object, s)
	}
}

// drop takes an object or module out of the list, and tells those who follow changes.
func (o *Manager) drop(object id.Object) {
	o.mu.Lock()
	o.all.Delete(object)
	o.mu.Unlock()
	o.dropSite(object)
	o.Changes.Touch(object)
}

// Lookup gives an object in service, or a module. Errors: errs.NotFound, and errs.Invalid for what is no id.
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

// Find gives an object in service. Errors: those of Lookup.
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

// Count is how many objects are in service.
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

// PathOf gives the path of an object's script, empty if none is in service.
func (o *Manager) PathOf(object id.Object) string {
	o.mu.RLock()
	defer o.mu.RUnlock()
	s, _ := o.all.Get(object)
	return s.Path
}

// Page gives a part of the list of objects, in the order of ids, and says whether others follow. A limit of 0 means all.
func (o *Manager) Page(q storage.ObjectsQuery) (page []model.Source, more bool) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	o.all.Ascend(max(id.Object(q.Prefix), q.After), func(object id.Object, s Served) bool {
		switch {
		case !strings.HasPrefix(string(object), q.Prefix):
			return false
		case object == q.After || s.Script == nil:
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

// lock keeps everybody else from changing the source of an object, until the function that it gives is called. Whoever
// changes a module keeps everybody from changing any source, since it may make versions of all objects.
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

// locks are the mutexes of all objects. Some objects share one.
type locks [1024]sync.Mutex

var seed = maphash.MakeSeed()

func (l *locks) of(object id.Object) *sync.Mutex {
	return &l[maphash.String(seed, string(object))%uint64(len(l))]
}

// CheckInService returns the error of Find.
func (o *Manager) CheckInService(object id.Object) error {
	_, err := o.Find(object)
	return err
}

// Current returns the source of an object or module. Errors: those of Lookup.
func (o *Manager) Current(object id.Object) (s model.Source, isModule bool, err error) {
	served, err := o.Lookup(object)
	return served.Source, served.Script == nil, err
}
