package storagetsv

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/record"
	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
	"github.com/dbbasic/station/sdk/storage/text"
)

// Export implements storage.Storage. It streams a snapshot, so the object can keep changing during the export.
func (s *Store) Export(_ context.Context, name id.Object) (io.ReadCloser, error) {
	return reading(s, "storage.Export", name, nil, func(o *object) (io.ReadCloser, error) {
		e, err := s.openExport(o)
		if err != nil {
			return nil, err
		}
		r, w := io.Pipe()
		go func() {
			defer e.close()
			err := e.write(w)
			if err != nil {
				err = s.readError("storage.Export", name, err)
			}
			w.CloseWithError(err)
		}()
		return r, nil
	})
}

// export is a snapshot of an object that is being written as an archive.
type export struct {
	view
	s        *Store
	o        *object
	state    *stateView
	log      *logView
	versions []storage.Version    // newest first; pending versions include their source
	files    []storage.FileChange // pending files include their upload IDs; the flusher may since have renamed the uploads

	// Guarded by o.files.
	held  map[string]vfs.File // files opened just before the flusher replaced or removed them
	lost  error               // why a file could not be held
	begun string              // name of the last file opened; files are exported in name order
}

// maxHeld limits the number of files that an export keeps open. A file is kept open if it changes before it has been exported.
// All other files are opened on demand.
const maxHeld = 512

// openExport takes the snapshot while holding o.files, which blocks flushes. Concurrent commits are not part of the
// snapshot. An object can have more files than the process has file descriptors, so each file is opened only when it is
// exported or when the flusher is about to change it.
func (s *Store) openExport(o *object) (_ *export, err error) {
	o.files.Lock()
	defer o.files.Unlock()
	e := &export{view: o.snapshot(), s: s, o: o, held: map[string]vfs.File{}}
	if !e.exists() {
		return nil, errs.New(errs.NotFound, "", "Object %q does not exist.", o.id)
	}
	e.state, err = s.viewState(o, e.view)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			e.state.close()
		}
	}()
	e.versions, err = s.versionsIn(o, &e.view, 0, math.MaxInt)
	if err != nil {
		return nil, err
	}
	e.files, err = s.listFiles(o.table(fileKind), &e.view)
	if err != nil {
		return nil, err
	}
	e.log, err = s.viewLog(o, e.view)
	if err == nil {
		o.exports = append(o.exports, e)
	}
	return e, err
}

func (e *export) file(name string) (i int, there bool) {
	return slices.BinarySearchFunc(e.files, name, func(f storage.FileChange, name string) int { return strings.Compare(f.Name, name) })
}

// hold opens the files that are about to change, if the export has yet to read them. The caller holds o.files.
func (e *export) hold(changes []*storage.FileChange) {
	if e.o.snapshot().edition() != e.edition() {
		return // the exported incarnation's files are gone
	}
	for _, c := range changes {
		_, held := e.held[c.Name]
		i, inView := e.file(c.Name)
		switch {
		case held || e.lost != nil || !inView || e.files[i].Deleted || c.Name <= e.begun:
		case !c.Deleted && c.Upload == e.files[i].Upload: // the snapshot's own upload is being renamed into place
		case len(e.held) >= maxHeld:
			e.lost = errGone
		default:
			e.held[c.Name], e.lost = e.s.openBytes(e.o, &e.files[i])
		}
	}
}

// content opens the next file. Like ReadFile, it verifies the content.
func (e *export) content(f *storage.File) (io.ReadCloser, error) {
	e.o.files.Lock()
	defer e.o.files.Unlock()
	e.begun = f.Name
	defer delete(e.held, f.Name)
	return e.open(f)
}

// open returns a reader for a file. The caller holds o.files.
func (e *export) open(f *storage.File) (io.ReadCloser, error) {
	c, held := e.held[f.Name]
	switch {
	case held:
	case e.lost != nil:
		return nil, e.lost
	case e.o.snapshot().edition() != e.edition():
		return nil, errGone
	default:
		var err error
		i, _ := e.file(f.Name)
		if c, err = e.s.openBytes(e.o, &e.files[i]); err != nil {
			return nil, err
		}
	}
	return e.s.fileReader(e.o, f, c, 0)
}

