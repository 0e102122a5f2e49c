package storagetsv

import (
	"cmp"
	"context"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/dbbasic/station/plugins/storage-tsv/record"
	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
	"github.com/dbbasic/station/sdk/storage/text"
)

// Export implements storage.Storage: a view of the object, which is written while
// the object goes on.
func (s *Store) Export(_ context.Context, name id.Object) (io.ReadCloser, error) {
	return reading(s, "storage.Export", name, nil, func(o *object) (io.ReadCloser, error) {
		if s.objects.get(name) == nil {
			return nil, errs.New(errs.NotFound, "", "There is no object %q.", name)
		}
		e, err := s.openExport(o)
		if s.unsealed(o, err) {
			e, err = s.openExport(o)
		}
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

// export is an object at one moment, with what is needed to write it.
type export struct {
	view
	s        *Store
	o        *object
	state    []storage.StateChange
	log      *logView
	versions []storage.Version    // newest first, pending ones with their texts
	files    []storage.FileChange // pending ones with their uploads, which the flusher may have renamed since

	// Guarded by o.files.
	held  map[string]vfs.File // what the flusher was about to take away
	lost  error               // why there is no more of that
	begun string              // the last file of which the bytes were opened: they are written by name
}

// maxHeld is how many files an export keeps open because they were changed before it
// came to them. The others are opened when they are written.
const maxHeld = 512

// openExport takes the view. While it holds the object's lock nothing is
// flushed, and what is committed meanwhile is behind the view. The bytes of files are
// opened when they are written, or by the flusher before it changes them: an object
// may have more files than a process descriptors.
func (s *Store) openExport(o *object) (*export, error) {
	o.files.Lock()
	defer o.files.Unlock()
	e := &export{view: o.snapshot(), s: s, o: o, held: map[string]vfs.File{}}
	v, err := s.viewState(o, e.view)
	if err != nil {
		return nil, err
	}
	defer v.close()
	if err := s.eachKept(v, func(c storage.StateChange) { e.state = append(e.state, c) }); err != nil {
		return nil, err
	}
	if e.versions, err = s.versionsIn(o, &e.view, 0, math.MaxInt); err != nil {
		return nil, err
	}
	if e.files, err = s.listFiles(o.table(fileKind), &e.view); err != nil {
		return nil, err
	}
	if e.log, err = s.viewLog(o, e.view); err == nil {
		o.exports = append(o.exports, e)
	}
	return e, err
}

func (e *export) file(name string) (i int, there bool) {
	return slices.BinarySearchFunc(e.files, name, func(f storage.FileChange, name string) int { return strings.Compare(f.Name, name) })
}

// hold opens the bytes of the files of the view that are about to be changed, with
// o.files held, for an export that has not come to them.
func (e *export) hold(changes []*storage.FileChange) {
	if e.o.snapshot().Incarnation != e.Incarnation {
		return // its files are gone
	}
	for _, c := range changes {
		_, held := e.held[c.Name]
		i, inView := e.file(c.Name)
		switch {
		case held || e.lost != nil || !inView || e.files[i].Deleted || c.Name <= e.begun:
		case !c.Deleted && c.Upload == e.files[i].Upload: // the view's own bytes get their name
		case len(e.held) >= maxHeld:
			e.lost = errGone
		default:
			e.held[c.Name], e.lost = e.s.openBytes(e.o, &e.files[i])
		}
	}
}

// content gives the bytes of the next file, which it checks as ReadFile does.
func (e *export) content(f *storage.File) (io.ReadCloser, error) {
	e.o.files.Lock()
	defer e.o.files.Unlock()
	e.begun = f.Name
	c, held := e.held[f.Name]
	delete(e.held, f.Name)
	switch {
	case held:
	case e.lost != nil:
		return nil, e.lost
	case e.o.snapshot().Incarnation != e.Incarnation:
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

func (e *export) close() {
	e.o.files.Lock()
	defer e.o.files.Unlock()
	e.o.exports = slices.DeleteFunc(e.o.exports, func(other *export) bool { return other == e })
	e.log.close()
	for _, f := range e.held {
		if f != nil {
			_ = f.Close() // it was read
		}
	}
}

// write writes the archive.
func (e *export) write(w io.Writer) error {
	a, err := archive.NewWriter(w, archive.Header{
		Object: e.o.id, Incarnation: e.Incarnation, Sequence: e.Sequence, Head: e.Head, Forgotten: e.Forgotten,
	})
	if err != nil {
		return err
	}
	slices.Reverse(e.versions)
	files := make([]storage.File, 0, len(e.files))
	for _, f := range e.files {
		files = append(files, f.File)
	}
	for _, step := range []func() error{
		func() error { return a.State(e.state) },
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

// source gives the text of a version.
func (e *export) source(number uint64) ([]byte, error) {
	i, _ := slices.BinarySearchFunc(e.versions, number, func(v storage.Version, n uint64) int { return cmp.Compare(v.Number, n) })
	if v := e.versions[i]; v.Text != nil {
		return v.Text, nil
	}
	return e.s.versionText(e.o, e.Incarnation, &e.versions[i])
}

// entries writes the log, which may have become shorter since the view was taken.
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
