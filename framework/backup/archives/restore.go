package archives

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/framework/internal/retryable"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
)

// ModuleNumbers maps the version numbers of modules in a backup to their numbers on this station.
type ModuleNumbers map[id.Object]map[uint64]uint64

// translate replaces the backup's module version numbers in uses with this station's, where the version was restored.
func (n ModuleNumbers) translate(uses []storage.Use) {
	for i, u := range uses {
		uses[i].Version, uses[i].Skips = cmp.Or(n[u.Module][u.Version], u.Version), 0
	}
}

// Restoration describes how to restore an object.
type Restoration struct {
	Object       id.Object
	Path         string // of the script, relative to the scripts folder
	Head         uint64 // see Inspection
	Removed      bool   // the object stays out of service
	Replace      bool   // an existing object is deleted first
	WithoutHosts bool   // the object does not serve the host names that its script declares
	Modules      ModuleNumbers
	Renumbered   uint64 // for an instance, what the restore has added to its script's version numbers above Kept
	Foreign      bool   // for an instance, the export's version numbers are those of another script

	First, Kept uint64    // the versions from First up to Kept keep their numbers; see KeptVersions
	Exported    hlc.Time  // the export has all changes up to this time
	Moves       id.Object // if set, the instance is no copy, but takes the place of this one; it stays frozen and fenced
	Life        string    // of an instance that is restored under another ID
}

// Imported is the result of Manager.Restore.
type Imported struct {
	Renumbered uint64         // the amount that was added to the version numbers above Restoration.Kept
	Paused     int            // number of jobs and schedules that are paused until an operator resumes them
	Notes      []sources.Note // see sources.Manager.CheckRestored
}

// Restore atomically creates an object from an export that Inspect has accepted. The caller must first store the object's modules with
// RestoreModule. The object is durable, and in service unless how.Removed is set, when Restore returns. An error from r is returned
// unchanged, and ctx need not have a deadline. After errs.Unknown, the object might or might not have been created. If how.Replace is set,
// the existing object may have been deleted even if Restore fails.
func (m *Manager) Restore(ctx context.Context, how Restoration, r io.Reader) (done Imported, err error) {
	if m.code.Homes == nil || !m.code.Shared && !how.Object.IsInstance() { // on Raft, an import makes this station the home
		return m.importHere(ctx, how, r)
	}
	err = m.routedImport(ctx, how.Object, how, r, func(result Imported) { done = result })
	return done, err
}

// importRouted imports an object whose home is this station.
func (m *Manager) importRouted(ctx context.Context, object id.Object, how Restoration, r io.Reader, emit func(Imported)) error {
	if !object.IsInstance() {
		if err := m.code.Imports.RegisterOrphan(ctx, object); err != nil {
			return err
		}
	}
	done, err := m.importHere(ctx, how, r)
	emit(done)
	return err
}

// importHere validates and stores an archive on this station.
func (m *Manager) importHere(ctx context.Context, how Restoration, r io.Reader) (Imported, error) {
	object, imports := how.Object, m.code.Imports
	if err := reserved.Check(object); err != nil {
		return Imported{}, err
	}
	if err := imports.Sync(ctx); err != nil { // another station may have created the object while this one was down
		return Imported{}, err
	}
	boot, err := m.store.Boot(ctx)
	if err != nil {
		return Imported{}, err
	}
	e := &validator{code: m.code, object: object, boot: boot.Number, restore: how, hold: imports.Holder()}
	if object.IsInstance() {
		return m.importInstance(ctx, e, r)
	}
	e.after, err = imports.Reserve(ctx, object, how.Replace)
	if err != nil {
		return Imported{}, err
	}
	if e.after != (archive.After{}) {
		// Number new versions above the backup's newest version, so that a number that the operator saw in the backup never refers to
		// different code.
		e.after.Head = max(e.after.Head, how.Head)
	}
	sent, err := m.streamArchive(ctx, object, r, e)
	if err != nil && (!sent || !retryable.Storage(err)) {
		imports.Cancel(object)
		return Imported{}, blameArchive(err)
	}
	done, err := imports.Adopt(ctx, sources.Adoption{Object: object, From: e.header.Object, Removed: how.Removed, Err: err})
	if err != nil {
		return Imported{}, err
	}
	result := Imported{Paused: done.Paused, Notes: done.Notes}
	if how.Kept < how.Head {
		result.Renumbered = done.Head - how.Head
	}
	return result, nil
}