// verify reads a file without exporting it. It skips a held file, which can be opened only once and is not part of the next export.
func (e *export) verify(f *storage.File) error {
	e.o.files.Lock()
	if _, held := e.held[f.Name]; held || f.Deleted {
		e.o.files.Unlock()
		return nil
	}
	r, err := e.open(f)
	e.o.files.Unlock()
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, r)
	return errors.Join(err, r.Close())
}

// salvage returns the files that are readable, and replaces each lost source with a script that raises an error. Omitting the version
// instead would make a restored object run older code. An archive lists its contents before it includes them, so salvage has to read
// everything in advance. It does so only for an object that is known to have a loss.
func (e *export) salvage() (files []storage.File, err error) {
	of := owner{e.o.id, e.edition()}
	if n := len(e.versions); e.Hash != "" && (n == 0 || e.versions[n-1].Number < e.Head) {
		name := e.o.table(versionKind).name
		e.s.noteLoss(of, name, lostLines, name+" lacks the newest version")
		e.versions = append(e.versions, storage.Version{Number: e.Head, Time: time.Unix(0, 0), Author: "station", Hash: e.Hash})
	}
	for _, f := range e.files {
		files = append(files, f.File)
	}
	if e.s.losses.count(of) == 0 {
		return files, nil
	}
	unreadable := map[string]bool{}
	for i := range e.versions {
		v := &e.versions[i]
		if _, err := e.source(v.Number); errs.Is(err, errs.Corrupt) {
			unreadable[versionPath(e.o, v.Number)] = true
			v.Text = []byte("error(\"The source of this version was lost. Save the script again.\")\n")
			v.Hash, v.Uses = storage.Hash(v.Text), nil
		} else if err != nil {
			return nil, err
		}
	}
	for i := range files {
		if err := e.verify(&files[i]); errs.Is(err, errs.Corrupt) {
			unreadable[e.o.filePath(files[i].Name)] = true
		} else if err != nil {
			return nil, err
		}
	}
	e.s.losses.keepAccepted(of, unreadable)
	return slices.DeleteFunc(files, func(f storage.File) bool { return unreadable[e.o.filePath(f.Name)] }), nil
}

func (e *export) close() {
	e.o.files.Lock()
	defer e.o.files.Unlock()
	e.o.exports = slices.DeleteFunc(e.o.exports, func(other *export) bool { return other == e })
	e.state.close()
	e.log.close()
	for _, f := range e.held {
		if f != nil {
			_ = f.Close() // read-only
		}
	}
}

// write writes the archive.
func (e *export) write(w io.Writer) error {
	a, err := archive.NewWriter(w, archive.Header{
		Object: e.o.id, Incarnation: e.Incarnation, Head: e.Head, Forgotten: e.Forgotten,
		Sequence: max(e.Sequence, 1), // 0 in a rebuilt row
	})
	if err != nil {
		return err
	}
	slices.Reverse(e.versions)
	files, err := e.salvage()
	if err != nil {
		return err
	}
	for _, step := range []func() error{
		func() error { return e.keys(a) },
		func() error { return a.Versions(e.versions, e.source) },
		func() error { return a.Files(files, e.content) },
		func() error { return e.entries(a) },
		a.Close,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// keys writes the state.
func (e *export) keys(a *archive.Writer) error {
	each := func(add func(storage.StateChange) error) error { return e.s.eachKept(e.state, add) }
	err := a.StreamState(each)
	if !e.s.unsealed(e.o, err) {
		return err
	}
	for i := range e.state.files {
		e.state.files[i].sorted = false
	}
	return a.StreamState(each)
}

// source returns the source code of a version.
func (e *export) source(number uint64) ([]byte, error) {
	i, _ := slices.BinarySearchFunc(e.versions, number, func(v storage.Version, n uint64) int { return cmp.Compare(v.Number, n) })
	if v := e.versions[i]; v.Text != nil {
		return v.Text, nil
	}
	return e.s.versionText(e.o, e.edition(), &e.versions[i])
}

// entries writes the log, which may have been trimmed since the snapshot was taken.
func (e *export) entries(a *archive.Writer) error {
	for i := range e.log.last() + 1 {
		f, err := e.log.open(i)
		if err != nil {
			return err
		}
		err = e.s.eachLine(logTable(f.path), f.r, record.ReadForward(f.r, 0, f.size), func(r row) (bool, error) {
			entry, ok := text.ParseEntry(r.cols, r.how)
			if !ok {
				return false, nil
			}
			return true, a.Entry(&entry)
		})
		if err != nil {
			return err
		}
		e.log.done(i)
	}
	return nil
}
