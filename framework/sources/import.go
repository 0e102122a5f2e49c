package sources

import (
	"bytes"
	"context"
	"errors"
	"io"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/framework/scheduler"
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

// Import atomically creates an object from an archive, whichever object the archive names, and adds the modules that the station
// lacks. The object is durable and in service when Import returns. An error from r is returned unchanged, and ctx need not have a
// deadline. After errs.Unknown the object may exist.
//
// The object is reserved rather than locked, so that a slow client does not block other objects and modules.
func (o *Manager) Import(ctx context.Context, to Importer, object id.Object, r io.Reader) (Imported, error) {
	if _, err := id.ParseObject(string(object)); err != nil {
		return Imported{}, err
	}
	release, err := acquire(o.imports, "imports")
	if err != nil {
		return Imported{}, err
	}
	defer release()
	boot, err := to.Boot(ctx)
	if err != nil {
		return Imported{}, err
	}
	after, err := o.reserve(ctx, object)
	if err != nil {
		return Imported{}, err
	}
	e := &validator{o: o, object: object, boot: boot.Number, after: after}
	done, err := o.importReserved(ctx, to, object, r, e)
	if err != nil {
		if !errs.Is(err, errs.Unknown) { // else the object may be there, and needs them
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
			defer cancel()
			o.removeModules(ctx, e.added)
		}
		return Imported{}, err
	}
	done.Added, done.Different = pathsOf(e.added), e.different
	o.AwaitPeers(ctx, object, done.Version)
	return done, nil
}

// importReserved is Import for an object that is reserved, and ends that.
func (o *Manager) importReserved(ctx context.Context, to Importer, object id.Object, r io.Reader, e *validator) (Imported, error) {
	sent, err := streamArchive(ctx, to, object, r, e)
	// What was sent whole may be stored, and is then in service, whether or not the client is still there.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
	defer cancel()
	defer o.lock(location{object: object})()
	o.mu.Lock()
	delete(o.importing, object)
	o.mu.Unlock()
	if err != nil && (!sent || !transient(err)) {
		if e := errs.From(err); e.Kind == errs.Corrupt || e.Kind == errs.Invalid { // the client's to mend, and no damage here
			err = &errs.Error{Kind: errs.Invalid, Code: "bad_archive", Message: e.Text(), Op: "publish.Import", Err: errors.Unwrap(e)}
		}
		return Imported{}, err
	}
	return o.adopt(ctx, object, e, err)
}

// checkNotImporting says that an object is being imported, so that nobody else may make it.
func (o *Manager) checkNotImporting(object id.Object) error {
	o.mu.RLock()
	defer o.mu.RUnlock()
	if o.importing[object] {
		return errs.New(errs.Conflict, "import_in_progress", "The object %q is being imported.", object)
	}
	return nil
}

// reserve keeps everybody else from making an object that does not exist. It says from where the import goes on if there was one of
// that id.
func (o *Manager) reserve(ctx context.Context, object id.Object) (after archive.After, err error) {
	var known registry.Source
	if o.Registry != nil {
		if known, _ = o.Registry.Source(object); known.Deleted { // this station may not have done that yet
			if err := o.followOne(ctx, known); err != nil {
				return after, err
			}
		}
	}
	defer o.lock(location{object: object})()
	if err := o.checkNotImporting(object); err != nil {
		return after, err
	}
	at, err := o.locateObject(ctx, object)
	if err != nil {
		return after, err
	}
	info, err := o.Kernel.Info(ctx, object)
	if err != nil {
		return after, err
	}
	exists := ""
	switch _, missing := o.Lookup(object); {
	case missing == nil, known.Version.Number > 0 && !known.Deleted && !known.Removed:
		exists = "There is an object %[1]q already, with the script " + at.path + "."
	case info.Hash != "":
		exists = "The object %[1]q still has its data, although its script was removed."
	}
	if exists != "" {
		return after, errs.New(errs.Conflict, "object_exists", exists+" Delete it first (station rm %[1]s), or import under another id.", object)
	}
	switch {
	case known.Deleted:
		l, _ := o.Registry.Ownership(object)
		info.Head = max(info.Head, known.Version.Number)
		after = lineage.ImportAfter(info, known.Incarnation, l.Epoch+1)
	case info.Sequence > 0:
		after = lineage.ImportAfter(info, lineage.IncarnationOf(info.Incarnation), 0)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.importing[object] = true
	return after, nil
}

// streamArchive examines an archive and hands it to storage as it comes. The end of it is passed on once all of it
// has been found good: storage makes an object only of what it read to the end. sent says that it was
// passed on whole; an error leaves nothing if it was not.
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
		_, err := to.Import(storing, object, io.MultiReader(&before, pr))
		_ = pr.CloseWithError(err) // nobody writes to who does not read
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
		err = errs.Wrap(errs.Unavailable, "publish.Import", ctx.Err(), "The import was given up before its end.")
	}
	if from.err != nil {
		err = from.err
	}
	if err == nil {
		saving, cancel := context.WithTimeout(storing, patience)
		err = e.o.addModules(saving, e)
		cancel()
	}
	if err != nil {
		_ = pw.CloseWithError(err)
		<-stored //nolint:errcheck // it repeats err
		return false, err
	}
	_ = pw.Close()
	return true, <-stored // its answer or its death decide, however long a large log takes to be synced
}

// source remembers why r could not be read: where that is wrapped it says that the archive was cut.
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

// adopt puts an object that was imported into service, and writes its file. open is why it is not known
// whether storage has it, and nil if it has. The caller has the lock.
func (o *Manager) adopt(ctx context.Context, object id.Object, e *validator, open error) (done Imported, err error) {
	at := location{object: object, path: string(object) + ".lua"}
	var info storage.ObjectInfo
	err = Retry(ctx, func() (err error) { info, err = o.Kernel.Imported(ctx, object); return err })
	if err == nil && info.Hash == "" {
		return done, errs.Wrap(errs.Unavailable, "publish.Import", open, "Storage failed before the object %q was imported, and nothing of it was; try again.", object)
	}
	if err == nil {
		err = Retry(ctx, func() (err error) {
			if at.path, err = o.oldPath(ctx, object); err != nil {
				return err
			}
			if err := o.registerObject(ctx, at); err != nil {
				return err
			}
			if err := o.syncFile(ctx, at); err != nil {
				return err
			}
			if s, missing := o.Find(object); missing == nil { // else that is told below
				if err := o.relinkOne(ctx, s); err != nil { // the modules are those of this station
					return err
				}
				done.Jobs, done.Schedules, err = scheduler.Queue{Kernel: o.Kernel}.PausedJobs(ctx, object)
			}
			return err
		})
	}
	if err != nil {
		o.Folder.Again(at.path, retryPause)
		return done, errs.Wrap(errs.Unknown, "publish.Import", errors.Join(err, open), "Storage does not say whether the object %q was imported; look for it once storage answers.", object)
	}
	s, err := o.Find(object)
	if err != nil {
		return done, errs.Wrap(errs.Unknown, "publish.Import", err, "The object %q was imported, but a module that it needs has changed meanwhile, so it is out of service: put a source.", object)
	}
	o.Log.Info("object was imported", "object", object, "from", e.header.Object, "path", at.path, "version", s.Version)
	done.Published = Published{Version: s.Version, Hash: s.Hash, Minted: s.Version != info.Head}
	return done, nil
}
