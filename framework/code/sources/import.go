package sources

import (
	"bytes"
	"context"
	"errors"
	"io"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/framework/internal/retryable"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
)

// Importer is the storage that objects are imported into.
type Importer interface {
	Boot(ctx context.Context) (storage.Boot, error)
	Import(ctx context.Context, object id.Object, r io.Reader) (storage.ObjectInfo, error)
}

// importHere validates and stores an archive on this station. The object is reserved rather than locked, so that a long import does not
// block other objects and modules.
func (a *Archives) importHere(ctx context.Context, to Importer, how Restoration, r io.Reader) (Imported, error) {
	object := how.Object
	if err := reserved.Check(object); err != nil {
		return Imported{}, err
	}
	if err := a.syncRegistry(ctx); err != nil { // another station may have created the object while this one was down
		return Imported{}, err
	}
	boot, err := to.Boot(ctx)
	if err != nil {
		return Imported{}, err
	}
	e := &validator{o: a.m, object: object, boot: boot.Number, restore: how}
	a.m.linking.RLock()
	e.newest = a.m.modules // the maps are copy-on-write
	a.m.linking.RUnlock()
	if object.IsInstance() {
		return a.importInstance(ctx, to, e, r)
	}
	e.after, err = a.reserve(ctx, object, how.Replace)
	if err != nil {
		return Imported{}, err
	}
	if how.Replace {
		a.m.await(ctx, object, 0)
	}
	if e.after != (archive.After{}) {
		// Number new versions above the backup's newest version, so that a number that the operator saw in the backup never refers to
		// different code.
		e.after.Head = max(e.after.Head, how.Head)
	}
	done, err := a.importReserved(ctx, to, object, r, e)
	if err != nil {
		return Imported{}, err
	}
	s, _ := a.m.Find(object) // zero if it was restored out of service
	a.m.await(ctx, object, s.Version)
	return done, nil
}

// importReserved imports a reserved object and releases the reservation.
func (a *Archives) importReserved(ctx context.Context, to Importer, object id.Object, r io.Reader, e *validator) (Imported, error) {
	sent, err := streamArchive(ctx, to, object, r, e)
	// A complete archive might have been stored, in which case the object must be put into service even if the client has disconnected.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storageRetryTime)
	defer cancel()
	defer a.m.lock(location{object: object})()
	a.m.importing.Delete(object)
	if err != nil && (!sent || !retryable.Storage(err)) {
		return Imported{}, blameArchive(err)
	}
	return a.adopt(ctx, object, e, err)
}

