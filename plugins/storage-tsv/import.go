package storagetsv

import (
	"bytes"
	"context"
	"errors"
	"io"
	"path"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/logfile"
	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
	"github.com/dbbasic/station/sdk/storage/text"
)

// An import writes and syncs an object's files in temporary folders next to the other objects' folders. The import is
// committed by syncing the object's row in objects.tsv, after which the folders are renamed into place.
//
// The marker file incoming/{id} exists from before the first write until after the last rename. At startup, the store finishes
// a marked import if its row exists, and rolls the import back otherwise. The marker holds the sequence number and removal count of
// the deleted or removed object that the import replaces; the imported row has the same count and a higher sequence number.

func (k kind) importDir(name id.Object) string { return k.folder() + "/.import-" + string(name) }

func importMarker(name id.Object) string { return "incoming/" + string(name) }

// Import implements storage.Storage.
func (s *Store) Import(ctx context.Context, name id.Object, r io.Reader) (storage.ObjectInfo, error) {
	if _, err := id.ParseObject(string(name)); err != nil {
		return storage.ObjectInfo{}, err
	}
	if err := s.reserve(ctx, name); err != nil {
		return storage.ObjectInfo{}, err
	}
	defer s.unreserve(name)
	in := &importer{ctx: ctx, s: s, name: name, newest: logfile.NoTime}
	in.before = s.objects.get(name)
	if in.before != nil {
		v := in.before.snapshot()
		in.beforeInfo, in.tip.removals = v.ObjectInfo, v.removals
	}
	read := func() error { return archive.Read(r, in) }
	// syncFiles follows awaitFlusher, because it also makes the removal of the previous object's folders durable.
	for _, step := range []func() error{in.prepare, read, in.awaitFlusher, in.syncFiles, in.commit} {
		if err := step(); err != nil {
			return storage.ObjectInfo{}, in.failed(err)
		}
	}
	return in.tip.ObjectInfo, nil
}

// importWait is how long an import waits for another import of the same object. An aborted import may still be
// cleaning up when its client retries.
const importWait = 2 * time.Second

// reserve claims an object ID for an import.
func (s *Store) reserve(ctx context.Context, name id.Object) error {
	if err := s.enter(); err != nil {
		return err
	}
	s.leave()
	for late := time.Now().Add(importWait); ; {
		s.journalMu.Lock()
		runs := s.importing[name]
		s.importing[name] = true
		s.journalMu.Unlock()
		switch {
		case !runs:
			return nil
		case time.Now().After(late):
			return errs.New(errs.Conflict, "import_in_progress", "Object %q is already being imported.", name)
		}
		select {
		case <-time.After(roomPoll):
		case <-ctx.Done():
			return errs.Wrap(errs.Unavailable, "storage.Import", ctx.Err(), "The import was canceled before it started.")
		}
	}
}

func (s *Store) unreserve(name id.Object) {
	s.journalMu.Lock()
	defer s.journalMu.Unlock()
	delete(s.importing, name)
}

// importer is the archive.Sink of an import.
type importer struct {
	ctx  context.Context
	s    *Store
	name id.Object

	before     *object            // deleted or removed object that the import replaces, or nil
	beforeInfo storage.ObjectInfo // metadata of the deleted object being replaced

	tip    tip
	own    uint64                // highest log sequence number this station has written since it started
	boot   uint64                // highest boot number found in this station's log entries
	tables [allKinds]*vfs.Writer // nil until the table is created
	made   bool                  // the row was written, so the object may exist

	closed []logfile.Name // full log files
	active logfile.Name   // name of log.tsv; zero if the file has no entries
	newest int64          // running maximum of the entry times
}

// failed rolls back an uncommitted import and returns the error to report.
func (in *importer) failed(err error) error {
	if in.made {
		return err
	}
	for _, w := range in.tables {
		if w != nil {
			w.Close()
		}
	}
	err = errors.Join(err, in.s.dropImport(in.name))
	if fe, ok := errors.AsType[vfs.SyncError](err); ok {
		in.s.failStop(fe)
	}
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return e
	}
	return errs.Wrap(errs.Unavailable, "storage.Import", err, "%s. Object %q was not imported.", vfs.Describe(err), in.name)
}

// write creates and syncs a file with the given content.
func (in *importer) write(name string, content io.Reader) error {
	w, err := vfs.NewWriter(in.s.fs, name)
	if err != nil {
		return err
	}
	if _, err := io.Copy(w, content); err != nil {
		w.Close()
		return err
	}
	return in.finish(w)
}

// prepare creates the import marker, and removes the folders of an earlier attempt.
func (in *importer) prepare() error {
	if err := in.s.fs.Mkdir("incoming"); err != nil {
		return err
	}
	marker := appendWithRemovals(nil, in.beforeInfo.Sequence, in.tip.removals)
	if err := in.write(importMarker(in.name), bytes.NewReader(marker)); err != nil {
		return err
	}
	if err := errors.Join(in.s.fs.SyncDir("incoming"), in.s.fs.SyncDir(".")); err != nil {
		return err
	}
	for k := range allKinds {
		if err := in.s.removeTree(k.importDir(in.name)); err != nil {
			return err
		}
	}
	return nil
}