// importInstance is importHere for an instance. It also works while the script is out of service.
func (m *Manager) importInstance(ctx context.Context, e *validator, r io.Reader) (done Imported, err error) {
	s, missing := m.code.Find(e.object)
	earlier, err := m.code.Instances.Retirement(ctx, e.object)
	if !earlier.Until.IsZero() { // otherwise the cleanup after a tenant's deletion could delete the instances that are restored next
		_, err = m.code.Instances.ProcessMarks(ctx, e.object)
	}
	if err != nil && !errs.Is(err, errs.Corrupt) { // damaged data must not block its own repair
		return done, err
	}
	err = m.code.Kernel.ReplaceInstance(ctx, e.object, e.restore.Replace, func(after archive.After) error {
		e.after = after
		sent, err := m.streamArchive(ctx, e.object, r, e)
		if sent && retryable.Storage(err) {
			return errs.Wrap(errs.Unknown, "archives.Import", err,
				"It is unknown whether the object %q was imported. Check again when storage is available.", e.object)
		}
		return blameArchive(err)
	})
	if err != nil {
		return done, err
	}
	if e.restore.Replace {
		resetting, cancel := context.WithTimeout(ctx, sources.RetryTime)
		m.code.Instances.ResetMounted(resetting, e.object) // only disconnects listeners, and logs a failure
		cancel()
	}
	unlimited := context.WithoutCancel(ctx)
	ctx, cancel := context.WithTimeout(unlimited, sources.RetryTime)
	defer cancel()
	if e.header.Object != e.object {
		if err := m.code.Instances.Renamed(ctx, e.object, e.restore.Life, earlier); err != nil {
			return done, err
		}
	}
	if e.restore.Moves != "" {
		return done, m.code.Instances.Fence(unlimited, e.object) // waits until a replica has copied all of the data
	}
	m.code.Kernel.Thaw(e.object)
	if err := m.code.Instances.Imported(ctx, e.object); err != nil || missing != nil {
		return done, err
	}
	done.Notes = append(m.code.CheckRestored(ctx, e.object), m.checkSkippedMigrations(ctx, s.Script, e)...)
	done.Paused, err = scheduler.Queue{Kernel: m.code.Kernel}.PausedJobs(ctx, e.object, e.header.Object)
	if errs.Is(err, errs.Source) { // the jobs stay paused, uncounted
		return done, nil
	}
	return done, err
}

// checkSkippedMigrations warns of each migration that a restored instance has missed, and that its script no longer lists. An instance that
// is newer than the script's marker does not have that marker either, but does not need the migration.
func (m *Manager) checkSkippedMigrations(ctx context.Context, script *sources.Script, e *validator) (notes []sources.Note) {
	p, _ := script.Instances() // CheckRestored reports a script that does not load
	if p == nil || e.recorded == nil {
		return nil
	}
	q := storage.StateQuery{Object: e.object.Script(), Prefix: keyspace.Migration, Limit: storage.MaxPage}
	markers, err := m.code.Kernel.Directory.State(ctx, q)
	if err != nil {
		message := fmt.Sprintf("The migrations of %s were not checked: %s", e.object, errs.From(err).Text())
		return []sources.Note{{Warning: true, Message: message}}
	}
	for _, marker := range markers.Items {
		name, _ := migration.NameOf(marker.Key)
		if slices.Contains(p.Migrations, name) || slices.Contains(e.markers, marker.Key) || marker.Stamp.Time < e.recorded.Time {
			continue
		}
		notes = append(notes, sources.Note{Warning: true, Message: fmt.Sprintf(
			"%s has not run the migration %s, which its script no longer lists, so its data may be in an old format.", e.object, name)})
	}
	return notes
}

// blameArchive converts an error about invalid data, which is the fault of the client's archive and not of local storage.
func blameArchive(err error) error {
	if !errs.Is(err, errs.Corrupt) && !errs.Is(err, errs.Invalid) {
		return err
	}
	e := errs.From(err)
	return &errs.Error{Kind: errs.Invalid, Code: "bad_archive", Message: e.Text(), Op: "archives.Import", Err: errors.Unwrap(e)}
}

// streamArchive validates an archive while streaming it to storage. Storage creates the object only after reading to the
// end of the stream, so the end is withheld until the whole archive has been validated. sent reports whether storage
// received the complete archive; if not, nothing was stored.
func (m *Manager) streamArchive(ctx context.Context, object id.Object, r io.Reader, e *validator) (sent bool, err error) {
	storing, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	stay := context.AfterFunc(ctx, stop)
	var before bytes.Buffer
	if after := e.after; after != (archive.After{}) {
		if e.restore.Kept > 0 && !object.IsInstance() { // storage then accepts the rewriter's numbers
			after.Head = e.restore.First - 1
		}
		if err := archive.WriteAfter(&before, after); err != nil {
			return false, err
		}
	}
	pr, pw := io.Pipe()
	stored := make(chan error, 1)
	go func() {
		w := newRewriter(e)
		edited := w.rewrite(pr, w.copyPart)
		_, err := m.store.Import(storing, object, io.MultiReader(&before, edited))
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
		err = errs.Wrap(errs.Unavailable, "archives.Import", ctx.Err(), "The import was canceled before it finished.")
	}
	if from.err != nil {
		err = from.err
	}
	if err == nil && !object.IsInstance() {
		err = m.code.Imports.SetRemoved(storing, object, e.removedHead())
	}
	if err != nil {
		_ = pw.CloseWithError(err)
		<-stored // same error as err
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
