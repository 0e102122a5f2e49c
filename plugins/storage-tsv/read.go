package storagetsv

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"maps"
	"slices"
	"strings"
	"syscall"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// Sizes implements storage.Storage.
func (s *Store) Sizes(ctx context.Context, names []id.Object) ([]int64, error) {
	if len(names) > storage.MaxPage {
		return nil, storage.CheckLimit(len(names))
	}
	sizes := make([]int64, len(names))
	for i, name := range names {
		var err error
		sizes[i], err = reading(s, "storage.Sizes", name, nil, func(o *object) (int64, error) {
			if err := ctx.Err(); err != nil {
				return 0, err
			}
			return s.size(o)
		})
		if err != nil {
			return nil, err
		}
	}
	return sizes, nil
}

// size returns the total size of an object's files and pending commits.
func (s *Store) size(o *object) (size int64, err error) {
	o.files.Lock()
	defer o.files.Unlock()
	v := o.snapshot()
	if !v.exists() {
		return 0, nil
	}
	for _, c := range v.pending {
		for i := range c.state {
			size += int64(len(c.state[i].Key) + len(c.state[i].Value))
		}
		size += int64(len(c.log))
		if c.version != nil {
			size += int64(len(c.version.Text))
		}
	}
	for k := range allKinds {
		n, err := s.fs.DirSize(k.dir(o.id))
		if err := vfs.UnlessMissing(err); err != nil {
			return 0, err
		}
		size += n
	}
	return size, nil
}

// object returns the named object, or an empty placeholder if it does not exist.
func (s *Store) object(name id.Object) *object {
	if o := s.objects.get(name); o != nil {
		return o
	}
	o := &object{id: name}
	o.tip.Object = name
	return o
}

// reading calls read on an object while keeping the store open. If the invalid argument is not nil, that error is returned
// without calling read. On any error, the result is the zero value.
func reading[T any](s *Store, op string, name id.Object, invalid error, read func(*object) (T, error)) (none T, err error) {
	if err := s.enter(); err != nil {
		return none, err
	}
	defer s.leave()
	if invalid != nil {
		return none, invalid
	}
	result, err := read(s.object(name))
	if err != nil {
		return none, s.readError(op, name, err)
	}
	return result, nil
}

// readError converts a read failure into an errs.Error. A read can also fail during an fsync, while quarantining the torn
// end of a file. In that case, readError stops the store.
func (s *Store) readError(op string, o id.Object, err error) error {
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return e
	}
	if fe, ok := errors.AsType[vfs.SyncError](err); ok {
		s.failStop(fe)
	}
	if errors.Is(err, errGone) {
		return errs.Wrap(errs.Unavailable, op, err,
			"Object %q was deleted, had its log trimmed, or had many files changed while it was being read. Try again.", o)
	}
	if vfs.IsFull(err) {
		return errs.Wrap(errs.Unavailable, op, err, "Cannot repair a file of object %q, because the disk is full. Free some space.", o)
	}
	return errs.Wrap(errs.Unavailable, op, err, "Cannot read the data of object %q.", o)
}

// Versions implements storage.Storage.
func (s *Store) Versions(_ context.Context, q storage.VersionsQuery) ([]storage.Version, error) {
	return reading(s, "storage.Versions", q.Object, storage.CheckLimit(q.Limit), func(o *object) ([]storage.Version, error) {
		list, err := s.versionLines(o, q.Before, q.Limit)
		for i := range list {
			list[i].Text = nil
		}
		return list, err
	})
}

// versionLines returns versions, newest first. Pending versions come first and include their source, which the caller
// must not modify. The rest are read backward from metadata.tsv and have no source. A replay may have written a version
// twice, so only strictly decreasing numbers are returned.
func (s *Store) versionLines(o *object, before uint64, limit int) ([]storage.Version, error) {
	o.files.Lock() // excludes a concurrent flush
	defer o.files.Unlock()
	v := o.snapshot()
	return s.versionsIn(o, &v, before, limit)
}

// versionsIn is like versionLines, but the caller has held o.files since taking the view.
func (s *Store) versionsIn(o *object, at *view, before uint64, limit int) (list []storage.Version, err error) {
	add := func(v *storage.Version) (end error) {
		if before == 0 || v.Number < before {
			list = append(list, *v)
			before = v.Number
		}
		if len(list) == limit {
			return io.EOF
		}
		return nil
	}
	for i := len(at.pending) - 1; i >= 0 && len(list) < limit; i-- {
		if v := at.pending[i].version; v != nil {
			_ = add(v)
		}
	}
	if !at.onDisk || len(list) == limit {
		return list, nil
	}
	err = s.eachRow(o.table(versionKind), true, func(r row) (bool, error) {
		v, ok := text.ParseVersion(r.cols)
		if !ok {
			return false, nil
		}
		return true, add(&v)
	})
	return list, vfs.UnlessMissing(err)
}

// Version implements storage.Storage.
func (s *Store) Version(_ context.Context, name id.Object, number uint64) (storage.Version, error) {
	return reading(s, "storage.Version", name, nil, func(o *object) (storage.Version, error) { return s.readVersion(o, number) })
}

