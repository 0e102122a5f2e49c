package storagetsv

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

const (
	uploadChunk  = 256 << 10 // bytes of an upload that are in memory
	uploadPrefix = ".upload-"
)

// uploads is what WriteFile has staged in this run and no commit has used.
type uploads struct {
	mu   sync.Mutex
	last uint64                  // number of the last one
	byID map[string]*uploadState // also those that are being written. Whole ones are taken out with journalMu held

	preparing sync.Mutex         // held while a folder is made ready, or put in its place by an import
	ready     map[id.Object]bool // the object's folder is there, durable, without uploads of a run before; guarded by preparing
}

// uploadState is what is known of one upload.
type uploadState struct {
	storage.Upload
	object id.Object
	since  time.Time // when it was whole; zero until then
}

// uploadID gives the n-th upload of a boot its id. Boots rise, so that no id is
// given twice, and an id of an older boot is one of a run before.
func uploadID(boot, n uint64) string { return fmt.Sprintf("%d-%d", boot, n) }

// parseUploadID reads an id, which is a part of a path.
func parseUploadID(s string) (boot uint64, ok bool) {
	b, n, _ := strings.Cut(s, "-")
	boot, ok1 := text.ParseNumber([]byte(b))
	last, ok2 := text.ParseNumber([]byte(n))
	return boot, ok1 && ok2 && s == uploadID(boot, last)
}

// uploadChunks keeps the memory of uploads: most files are far smaller than it.
var uploadChunks = sync.Pool{New: func() any { return new(make([]byte, uploadChunk)) }}

func uploadPath(o id.Object, upload string) string {
	return fileKind.dir(o) + "/" + uploadPrefix + upload
}

// WriteFile implements storage.Storage. The store is not held open meanwhile: a
// slow reader must not keep it from closing, which removes what is half written.
func (s *Store) WriteFile(ctx context.Context, name id.Object, r io.Reader) (storage.Upload, error) {
	if _, err := id.ParseObject(string(name)); err != nil {
		return storage.Upload{}, err
	}
	w := uploadWriter{s: s, uploadState: &uploadState{object: name}, hash: sha256.New()}
	if err := w.held(w.create); err != nil {
		return storage.Upload{}, err
	}
	defer w.f.Close()
	chunk := uploadChunks.Get().(*[]byte)
	defer uploadChunks.Put(chunk)
	for b := *chunk; ; {
		n, end, err := storage.ReadChunk(r, b)
		if err == nil && ctx.Err() != nil {
			err = errs.Wrap(errs.Unavailable, "storage.WriteFile", ctx.Err(), "The file was given up before it was written.")
		}
		if err != nil {
			_ = w.held(w.giveUp) // logged; where the store has been closed nothing is left
			return storage.Upload{}, err
		}
		if err := w.held(func() error { return w.write(b[:n]) }); err != nil {
			return storage.Upload{}, err
		}
		if end {
			break
		}
	}
	if err := w.held(w.finish); err != nil {
		return storage.Upload{}, err
	}
	return w.Upload, nil
}

// uploadWriter is one WriteFile.
type uploadWriter struct {
	*uploadState
	s    *Store
	f    vfs.File
	hash hash.Hash
}

// held does one step while the store is open. What it fails with removes the upload.
func (w *uploadWriter) held(step func() error) error {
	if err := w.s.enter(); err != nil {
		return err
	}
	defer w.s.leave()
	err := step()
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[vfs.SyncError](err); ok {
		w.s.failStop(err)
	}
	return errs.Wrap(errs.Unavailable, "storage.WriteFile", errors.Join(err, w.giveUp()), "The file could not be written; nothing was stored.")
}

func (w *uploadWriter) create() (err error) {
	u := &w.s.uploads
	u.mu.Lock()
	u.last++
	w.ID = uploadID(w.s.boot, u.last)
	u.byID[w.ID] = w.uploadState
	u.mu.Unlock()
	for range 2 {
		if err = w.s.readyFiles(w.object); err == nil {
			w.f, err = w.s.fs.Open(uploadPath(w.object, w.ID), vfs.Create)
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
			return err
		}
		u.preparing.Lock() // somebody has taken the folder away
		delete(u.ready, w.object)
		u.preparing.Unlock()
	}
	return err
}

func (w *uploadWriter) write(b []byte) error {
	if len(b) == 0 {
		return nil
	}
	_, err := w.f.WriteAt(b, w.Size)
	w.Size += int64(len(b))
	_, _ = w.hash.Write(b) // never fails
	return err
}

// finish makes the upload durable, and known. A file whose fsync failed is removed,
// and nothing rests on it; an fsync of the folder is of other files' names too.
func (w *uploadWriter) finish() error {
	if err := w.f.Sync(); err != nil {
		return cmp.Or(errors.Unwrap(err), err) // no vfs.SyncError, which would end the store
	}
	if err := w.s.fs.SyncDir(fileKind.dir(w.object)); err != nil {
		return err
	}
	w.s.uploads.mu.Lock()
	defer w.s.uploads.mu.Unlock()
	if w.s.uploads.byID[w.ID] == nil {
		return errors.New("an import has taken the place of the object's folder")
	}
	w.Hash, w.since = hex.EncodeToString(w.hash.Sum(nil)), time.Now()
	return nil
}

