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
	uploadChunk  = 64 << 10 // buffer size for an upload
	uploadPrefix = ".upload-"
)

// uploads tracks the uploads that WriteFile has staged since startup and that no commit has used yet.
type uploads struct {
	mu   sync.Mutex
	last uint64                  // number of the most recent upload
	byID map[string]*uploadState // includes uploads in progress; removing a completed upload requires journalMu
	held map[id.Object]int64     // the sum of uploadState.held in byID

	preparing sync.Mutex         // held while a folder is being prepared or is being replaced by an import
	ready     map[id.Object]bool // objects whose folders are durable and free of stale uploads; guarded by preparing
}

// uploadState describes a staged upload.
type uploadState struct {
	storage.Upload
	object id.Object
	since  time.Time // completion time; zero while in progress
	held   int64     // bytes written or about to be written; guarded by uploads.mu
}

// grow adds n bytes to an upload, and returns the size that its object's uploads had before.
func (u *uploads) grow(upload string, n int64) (before int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if p := u.byID[upload]; p != nil {
		before = u.held[p.object]
		p.held += n
		u.held[p.object] += n
	}
	return before
}

// forget stops tracking an upload. The caller holds u.mu.
func (u *uploads) forget(upload string) {
	if p := u.byID[upload]; p != nil {
		delete(u.byID, upload)
		u.held[p.object] -= p.held
		if u.held[p.object] == 0 {
			delete(u.held, p.object)
		}
	}
}

// has reports whether an object has any uploads.
func (u *uploads) has(name id.Object) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, p := range u.byID {
		if p.object == name {
			return true
		}
	}
	return false
}

// uploadID returns the ID of the nth upload of a boot. Boot numbers increase, so IDs are unique and uploads from
// earlier runs are recognizable.
func uploadID(boot, n uint64) string { return fmt.Sprintf("%d-%d", boot, n) }

// parseUploadID returns the boot number in an upload ID. Parsing is strict because the ID becomes part of a path.
func parseUploadID(s string) (boot uint64, ok bool) {
	b, n, _ := strings.Cut(s, "-")
	boot, ok1 := text.ParseNumber([]byte(b))
	last, ok2 := text.ParseNumber([]byte(n))
	return boot, ok1 && ok2 && s == uploadID(boot, last)
}

// uploadChunks pools upload buffers, since most files are much smaller than a buffer.
var uploadChunks = sync.Pool{New: func() any { return new(make([]byte, uploadChunk)) }}

func uploadPath(o id.Object, upload string) string {
	return fileKind.dir(o) + "/" + uploadPrefix + upload
}

// WriteFile implements storage.Storage. It does not keep the store open while reading r, so that a slow reader cannot
// block Close. Close removes partial uploads.
func (s *Store) WriteFile(ctx context.Context, name id.Object, r io.Reader) (storage.Upload, error) {
	if _, err := id.ParseObject(string(name)); err != nil {
		return storage.Upload{}, err
	}
	w := uploadWriter{s: s, uploadState: &uploadState{object: name}, hash: sha256.New()}
	if err := w.whileOpen(w.create); err != nil {
		return storage.Upload{}, err
	}
	defer w.f.Close()
	chunk := uploadChunks.Get().(*[]byte)
	defer uploadChunks.Put(chunk)
	for b := *chunk; ; {
		n, end, err := storage.ReadChunk(r, b)
		if err == nil && ctx.Err() != nil {
			err = errs.Wrap(errs.Unavailable, "storage.WriteFile", ctx.Err(), "The upload was canceled before it finished.")
		}
		if err != nil {
			_ = w.whileOpen(w.abort) // errors are logged, and a closed store has already removed the upload
			return storage.Upload{}, err
		}
		if err := w.whileOpen(func() error { return w.write(b[:n]) }); err != nil {
			return storage.Upload{}, err
		}
		if end {
			break
		}
	}
	if err := w.whileOpen(w.finish); err != nil {
		return storage.Upload{}, err
	}
	return w.Upload, nil
}

// uploadWriter holds the state of one call to WriteFile.
type uploadWriter struct {
	*uploadState
	s    *Store
	f    vfs.File
	hash hash.Hash
}

// whileOpen runs step while keeping the store open. If step fails, whileOpen removes the upload.
func (w *uploadWriter) whileOpen(step func() error) error {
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
	problem := "The file could not be written"
	if errors.Is(err, errUploadReserve) || vfs.IsFull(err) {
		problem = "The server does not have enough free disk space for this upload, because part of the disk is kept for other writes"
	}
	return errs.Wrap(errs.Unavailable, "storage.WriteFile", errors.Join(err, w.abort()), "%s. Nothing was stored.", problem)
}

func (w *uploadWriter) create() (err error) {
	u := &w.s.uploads
	u.mu.Lock()
	u.last++
	w.ID = uploadID(w.s.boot, u.last)
	u.byID[w.ID] = w.uploadState
	u.mu.Unlock()
	for range 2 {
		if err = w.s.prepareFilesFolder(w.object); err == nil {
			w.f, err = w.s.fs.Open(uploadPath(w.object, w.ID), vfs.Create)
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
			return err
		}
		u.preparing.Lock() // the folder was removed or replaced
		delete(u.ready, w.object)
		u.preparing.Unlock()
	}
	return err
}

func (w *uploadWriter) write(b []byte) error {
	if len(b) == 0 {
		return nil
	}
	err := w.s.writeUpload(w.f, b, w.Size, w.s.uploads.grow(w.ID, int64(len(b))))
	w.Size += int64(len(b))
	_, _ = w.hash.Write(b) // never fails
	return err
}