// Begin implements archive.Sink.
func (in *importer) Begin(h archive.Header) error {
	if err := h.CheckReplace(in.beforeInfo); err != nil {
		return err
	}
	in.tip.ObjectInfo = storage.ObjectInfo{
		Object:      in.name,
		Incarnation: h.Incarnation,
		Sequence:    h.Sequence,
		Position:    h.Position,
		Head:        h.Head,
		Forgotten:   h.Forgotten,
		Due:         storage.Held,
	}
	return in.beginTable(stateKind)
}

// ensureTable creates a table and its folder when they are first needed.
func (in *importer) ensureTable(k kind) error {
	if in.tables[k] != nil {
		return nil
	}
	return in.beginTable(k)
}

// size returns the size of a table, or 0 if it was not needed.
func (in *importer) size(k kind) int64 {
	if in.tables[k] == nil {
		return 0
	}
	return in.tables[k].Size
}

func (in *importer) beginTable(k kind) (err error) {
	if err := in.s.fs.Mkdir(k.importDir(in.name)); err != nil {
		return err
	}
	t := (&object{id: in.name}).table(k)
	name := path.Base(t.name)
	if k == stateKind {
		name = base.file()
	}
	in.tables[k], err = vfs.NewWriter(in.s.fs, k.importDir(in.name)+"/"+name)
	if err == nil {
		_, err = io.WriteString(in.tables[k], t.header)
	}
	return err
}

// closeLog closes log.tsv if it is full, as a checkpoint would.
func (in *importer) closeLog() error {
	if in.tables[logKind].Size < in.s.logSize {
		return nil
	}
	if err := in.finish(in.tables[logKind]); err != nil {
		return err
	}
	dir := logKind.importDir(in.name) + "/"
	if err := in.s.fs.Rename(dir+"log.tsv", dir+in.active.Base()+".tsv"); err != nil {
		return err
	}
	in.closed, in.active = append(in.closed, in.active), logfile.Name{}
	return in.beginTable(logKind)
}

func (in *importer) finish(w *vfs.Writer) error { return w.Finish() }

// line appends a line and its checksum to a table.
func (in *importer) line(k kind, line []byte) error {
	_, err := in.tables[k].Write(text.Seal(line, 0))
	return err
}

// State implements archive.Sink.
func (in *importer) State(c storage.StateChange) error {
	in.tip.high = max(in.tip.high, c.Stamp.Time)
	return in.line(stateKind, text.AppendChange(nil, &c))
}

// Version implements archive.Sink.
func (in *importer) Version(v storage.Version) error {
	if err := in.ensureTable(versionKind); err != nil {
		return err
	}
	in.tip.Head, in.tip.Hash = v.Number, v.Hash
	if err := in.write(versionKind.importDir(in.name)+"/"+versionFile(v.Number), bytes.NewReader(v.Text)); err != nil {
		return err
	}
	return in.line(versionKind, text.AppendVersion(nil, &v))
}

// File implements archive.Sink.
func (in *importer) File(f storage.File, content io.Reader) error {
	if err := in.ensureTable(fileKind); err != nil {
		return err
	}
	in.tip.high = max(in.tip.high, f.Stamp.Time)
	if !f.Deleted {
		if err := in.write(fileKind.importDir(in.name)+"/"+diskName(f.Name), content); err != nil {
			return err
		}
	}
	return in.line(fileKind, text.AppendFile(nil, &f))
}

// Entry implements archive.Sink.
func (in *importer) Entry(e storage.Entry) error {
	if err := in.ctx.Err(); err != nil {
		return errs.Wrap(errs.Unavailable, "storage.Import", err, "The import was canceled before it finished.")
	}
	if err := in.ensureTable(logKind); err != nil {
		return err
	}
	if e.ID.Station == in.s.station {
		in.boot = max(in.boot, e.ID.Boot)
		if e.ID.Boot == in.s.boot {
			in.own = max(in.own, e.ID.Sequence)
		}
	}
	in.newest = max(in.newest, logfile.Micro(e.Time))
	if in.active == (logfile.Name{}) {
		in.active = logfile.After(in.closed, in.newest)
	}
	if err := in.line(logKind, text.AppendEntry(nil, &e)); err != nil {
		return err
	}
	return in.closeLog()
}

// syncFiles makes all imported files and their names durable.
func (in *importer) syncFiles() error {
	if _, err := in.tables[stateKind].Write(appendSeal(nil, in.tables[stateKind].Size)); err != nil {
		return err
	}
	for k := range allKinds {
		if err := in.s.fs.SyncDir(k.folder()); err != nil { // even without a table, so that a removed folder cannot reappear
			return err
		}
		if in.tables[k] == nil {
			continue
		}
		if err := in.finish(in.tables[k]); err != nil {
			return err
		}
		if err := in.s.fs.SyncDir(k.importDir(in.name)); err != nil {
			return err
		}
	}
	return nil
}

// dropImport removes the files of an unfinished import.
func (s *Store) dropImport(name id.Object) error {
	for k := range allKinds {
		if err := s.removeTree(k.importDir(name)); err != nil {
			return err
		}
		if err := s.fs.SyncDir(k.folder()); err != nil { // must be durable before the marker is removed
			return err
		}
	}
	return vfs.UnlessMissing(s.fs.Remove(importMarker(name)))
}

// removeTree removes a folder and the files in it. It does not recurse.
func (s *Store) removeTree(dir string) error {
	names, err := s.fs.ReadDir(dir)
	if err != nil {
		return vfs.UnlessMissing(err)
	}
	for _, n := range names {
		if err := s.fs.Remove(dir + "/" + n); err != nil {
			return err
		}
	}
	return s.fs.Remove(dir)
}
