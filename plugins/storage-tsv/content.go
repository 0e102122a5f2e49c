package storagetsv

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

const (
	indexFile  = "index.tsv"
	indexSmall = 50 << 10 // bytes up to which an index is never rewritten
)

// diskName gives the file that holds a file's bytes: its own name, with a backslash, which no
// name has, for each slash, and with a % before it where the store has a use for that name. No
// two names give the same one.
func diskName(name string) string {
	name = strings.ReplaceAll(name, "/", `\`)
	if name[0] == '%' || name[0] == '.' || name == indexFile || strings.HasSuffix(name, ".tmp") {
		return "%" + name
	}
	return name
}

func (o *object) filePath(name string) string { return fileKind.dir(o.id) + "/" + diskName(name) }

// newestFiles gives the newest change of each name, and the uploads of the others.
func newestFiles(pending []change) (newest []*storage.FileChange, superseded []string) {
	seen := map[string]bool{}
	for i := len(pending) - 1; i >= 0; i-- {
		for k := range pending[i].files {
			f := &pending[i].files[k]
			switch {
			case !seen[f.Name]:
				seen[f.Name] = true
				newest = append(newest, f)
			case !f.Deleted:
				superseded = append(superseded, f.Upload)
			}
		}
	}
	slices.Reverse(newest)
	return newest, superseded
}

// flushFiles gives the newest upload of each name its name, removes what was
// deleted or superseded, and appends the lines of the index. All of it may be
// done again: after a failure, and after a crash in any state between.
func (s *Store) flushFiles(o *object, pending []change) error {
	newest, superseded := newestFiles(pending)
	if len(newest) == 0 {
		return nil
	}
	if err := s.readyFiles(o.id); err != nil {
		return err
	}
	for _, e := range o.exports {
		e.hold(newest)
	}
	o.touched[fileKind].names = true
	for _, u := range superseded {
		if err := s.drop(o, uploadPath(o.id, u), &mark{}); err != nil {
			return err
		}
	}
	var b []byte
	for _, f := range newest {
		var err error
		if f.Deleted {
			err = s.drop(o, o.filePath(f.Name), &mark{})
		} else {
			err = s.placeFile(o, f)
		}
		if err != nil {
			return err
		}
		start := len(b)
		b = text.Seal(text.AppendFile(b, &f.File), start)
	}
	if err := s.flushLines(o, fileKind, b); err != nil {
		return err
	}
	err := s.tidyIndex(o)
	if _, ok := errors.AsType[vfs.SyncError](err); ok || err == nil {
		return err
	}
	// What was flushed is there. A later change tries this again.
	s.log.Warn("an index could not be rewritten", "file", o.table(fileKind).name, "error", err)
	return nil
}

// placeFile renames an upload to the file's name. Where the upload is not there
// the process before has renamed it: only a later change of the name could have
// put other bytes there, and that one would be the newest. The size is compared
// because it costs nothing; whoever reads the file compares the hash.
func (s *Store) placeFile(o *object, f *storage.FileChange) error {
	from, to := uploadPath(o.id, f.Upload), o.filePath(f.Name)
	err := s.retryAfterQuarantine(o, to, &o.touched[fileKind], func() error { return vfs.UnlessMissing(s.fs.Rename(from, to)) })
	if err != nil {
		return err
	}
	c, err := s.openThere(to)
	if err != nil {
		return err
	}
	if c == nil {
		s.badContent(o, fileKind, to, "its bytes are lost: neither the file nor its upload "+f.Upload+" is there")
		return nil
	}
	defer c.Close()
	size, err := c.Size()
	if err == nil && size != f.Size {
		s.badContent(o, fileKind, to, fmt.Sprintf("it has %d bytes, %d were stored", size, f.Size))
	}
	return err
}

// badContent reports a file whose bytes are not those of which a line in a table names the hash, once.
func (s *Store) badContent(o *object, k kind, name, why string) {
	if report, _ := s.damage.note(name, 0); report {
		s.log.Warn("damage: a file is not what was stored", "file", name, "index", o.table(k).name, "why", why)
	}
}

// tidyIndex rewrites an index, sorted and without what is stale, when it has doubled.
// Lines that cannot be read stay.
func (s *Store) tidyIndex(o *object) error {
	size := o.touched[fileKind].size
	if size <= max(o.indexed, indexSmall) {
		return nil
	}
	o.indexed = 2 * size // also where this fails
	t := o.table(fileKind)
	b := []byte(t.header)
	t.left = func(_ io.ReaderAt, _ int64, line []byte) error {
		b = append(append(b, line...), '\n')
		return nil
	}
	files, err := s.listFiles(t, &view{tip: o.flushed, onDisk: true})
	if err != nil {
		return err
	}
	for i := range files {
		start := len(b)
		b = text.Seal(text.AppendFile(b, &files[i].File), start)
	}
	o.indexed = 2 * int64(len(b))
	o.touched[fileKind].names = true
	s.damage.forget(t.name)
	return vfs.Replace(s.fs, t.name, b, false)
}

// eachFile calls use with the lines of an object's index, if there is one, in order.
func (s *Store) eachFile(index table, use func(storage.File)) error {
	return vfs.UnlessMissing(s.eachRow(index, false, func(r row) (bool, error) {
		g, ok := text.ParseFile(r.cols)
		if ok {
			use(g)
		}
		return ok, nil
	}))
}

// wipe drops the files of an older incarnation, and nothing that the store has
// not made. Readers that have opened them read on. Older are the changes of such
// an incarnation that were not flushed, pending those of the present one.
func (s *Store) wipe(o *object, older, pending []change) error {
	for k := range fileKind {
		names, err := s.fs.ReadDir(k.dir(o.id))
		if err != nil && !ofFile(err) {
			return err
		}
		for _, n := range names {
			if !own[k].MatchString(n) {
				continue
			}
			if err := s.drop(o, k.dir(o.id)+"/"+n, &o.touched[k]); err != nil {
				return err
			}
		}
		o.touched[k].data = false
	}
	return s.wipeFiles(o, older, pending)
}

// drop removes a file if it is there. What cannot be removed is quarantined.
func (s *Store) drop(o *object, name string, t *mark) error {
	err := s.fs.Remove(name)
	switch {
	case err == nil:
		*t = mark{names: true}
	case errors.Is(err, fs.ErrNotExist):
	case ofFile(err):
		*t = mark{}
		return s.giveUp(o, name, t, err)
	default:
		return err
	}
	return nil
}

// wipeFiles drops the files of an older incarnation: those that the index names
// or that a commit named that was not flushed, and the uploads of such
// commits. A name that the present incarnation sets stays: its upload is about to take
// the place or, where a start replays what had been flushed, wipe and all, has taken
// it, and these bytes are the only copy.
func (s *Store) wipeFiles(o *object, older, pending []change) error {
	index := o.table(fileKind)
	paths := map[string]bool{}
	err := s.eachFile(index, func(g storage.File) { paths[o.filePath(g.Name)] = true })
	if err != nil && !ofFile(err) { // drop quarantines what cannot be used
		return err
	}
	for i := range older {
		for _, f := range older[i].files {
			paths[o.filePath(f.Name)] = true
			if !f.Deleted {
				paths[uploadPath(o.id, f.Upload)] = true
			}
		}
	}
	newest, _ := newestFiles(pending)
	for _, f := range newest {
		if !f.Deleted {
			delete(paths, o.filePath(f.Name))
		}
	}
	for _, p := range slices.Sorted(maps.Keys(paths)) {
		if err := s.drop(o, p, &mark{}); err != nil {
			return err
		}
	}
	if len(paths) > 0 {
		// The index is what names them: it goes once they are gone for good, also
		// where an attempt before has removed them.
		if err := vfs.UnlessMissing(s.fs.SyncDir(fileKind.dir(o.id))); err != nil {
			return err
		}
		o.touched[fileKind].names = true
	}
	o.indexed = 0
	for _, n := range []string{index.name, index.name + ".tmp"} {
		if err := s.drop(o, n, &o.touched[fileKind]); err != nil {
			return err
		}
	}
	o.touched[fileKind].data = false
	return nil
}

// keepUploads is for a start whose journal is damaged: a line that is lost may
// have named an upload, which nothing else holds. All that no commit names are
// moved to damaged/, where they would otherwise be removed. That folder is there,
// durably: the copy of the damaged line is in it.
func (s *Store) keepUploads() error {
	names, err := s.fs.ReadDir("files")
	if err != nil {
		return err
	}
	for _, n := range names {
		name, err := id.ParseObject(n)
		if err != nil {
			continue
		}
		left, err := s.leftUploads(name)
		if ofFile(err) {
			continue // something else than a folder
		} else if err != nil {
			return err
		}
		for _, l := range left {
			from, to := fileKind.dir(name)+"/"+l, "damaged/upload-"+n+"-"+strings.TrimPrefix(l, uploadPrefix)
			if err := s.fs.Rename(from, to); err != nil {
				return err
			}
			s.damage.unsynced.Store(true)
			s.log.Warn("damage: an upload that no readable commit names is kept, since one that is damaged may have named it", "file", from, "moved_to", to)
		}
	}
	return s.syncDamaged()
}