func (s *Store) readVersion(o *object, number uint64) (v storage.Version, err error) {
	of := o.snapshot().edition()
	list, err := s.versionLines(o, number+1, 1)
	if err != nil {
		return v, err
	}
	if len(list) == 1 && list[0].Number == number && number > 0 {
		v = list[0]
		if v.Text != nil { // still pending, so the file may not exist yet
			v.Text = slices.Clone(v.Text)
			return v, nil
		}
		v.Text, err = s.versionText(o, of, &v)
		if !errors.Is(err, errGone) {
			return v, err
		}
	}
	return v, errs.New(errs.NotFound, "", "Object %q has no version %d.", o.id, number)
}

// versionText reads a version's source in the given edition. On a hash mismatch, it returns errGone if the edition
// has ended; otherwise it reports the damage and returns errs.Corrupt.
func (s *Store) versionText(o *object, of edition, v *storage.Version) ([]byte, error) {
	name := versionPath(o, v.Number)
	b, err := vfs.ReadAll(s.fs, name)
	if err != nil || storage.Hash(b) == v.Hash {
		return b, err
	}
	if o.snapshot().edition() != of { // wiped between the two reads
		return nil, errGone
	}
	s.reportBadContent(o, versionKind, name, "it has an unexpected hash, "+storage.Hash(b))
	s.noteLoss(owner{o.id, of}, name, lostContent, fmt.Sprintf("the source of version %d is missing or damaged", v.Number))
	return nil, errs.New(errs.Corrupt, "", "Version %d of object %q is damaged: %s does not match its hash.", v.Number, o.id, name)
}

// Files implements storage.Storage. It reads index.tsv, where the last line for a name wins, and applies the pending
// commits.
func (s *Store) Files(_ context.Context, q storage.FilesQuery) (list []storage.File, err error) {
	return reading(s, "storage.Files", q.Object, storage.CheckLimit(q.Limit), func(o *object) ([]storage.File, error) {
		files, v, err := s.currentFiles(o)
		if err != nil {
			return nil, err
		}
		files.Ascend(max(q.Prefix, q.After), func(name string, f storage.File) bool {
			if !strings.HasPrefix(name, q.Prefix) {
				return false
			}
			if name != q.After && (!f.Deleted || q.Tombstones && !v.forgot(true, f.Stamp)) {
				list = append(list, f)
			}
			return len(list) < q.Limit
		})
		return list, nil
	})
}

// listFiles returns a view's files, sorted by name. Pending files include their upload IDs. Tombstones are
// included unless they have expired. The caller has held o.files since taking the view.
func (s *Store) listFiles(index table, v *view) (list []storage.FileChange, err error) {
	files := map[string]storage.FileChange{}
	if v.onDisk {
		err = s.eachFile(index, func(g storage.File) { files[g.Name] = storage.FileChange{File: g} })
	}
	for i := range v.pending {
		for _, f := range v.pending[i].files {
			files[f.Name] = f
		}
	}
	maps.DeleteFunc(files, func(_ string, f storage.FileChange) bool { return v.forgot(f.Deleted, f.Stamp) })
	return slices.SortedFunc(maps.Values(files), func(a, b storage.FileChange) int { return strings.Compare(a.Name, b.Name) }), err
}

// ReadFile implements storage.Storage.
func (s *Store) ReadFile(_ context.Context, name id.Object, file string, from int64) (f storage.File, r io.ReadCloser, err error) {
	f, err = reading(s, "storage.ReadFile", name, storage.CheckFileName(file), func(o *object) (storage.File, error) {
		g, c, err := s.openFile(o, file)
		switch {
		case err != nil:
			return g, err
		case g.Hash == "":
			return g, errs.New(errs.NotFound, "", "Object %q has no file %q.", name, file)
		case from < 0 || from > g.Size:
			if c != nil {
				_ = c.Close() // read-only
			}
			return g, errs.New(errs.Invalid, "bad_offset",
				"File %q of object %q is %d bytes long, so offset %d is out of range.", file, name, g.Size, from)
		}
		r, err = s.fileReader(o, &g, c, from)
		return g, err
	})
	return f, r, err
}

// ReadUpload implements storage.Storage.
func (s *Store) ReadUpload(_ context.Context, name id.Object, upload string) (u storage.Upload, r io.ReadCloser, err error) {
	u, err = reading(s, "storage.ReadUpload", name, nil, func(*object) (u storage.Upload, err error) {
		var f vfs.File
		known := s.unused(name, upload)
		if known != nil {
			if f, err = s.openIfExists(uploadPath(name, upload)); err != nil { // opened outside the lock, which commits need
				return u, err
			}
		}
		if f == nil { // includes an upload that was just committed and renamed
			return u, errs.New(errs.NotFound, "no_upload", "Upload %q of object %q does not exist.", upload, name)
		}
		content := &reader{s: s, object: name, f: f, size: known.Size, want: known.Hash, corrupt: func(why string) error {
			return errs.New(errs.Corrupt, "", "An upload for object %q is damaged: %s.", name, why)
		}}
		r, err = content.checkSize()
		return known.Upload, err
	})
	return u, r, err
}