// blameArchive converts an error about invalid data, which is the fault of the client's archive and not of local storage.
func blameArchive(err error) error {
	if !errs.Is(err, errs.Corrupt) && !errs.Is(err, errs.Invalid) {
		return err
	}
	e := errs.From(err)
	return &errs.Error{Kind: errs.Invalid, Code: "bad_archive", Message: e.Text(), Op: "sources.Import", Err: errors.Unwrap(e)}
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

// reserve reserves the ID of an object that does not exist, so that nothing else can create the object. If replace is set, it deletes any
// existing object first. If the ID was used before, reserve returns the position from which the imported object continues.
func (a *Archives) reserve(ctx context.Context, object id.Object, replace bool) (after archive.After, err error) {
	known := a.m.registered(object)
	if known.Deleted { // this station may not have applied the deletion yet
		if err := a.m.followOne(ctx, known); err != nil {
			return after, err
		}
	}
	defer a.m.lock(location{object: object})()
	if err := a.m.checkNotImporting(object); err != nil {
		return after, err
	}
	if _, err := a.m.locateObject(ctx, object); err != nil {
		return after, err
	}
	if replace {
		if a.m.frozen.Load() != nil { // the deployment would save its script over the restored one
			return after, errFrozen
		}
		if err := a.m.deleteLocked(ctx, object, ""); err != nil && !errs.Is(err, errs.NotFound) {
			return after, err
		}
		known = a.m.registered(object)
	}
	info, err := a.m.Kernel.Info(ctx, object)
	if err != nil {
		return after, err
	}
	_, missing := a.m.Lookup(object)
	if missing == nil || info.Hash != "" || known.Version.Number > 0 && !known.Deleted && !known.Removed {
		return after, errs.New(errs.Conflict, "object_exists", "The object %q already exists.", object)
	}
	switch {
	case known.Deleted:
		l, _ := a.m.Registry.Ownership(object)
		info.Head = max(info.Head, known.Version.Number)
		after = lineage.ImportAfter(info, known.Incarnation, l.Epoch+1)
	case info.Sequence > 0:
		after = lineage.ImportAfter(info, lineage.IncarnationOf(info.Incarnation), 0)
	}
	a.m.importing.Store(object, true)
	return after, nil
}

// streamArchive validates an archive while streaming it to storage. Storage creates the object only after reading to the
// end of the stream, so the end is withheld until the whole archive has been validated. sent reports whether storage
// received the complete archive; if not, nothing was stored.
func streamArchive(ctx context.Context, to Importer, object id.Object, r io.Reader, e *validator) (sent bool, err error) {
	storing, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	stay := context.AfterFunc(ctx, stop)
	var before bytes.Buffer
	if e.after != (archive.After{}) {
		if err := archive.WriteAfter(&before, e.after); err != nil {
			return false, err
		}
	}
	pr, pw := io.Pipe()
	stored := make(chan error, 1)
	go func() {
		edited := newRewriter(e).rewrite(pr)
		_, err := to.Import(storing, object, io.MultiReader(&before, edited))
		_ = edited.CloseWithError(err)
		_ = pr.CloseWithError(err) // unblocks the writer
		stored <- err
	}()
	from := &source{r: r}
	modules, rest, err := readModules(from)
	if err == nil {
		e.modules = modules
		err = archive.Read(io.TeeReader(rest, pw), e)
	}
	if err == nil {
		err = e.finish()
	}
	if err == nil && !stay() {
		err = errs.Wrap(errs.Unavailable, "sources.Import", ctx.Err(), "The import was canceled before it finished.")
	}
	if from.err != nil {
		err = from.err
	}
	if err == nil && !object.IsInstance() {
		saving, cancel := context.WithTimeout(storing, storageRetryTime)
		err = e.o.catalog.setRemoved(saving, object, e.removedHead())
		cancel()
	}
	if err != nil {
		_ = pw.CloseWithError(err)
		<-stored //nolint:errcheck // same error as err
		return false, err
	}
	_ = pw.Close()
	return true, <-stored // no timeout: syncing a large log can take a long time, and storage either responds or dies
}

// source records any read error from r, which the archive reader would otherwise report as a truncated archive.
type source struct {
	r   io.Reader
	err error
}

func (s *source) Read(b []byte) (int, error) {
	n, err := s.r.Read(b)
	if err != nil && err != io.EOF {
		s.err = err
	}
	return n, err
}

// adopt puts an imported object into service. The open parameter is nil if storage has confirmed
// the import, and otherwise holds the error that left the outcome unknown. The caller holds the object's lock.
func (a *Archives) adopt(ctx context.Context, object id.Object, e *validator, open error) (done Imported, err error) {
	var info storage.ObjectInfo
	err = Retry(ctx, func() (err error) { info, err = a.m.Kernel.Imported(ctx, object); return err })
	if err == nil && info.Hash == "" {
		return done, errs.Wrap(errs.Unavailable, "sources.Import", open,
			"Storage failed during the import of %q, and nothing was imported. Try again.", object)
	}
	if err == nil {
		a.m.Kernel.Thaw(object)
		info.Object = object
		err = Retry(ctx, func() error { return a.serveImported(ctx, info, e, &done) })
	}
	if a.m.markStale(object, err) != nil {
		return done, errs.Wrap(errs.Unknown, "sources.Import", errors.Join(err, open),
			"It is unknown whether the object %q was imported. Check again when storage is available.", object)
	}
	done.Renumbered = info.Head - e.restore.Head
	s, _ := a.m.Find(object) // zero if it was restored out of service
	a.m.Log.Info("object was imported", "object", object, "from", e.header.Object, "path", s.Path, "version", s.Version)
	if s.Script != nil {
		done.Notes = a.m.CheckRestored(ctx, object)
	}
	return done, nil
}

// serveImported puts a stored object into service and counts its paused jobs.
func (a *Archives) serveImported(ctx context.Context, info storage.ObjectInfo, e *validator, done *Imported) error {
	if err := a.m.register(ctx, info.Object); err != nil {
		return err
	}
	if e.restore.Removed {
		return nil
	}
	if err := a.m.load(ctx, info); err != nil {
		return err
	}
	s, err := a.m.Find(info.Object)
	if err != nil {
		return err
	}
	if a.m.Instances != nil {
		a.m.Instances.Recheck(s.Object)
	}
	done.Paused, err = scheduler.Queue{Kernel: a.m.Kernel}.PausedJobs(ctx, s.Object, e.header.Object)
	if errs.Is(err, errs.Source) || errors.Is(err, migration.ErrPending) { // the jobs stay paused, uncounted
		return nil
	}
	return err
}