// giveUp removes an upload that is not whole.
func (w *uploadWriter) giveUp() error {
	w.s.uploads.mu.Lock()
	delete(w.s.uploads.byID, w.ID)
	w.s.uploads.mu.Unlock()
	return w.s.removeUpload(w.object, w.ID)
}

// drop forgets the uploads of an object whose folder has been taken away. The caller holds preparing.
func (u *uploads) drop(name id.Object) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.ready, name)
	maps.DeleteFunc(u.byID, func(_ string, p *uploadState) bool { return p.object == name })
}

func (s *Store) removeUpload(o id.Object, upload string) error {
	if s.dead.Load() {
		return nil // the next start removes it
	}
	err := vfs.UnlessMissing(s.fs.Remove(uploadPath(o, upload)))
	if err != nil {
		s.log.Error("an upload could not be removed", "file", uploadPath(o, upload), "error", err)
	}
	return err
}

// DropUpload implements storage.Storage.
func (s *Store) DropUpload(_ context.Context, name id.Object, upload string) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	err := s.dropUploads(func(u *uploadState) bool { return u.ID == upload && u.object == name && !u.since.IsZero() })
	if err != nil {
		return errs.Wrap(errs.Unavailable, "storage.DropUpload", err, "An upload could not be removed; the next start will do so.")
	}
	return nil
}

// dropUploads removes the uploads that which names.
func (s *Store) dropUploads(which func(*uploadState) bool) (failed error) {
	var drop []*uploadState
	s.journalMu.Lock() // no commit that names them is on its way
	s.uploads.mu.Lock()
	for n, u := range s.uploads.byID {
		if which(u) {
			delete(s.uploads.byID, n)
			drop = append(drop, u)
		}
	}
	s.uploads.mu.Unlock()
	s.journalMu.Unlock()
	for _, u := range drop { // without the locks, for which commits would wait
		failed = errors.Join(failed, s.removeUpload(u.object, u.ID))
	}
	return failed
}

func (s *Store) expired(u *uploadState) bool {
	return !u.since.IsZero() && time.Since(u.since) >= s.uploadTTL
}

// unused gives what is known of an upload that is whole and that no durable commit
// has used; nil where there is none.
func (s *Store) unused(name id.Object, upload string) *uploadState {
	s.uploads.mu.Lock()
	defer s.uploads.mu.Unlock()
	u := s.uploads.byID[upload]
	if u == nil || u.object != name || u.since.IsZero() || s.expired(u) {
		return nil
	}
	return u
}

// use adds the uploads that a commit names to those that the batch uses, all or none.
func (s *Store) use(b *batch, c *storage.Commit) error {
	var used []string
	for i := range c.Files {
		f := &c.Files[i]
		if f.Deleted {
			continue
		}
		u := s.unused(c.Object, f.Upload)
		if u == nil || slices.Contains(b.uploads, f.Upload) || slices.Contains(used, f.Upload) || u.Size != f.Size || u.Hash != f.Hash {
			return errs.New(errs.Invalid, "no_upload", "There is no upload %q of object %q with the size and the hash of file %q.", f.Upload, c.Object, f.Name)
		}
		used = append(used, f.Upload)
	}
	b.uploads = append(b.uploads, used...)
	return nil
}

// used forgets the uploads of a batch that is durable.
func (u *uploads) used(list []string) {
	if len(list) == 0 {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, n := range list {
		delete(u.byID, n)
	}
}

// readyFiles makes an object's folder for files, durable, and once in each run
// removes from it the uploads that a run before has left. An object that is
// never written to again keeps them: no start looks into all folders for them.
func (s *Store) readyFiles(name id.Object) error {
	u := &s.uploads
	u.preparing.Lock()
	defer u.preparing.Unlock()
	if u.ready[name] {
		return nil
	}
	dir := fileKind.dir(name)
	if err := s.fs.Mkdir(dir); err != nil {
		return err
	}
	left, err := s.leftUploads(name)
	if errors.Is(err, syscall.ENOTDIR) {
		if err = s.giveUp(&object{id: name}, dir+"/"+indexFile, &mark{}, err); err == nil {
			err = s.fs.Mkdir(dir)
		}
	}
	if err != nil {
		return err
	}
	for _, n := range left {
		s.log.Info("an upload that no commit has named is removed", "file", dir+"/"+n)
		if err := vfs.UnlessMissing(s.fs.Remove(dir + "/" + n)); err != nil { // missing: flushed meanwhile
			return err
		}
	}
	if err := s.fs.SyncDir("files"); err != nil {
		return err
	}
	u.ready[name] = true
	return nil
}

// leftUploads gives the files of uploads of runs before that no commit which
// became pending again names.
func (s *Store) leftUploads(name id.Object) ([]string, error) {
	names, err := s.fs.ReadDir(fileKind.dir(name))
	if err != nil {
		return nil, err
	}
	named := map[string]bool{}
	if o := s.objects.get(name); o != nil {
		o.mu.Lock()
		for i := range o.pending {
			for k := range o.pending[i].files {
				named[o.pending[i].files[k].Upload] = true
			}
		}
		o.mu.Unlock()
	}
	return slices.DeleteFunc(names, func(n string) bool {
		upload, is := strings.CutPrefix(n, uploadPrefix)
		boot, ok := parseUploadID(upload)
		return !is || !ok || boot == s.boot || named[upload]
	}), nil
}