// finish makes the upload durable and available to commits. If syncing the file fails, the store keeps running,
// because the file is removed and nothing depends on it. If syncing the folder fails, the store stops, because that
// sync also covers the directory entries of other files.
func (w *uploadWriter) finish() error {
	if err := w.f.Sync(); err != nil {
		return cmp.Or(errors.Unwrap(err), err) // unwrap the vfs.SyncError, which would otherwise stop the store
	}
	if err := w.s.fs.SyncDir(fileKind.dir(w.object)); err != nil {
		return err
	}
	w.s.uploads.mu.Lock()
	defer w.s.uploads.mu.Unlock()
	if w.s.uploads.byID[w.ID] == nil {
		return errors.New("an import replaced the object's folder")
	}
	w.Hash, w.since = hex.EncodeToString(w.hash.Sum(nil)), time.Now()
	return nil
}

// abort removes an incomplete upload.
func (w *uploadWriter) abort() error {
	w.s.uploads.mu.Lock()
	w.s.uploads.forget(w.ID)
	w.s.uploads.mu.Unlock()
	return w.s.removeUpload(w.object, w.ID)
}

// drop forgets the uploads of an object whose folder has been removed. The caller holds u.preparing.
func (u *uploads) drop(name id.Object) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.ready, name)
	delete(u.held, name)
	maps.DeleteFunc(u.byID, func(_ string, p *uploadState) bool { return p.object == name })
}

func (s *Store) removeUpload(o id.Object, upload string) error {
	if s.dead.Load() {
		return nil // the upload will be removed after a restart
	}
	err := vfs.UnlessMissing(s.fs.Remove(uploadPath(o, upload)))
	if err == nil && !s.object(o).snapshot().exists() { // nothing else would remove the folder
		err = s.removeFilesFolder(o)
	}
	if err != nil {
		s.log.Error("cannot remove upload", "file", uploadPath(o, upload), "error", err)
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
		return errs.Wrap(errs.Unavailable, "storage.DropUpload", err,
			"The upload could not be removed. It will be cleaned up after a restart.")
	}
	return nil
}

// dropUploads removes the uploads for which the predicate returns true.
func (s *Store) dropUploads(which func(*uploadState) bool) (failed error) {
	var drop []*uploadState
	s.journalMu.Lock() // prevents a concurrent commit from using these uploads
	s.uploads.mu.Lock()
	for n, u := range s.uploads.byID {
		if which(u) {
			s.uploads.forget(n)
			drop = append(drop, u)
		}
	}
	s.uploads.mu.Unlock()
	s.journalMu.Unlock()
	for _, u := range drop { // outside the locks, so that commits are not blocked
		failed = errors.Join(failed, s.removeUpload(u.object, u.ID))
	}
	return failed
}

func (s *Store) expired(u *uploadState) bool {
	return !u.since.IsZero() && time.Since(u.since) >= s.uploadTTL
}

// unused returns a complete, unexpired upload that no durable commit has used, or nil if there is no such upload.
func (s *Store) unused(name id.Object, upload string) *uploadState {
	s.uploads.mu.Lock()
	defer s.uploads.mu.Unlock()
	u := s.uploads.byID[upload]
	if u == nil || u.object != name || u.since.IsZero() || s.expired(u) {
		return nil
	}
	return u
}

// use claims a commit's uploads for the batch. It claims either all of them or none.
func (s *Store) use(b *batch, c *storage.Commit) error {
	var used []string
	for i := range c.Files {
		f := &c.Files[i]
		if f.Deleted {
			continue
		}
		u := s.unused(c.Object, f.Upload)
		if u == nil || slices.Contains(b.uploads, f.Upload) || slices.Contains(used, f.Upload) || u.Size != f.Size || u.Hash != f.Hash {
			return errs.New(errs.Invalid, "no_upload",
				"Upload %q of object %q does not exist, or does not match the size and hash of file %q.", f.Upload, c.Object, f.Name)
		}
		used = append(used, f.Upload)
	}
	b.uploads = append(b.uploads, used...)
	return nil
}

// used stops tracking the uploads that a batch has consumed, once the batch has been written.
func (u *uploads) used(list []string) {
	if len(list) == 0 {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, n := range list {
		u.forget(n)
	}
}

// prepareFilesFolder durably creates an object's files folder. The first time it is called for an object after startup,
// it also removes uploads left over from earlier runs. Startup does not scan every folder, so stale uploads remain if
// the object is never written to again.
func (s *Store) prepareFilesFolder(name id.Object) error {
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
	left, err := s.staleUploads(name)
	if errors.Is(err, syscall.ENOTDIR) {
		if err = s.quarantine(&object{id: name}, dir+"/"+indexFile, &mark{}, err); err == nil {
			err = s.fs.Mkdir(dir)
		}
	}
	if err != nil {
		return err
	}
	for _, n := range left {
		s.log.Info("removing an uncommitted upload", "file", dir+"/"+n)
		if err := vfs.UnlessMissing(s.fs.Remove(dir + "/" + n)); err != nil { // the upload may have just been flushed
			return err
		}
	}
	if err := s.fs.SyncDir("files"); err != nil {
		return err
	}
	u.ready[name] = true
	return nil
}

// staleUploads returns the file names of uploads that are left over from earlier runs and are not referenced by any
// pending commit.
func (s *Store) staleUploads(name id.Object) ([]string, error) {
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
