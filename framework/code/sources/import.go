package sources

import (
	"context"
	"errors"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
)

// Imports is the code store's side of a restore. The caller stores an object's modules with RestoreModule, calls Reserve, imports the
// object into storage, and then calls Adopt or Cancel. The object is reserved rather than locked, so that a long import does not block
// other objects and modules.
type Imports struct{ m *Manager }

// Link returns a script that can require only the given modules. It stores nothing.
func (in *Imports) Link(object id.Object, text []byte, modules luahost.Modules) *Script {
	in.m.linking.RLock()
	defer in.m.linking.RUnlock()
	s := in.m.script(UsualPath(object), text)
	s.modules = modules
	return s
}

// Holder returns a function that turns the pins of an imported version into pins that skip the newer module versions that exist now.
func (in *Imports) Holder() func([]storage.Use) []storage.Use {
	in.m.linking.RLock()
	defer in.m.linking.RUnlock()
	newest := in.m.modules // the maps are copy-on-write
	return newest.holding
}

// checkNotImporting returns errs.Conflict if an import has reserved the object.
func (o *Manager) checkNotImporting(object id.Object) error {
	if _, busy := o.importing.Load(object); busy {
		return errs.New(errs.Conflict, "import_in_progress", "The object %q is being imported.", object)
	}
	return nil
}

// registered returns an object's source record from the registry, or the zero value if there is none.
func (o *Manager) registered(object id.Object) (s registry.Source) {
	if o.Registry != nil {
		s, _ = o.Registry.Source(object)
	}
	return s
}

// Reserve reserves the ID of an object that does not exist, so that nothing else can create the object. If replace is set, it deletes any
// existing object first. If the ID was used before, Reserve returns the position from which the imported object continues.
func (in *Imports) Reserve(ctx context.Context, object id.Object, replace bool) (archive.After, error) {
	after, err := in.reserve(ctx, object, replace)
	if err == nil && replace {
		in.m.await(ctx, object, 0)
	}
	return after, err
}

func (in *Imports) reserve(ctx context.Context, object id.Object, replace bool) (after archive.After, err error) {
	known := in.m.registered(object)
	if known.Deleted { // this station may not have applied the deletion yet
		if err := in.m.followOne(ctx, known); err != nil {
			return after, err
		}
	}
	defer in.m.lock(location{object: object})()
	if err := in.m.checkNotImporting(object); err != nil {
		return after, err
	}
	if _, err := in.m.locateObject(ctx, object); err != nil {
		return after, err
	}
	if replace {
		if in.m.frozen.Load() != nil { // the deployment would save its script over the restored one
			return after, errFrozen
		}
		if err := in.m.deleteLocked(ctx, object, ""); err != nil && !errs.Is(err, errs.NotFound) {
			return after, err
		}
		known = in.m.registered(object)
	}
	info, err := in.m.Kernel.Info(ctx, object)
	if err != nil {
		return after, err
	}
	_, missing := in.m.Lookup(object)
	if missing == nil || info.Hash != "" || known.Version.Number > 0 && !known.Deleted && !known.Removed {
		return after, errs.New(errs.Conflict, "object_exists", "The object %q already exists.", object)
	}
	switch {
	case known.Deleted:
		l, _ := in.m.Registry.Ownership(object)
		info.Head = max(info.Head, known.Version.Number)
		after = lineage.ImportAfter(info, known.Incarnation, l.Epoch+1)
	case info.Sequence > 0:
		after = lineage.ImportAfter(info, lineage.IncarnationOf(info.Incarnation), 0)
	}
	in.m.importing.Store(object, true)
	return after, nil
}

// SetRemoved records that a reserved object's versions up to head, which may be 0, are out of service. Call it before storage completes
// the import, so that a crash cannot put those versions into service.
func (in *Imports) SetRemoved(ctx context.Context, object id.Object, head uint64) error {
	ctx, cancel := context.WithTimeout(ctx, RetryTime)
	defer cancel()
	return in.m.catalog.setRemoved(ctx, object, head)
}

// Cancel ends the reservation of an object for which nothing was stored.
func (in *Imports) Cancel(object id.Object) {
	defer in.m.lock(location{object: object})()
	in.m.importing.Delete(object)
}

// Adoption describes a reserved object whose complete archive was sent to storage.
type Adoption struct {
	Object  id.Object
	From    id.Object // the ID in the archive
	Removed bool      // the object stays out of service
	Err     error     // nil if storage has confirmed the import; otherwise the error that left the outcome unknown
}

// Adopted is the result of Imports.Adopt.
type Adopted struct {
	Head   uint64 // the number of the newest version
	Paused int    // number of jobs and schedules that are paused until an operator resumes them
	Notes  []Note // see CheckRestored
}

// Adopt ends a reservation and puts the imported object into service, even if ctx is canceled. It returns errs.Unavailable if nothing was
// imported, and errs.Unknown if storage cannot tell.
func (in *Imports) Adopt(ctx context.Context, how Adoption) (Adopted, error) {
	done, err := in.adopt(ctx, how)
	if err == nil {
		s, _ := in.m.Find(how.Object) // zero if it was restored out of service
		in.m.await(ctx, how.Object, s.Version)
	}
	return done, err
}

func (in *Imports) adopt(ctx context.Context, how Adoption) (done Adopted, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), RetryTime)
	defer cancel()
	object := how.Object
	defer in.m.lock(location{object: object})()
	in.m.importing.Delete(object)
	var info storage.ObjectInfo
	err = Retry(ctx, func() (err error) { info, err = in.m.Kernel.Imported(ctx, object); return err })
	if err == nil && info.Hash == "" {
		return done, errs.Wrap(errs.Unavailable, "sources.Import", how.Err,
			"Storage failed during the import of %q, and nothing was imported. Try again.", object)
	}
	if err == nil {
		in.m.Kernel.Thaw(object)
		info.Object = object
		err = Retry(ctx, func() error { return in.serveImported(ctx, info, how, &done) })
	}
	if in.m.markStale(object, err) != nil {
		return done, errs.Wrap(errs.Unknown, "sources.Import", errors.Join(err, how.Err),
			"It is unknown whether the object %q was imported. Check again when storage is available.", object)
	}
	done.Head = info.Head
	s, _ := in.m.Find(object) // zero if it was restored out of service
	in.m.Log.Info("object was imported", "object", object, "from", how.From, "path", s.Path, "version", s.Version)
	if s.Script != nil {
		done.Notes = in.m.CheckRestored(ctx, object)
	}
	return done, nil
}

// serveImported puts a stored object into service and counts its paused jobs.
func (in *Imports) serveImported(ctx context.Context, info storage.ObjectInfo, how Adoption, done *Adopted) error {
	if err := in.m.register(ctx, info.Object); err != nil {
		return err
	}
	if how.Removed {
		return nil
	}
	if err := in.m.load(ctx, info); err != nil {
		return err
	}
	s, err := in.m.Find(info.Object)
	if err != nil {
		return err
	}
	if in.m.Instances != nil {
		in.m.Instances.Recheck(s.Object)
	}
	done.Paused, err = scheduler.Queue{Kernel: in.m.Kernel}.PausedJobs(ctx, s.Object, how.From)
	if errs.Is(err, errs.Source) || errors.Is(err, migration.ErrPending) { // the jobs stay paused, uncounted
		return nil
	}
	return err
}

// Sync waits until this station's copy of the registry, if any, has all committed changes.
func (in *Imports) Sync(ctx context.Context) error {
	if in.m.Registry == nil {
		return nil
	}
	return in.m.Registry.Sync(ctx)
}