// openFile returns a file's metadata and opens its current content. The hash is empty if the file does not exist, and c
// is nil if the content is missing.
func (s *Store) openFile(o *object, name string) (g storage.File, c vfs.File, err error) {
	o.files.Lock() // excludes a concurrent flush
	defer o.files.Unlock()
	v := o.snapshot()
	newest, _ := newestFiles(v.pending)
	if i := slices.IndexFunc(newest, func(f *storage.FileChange) bool { return f.Name == name }); i >= 0 {
		if g = newest[i].File; !g.Deleted {
			c, err = s.openBytes(o, newest[i])
		}
		return g, c, err
	}
	if !v.onDisk {
		return g, nil, nil
	}
	files, err := s.fileIndex(o)
	if err != nil {
		return g, nil, err
	}
	if g, _ = files.Get(name); g.Hash != "" {
		c, err = s.openBytes(o, &storage.FileChange{File: g})
	}
	return g, c, err
}

// openBytes opens a file's content, or returns nil if the content is missing. For a pending upload, it tries both the upload
// name and the final name, because the previous process or a failed round may already have renamed the upload.
func (s *Store) openBytes(o *object, f *storage.FileChange) (vfs.File, error) {
	if f.Upload != "" {
		if c, err := s.openIfExists(uploadPath(o.id, f.Upload)); c != nil || err != nil {
			return c, err
		}
	}
	return s.openIfExists(o.filePath(f.Name))
}

// reader reads content that is immutable while open, and verifies the content's size and hash. On a mismatch, the final
// bytes are withheld, so that a client that only counts bytes cannot mistake corrupt content for a complete file.
type reader struct {
	s       *Store
	object  id.Object
	f       vfs.File
	at      int64
	size    int64
	want    string                 // expected hash
	hash    hash.Hash              // hash of the bytes read so far; nil unless reading began at offset 0
	corrupt func(why string) error // builds the error for corrupt content
}

// fileReader returns a reader for a file, starting at offset from. c is nil if the content is missing.
func (s *Store) fileReader(o *object, g *storage.File, c vfs.File, from int64) (io.ReadCloser, error) {
	of := owner{o.id, o.snapshot().edition()}
	r := &reader{s: s, object: o.id, f: c, at: from, size: g.Size, want: g.Hash, corrupt: func(why string) error {
		s.reportBadContent(o, fileKind, o.filePath(g.Name), why)
		s.noteLoss(of, o.filePath(g.Name), lostContent,
			fmt.Sprintf("the file %q of %s is missing or damaged", g.Name, text.AppendTime(nil, g.Time)))
		if s.losses.isAccepted(of, o.filePath(g.Name)) {
			return errs.New(errs.Corrupt, storage.CodeLossAccepted,
				"File %q of object %q is damaged. Replace it, or delete it.", g.Name, o.id)
		}
		return errs.New(errs.Corrupt, "", "File %q of object %q is damaged: %s. "+
			"If you edited %s on purpose, update the size and hash in the last line for that file in %s, and remove that line's checksum.",
			g.Name, o.id, why, o.filePath(g.Name), o.table(fileKind).name)
	}}
	if c == nil {
		return nil, r.corrupt("its content is missing")
	}
	return r.checkSize()
}

// checkSize verifies the file's size before any bytes are read, so that a truncated file is never served.
// It closes the reader on error.
func (r *reader) checkSize() (io.ReadCloser, error) {
	size, err := r.f.Size()
	switch {
	case err != nil:
		err = r.s.readError("storage.ReadFile", r.object, err)
	case size != r.size:
		err = r.corrupt(fmt.Sprintf("its size is %d bytes instead of %d", size, r.size))
	case r.at == 0:
		r.hash = sha256.New()
		if size == 0 {
			err = r.check()
		}
	}
	if err != nil {
		return nil, errors.Join(err, r.f.Close())
	}
	return r, nil
}

// Read implements io.Reader.
func (r *reader) Read(b []byte) (int, error) {
	b = b[:min(int64(len(b)), r.size-r.at)]
	if r.at == r.size {
		return 0, io.EOF
	}
	if err := vfs.ReadFull(r.f, b, r.at); errors.Is(err, io.ErrUnexpectedEOF) {
		return 0, r.corrupt("it was truncated during the read")
	} else if errors.Is(err, syscall.EIO) {
		return 0, r.corrupt("the disk cannot read it")
	} else if err != nil {
		return 0, r.s.readError("storage.ReadFile", r.object, err)
	}
	if r.hash != nil {
		_, _ = r.hash.Write(b) // never fails
		if r.at+int64(len(b)) == r.size {
			if err := r.check(); err != nil {
				return 0, err
			}
		}
	}
	r.at += int64(len(b))
	return len(b), nil
}

func (r *reader) check() error {
	if sum := hex.EncodeToString(r.hash.Sum(nil)); sum != r.want {
		return r.corrupt("it has an unexpected hash, " + sum)
	}
	return nil
}

// Close implements io.Closer.
func (r *reader) Close() error { return r.f.Close() }
