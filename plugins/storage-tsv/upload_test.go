package storagetsv

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestUploadFailures fails each operation of WriteFile in turn. The upload must be removed, and the store must keep
// working.
func TestUploadFailures(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EIO} {
		for _, op := range []string{"create", "write", "sync"} {
			t.Run(op+" "+errno.Error(), func(t *testing.T) {
				var fatalErr error
				m := newMemFS()
				s := memStore(t, m, &fatalErr)
				put(t, s, 1, map[string]string{"f": "one"})
				m.fail = func(o, name string) error {
					if o == op && strings.Contains(name, uploadPrefix) {
						return errno
					}
					return nil
				}
				_, err := s.WriteFile(t.Context(), "a", strings.NewReader("x"))
				if !errs.Is(err, errs.Unavailable) || !errors.Is(err, errno) {
					t.Errorf("WriteFile: %v, want errs.Unavailable", err)
				}
				m.fail = nil
				if err := s.round(true); err != nil {
					t.Fatal(err)
				}
				if names, _ := m.ReadDir("files/a"); !slices.Equal(names, []string{"f", "index.tsv"}) {
					t.Errorf("remaining files: %v", names)
				}
				put(t, s, 2, map[string]string{"f": "two"})
				wantFiles(t, s, map[string]string{"f": "two"})
				if fatalErr != nil || len(s.uploads.byID) != 0 {
					t.Errorf("fatal error = %v, uploads = %v; want neither", fatalErr, s.uploads.byID)
				}
			})
		}
	}
}

// TestFolderSyncFails checks that a failed folder fsync stops the store, since other files depend on that fsync.
func TestFolderSyncFails(t *testing.T) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	m.fail = func(op, name string) error {
		if op == "syncdir" && name == "files/a" {
			return syscall.EIO
		}
		return nil
	}
	if _, err := s.WriteFile(t.Context(), "a", strings.NewReader("x")); !errs.Is(err, errs.Unavailable) || fatalErr == nil {
		t.Errorf("WriteFile: %v; fatal error: %v", err, fatalErr)
	}
}

// TestFailedCommitKeepsItsUploads checks that a commit that failed on a full disk can be retried with the same uploads.
func TestFailedCommitKeepsItsUploads(t *testing.T) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	c := fileCommit(t, s, 1, map[string]string{"f": "one"})
	m.fail = func(op, name string) error {
		if op == "write" && strings.HasPrefix(name, "journal/") {
			return syscall.ENOSPC
		}
		return nil
	}
	if err := s.Commit(t.Context(), []storage.Commit{c})[0]; !errs.Is(err, errs.Unavailable) {
		t.Fatalf("Commit: %v", err)
	}
	m.fail = nil
	if err := s.Commit(t.Context(), []storage.Commit{c})[0]; err != nil {
		t.Fatalf("Commit: %v", err)
	}
	wantFiles(t, s, map[string]string{"f": "one"})
}

func TestUploadsExpire(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	commitRange(t, s, "a", 1, 1)
	c := fileCommit(t, s, 2, map[string]string{"f": "one"})
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(f.path("files/a/" + uploadPrefix + c.Files[0].Upload)); err != nil {
		t.Fatalf("an upload was removed before it expired: %v", err)
	}
	s.uploadTTL = 0
	if err := s.Commit(t.Context(), []storage.Commit{c})[0]; errs.From(err).CodeOf() != "no_upload" {
		t.Errorf("Commit: %v", err)
	}
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	if names, err := s.fs.ReadDir("files/a"); err != nil || len(names) != 0 {
		t.Errorf("remaining files: %v, %v", names, err)
	}
}

// TestLeftoverUploads kills a store that has staged uploads. Committed uploads must survive, and uncommitted uploads
// must be removed on the next write to the folder. A clean shutdown must leave no uploads behind.
func TestLeftoverUploads(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	put(t, s, 1, map[string]string{"f": "one"})
	_ = fileCommit(t, s, 2, map[string]string{"g": "left"})
	f.kill(s)
	s = f.open()
	if names, _ := s.fs.ReadDir("files/a"); len(names) != 2 {
		t.Fatalf("got %v, want two uploads", names)
	}
	_ = fileCommit(t, s, 2, map[string]string{"g": "left"})
	if names, _ := s.fs.ReadDir("files/a"); !slices.Equal(names, []string{".upload-1-1", ".upload-2-1"}) {
		t.Errorf("files after a write: %v", names)
	}
	wantFiles(t, s, map[string]string{"f": "one"})
	feed, done := startUpload(t, s, "a")
	if err := s.Close(t.Context()); err != nil { // must not wait for the unfinished upload
		t.Fatal(err)
	}
	_ = feed.Close()
	if err := <-done; !errs.Is(err, errs.Unavailable) {
		t.Errorf("WriteFile after Close: got %v, want errs.Unavailable", err)
	}
	s = f.open()
	if names, _ := s.fs.ReadDir("files/a"); !slices.Equal(names, []string{"f", "index.tsv"}) {
		t.Errorf("files after Close: %v", names)
	}
}

// TestUploadOfADamagedCommit checks that an upload is kept if a damaged journal line might refer to that upload.
func TestUploadOfADamagedCommit(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	put(t, s, 1, map[string]string{"f": "one"})
	put(t, s, 2, map[string]string{"f": "two"})
	commitRange(t, s, "b", 1, 2) // intact batches follow the damaged one
	f.kill(s)
	b := f.read("journal/000001.tsv")
	b[bytes.LastIndex(b, []byte("file\tf"))+8] ^= 1
	f.write("journal/000001.tsv", b)
	s = f.open()
	wantFiles(t, s, map[string]string{"f": "one"})
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	if b := f.read("damaged/upload-a-1-2"); string(b) != "two" {
		t.Errorf("the upload of the damaged commit is %q", b)
	}
	f.wantLogged("moved_to=damaged/upload-a-1-2")
	wantFiles(t, s, map[string]string{"f": "one"})
}

// TestLostCommitIsNotUndone damages the journal record of a file change that has already been flushed. Replaying an
// earlier change must not overwrite the file's newer content.
func TestLostCommitIsNotUndone(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	put(t, s, 1, map[string]string{"f": "one"})
	put(t, s, 2, map[string]string{"f": "two"})
	commitRange(t, s, "b", 1, 2)
	if err := s.round(false); err != nil {
		t.Fatal(err)
	}
	f.kill(s)
	b := f.read("journal/000001.tsv")
	b[bytes.LastIndex(b, []byte("file\tf"))+8] ^= 1
	f.write("journal/000001.tsv", b)
	s = f.open()
	wantFiles(t, s, map[string]string{"f": "two"})
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	wantFiles(t, s, map[string]string{"f": "two"})
}

// TestLostRowWithOnlyFiles checks that recovery finds an object that has only files, and ignores a folder that has only
// uncommitted uploads.
func TestLostRowWithOnlyFiles(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	c := fileCommit(t, s, 1, map[string]string{"f": "one"})
	c.State, c.Entries = nil, nil
	if err := errors.Join(s.Commit(t.Context(), []storage.Commit{c})[0], s.round(true)); err != nil {
		t.Fatal(err)
	}
	if _, err := s.WriteFile(t.Context(), "b", strings.NewReader("x")); err != nil {
		t.Fatal(err)
	}
	f.kill(s)
	if err := os.Remove(f.path("objects.tsv")); err != nil {
		t.Fatal(err)
	}
	s = f.open()
	wantFiles(t, s, map[string]string{"f": "one"})
	if list, _ := s.Objects(t.Context(), storage.ObjectsQuery{Limit: 10}); len(list) != 1 {
		t.Errorf("got objects %v, want only a", list)
	}
}

// TestReadUploadDoesNotBlockCommits checks that commits proceed while ReadUpload is blocked opening a file. If a commit
// uses the upload in the meantime, the read must either succeed or report that the upload does not exist.
func TestReadUploadDoesNotBlockCommits(t *testing.T) {
	for _, flushed := range []bool{false, true} {
		f := &hangingFS{memFS: newMemFS(), opening: make(chan struct{}), resume: make(chan struct{})}
		s := openStore(t, plugin.Config{Station: testStation, DataDir: "/data"}, func(s *Store) {
			s.openFS = func(string) (vfs.FS, error) { return f, nil }
			s.manual, s.segmentSize = true, smallSegment
		})
		c := fileCommit(t, s, 1, map[string]string{"f": "content"})
		f.hangs = uploadPath("a", c.Files[0].Upload)
		type result struct {
			content string
			err     error
		}
		read := make(chan result, 1)
		go func() {
			_, r, err := s.ReadUpload(context.Background(), "a", c.Files[0].Upload)
			if err != nil {
				read <- result{err: err}
				return
			}
			b, err := io.ReadAll(r)
			read <- result{string(b), errors.Join(err, r.Close())}
		}()
		<-f.opening
		committed := make(chan error, 1)
		go func() { committed <- s.Commit(context.Background(), []storage.Commit{c})[0] }()
		select {
		case err := <-committed:
			if err != nil {
				t.Fatal(err)
			}
		case <-time.After(time.Minute):
			t.Fatal("a hanging read blocked a commit")
		}
		if flushed {
			if err := s.round(false); err != nil {
				t.Fatal(err)
			}
		}
		close(f.resume)
		switch got := <-read; {
		case flushed && errs.From(got.err).CodeOf() != "no_upload":
			t.Errorf("reading a committed and flushed upload: got %q, %v; want no_upload", got.content, got.err)
		case !flushed && (got.err != nil || got.content != "content"):
			t.Errorf("reading a committed upload: got %q, %v; want its content", got.content, got.err)
		}
		wantFiles(t, s, map[string]string{"f": "content"})
	}
}

// hangingFS blocks the first read-only Open of one file until resume is closed.
type hangingFS struct {
	*memFS
	hangs           string
	opening, resume chan struct{}
	once            sync.Once
}

func (f *hangingFS) Open(name string, m vfs.Mode) (vfs.File, error) {
	if m == vfs.Read && name == f.hangs {
		f.once.Do(func() {
			close(f.opening)
			<-f.resume
		})
	}
	return f.memFS.Open(name, m)
}

// TestCommitWithoutFilesSkipsUploadsLock checks that a commit without files does not take the uploads lock.
func TestCommitWithoutFilesSkipsUploadsLock(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	put(t, s, 1, map[string]string{"f": "content"})
	s.uploads.mu.Lock()
	done := make(chan []error, 1)
	go func() { done <- s.Commit(context.Background(), []storage.Commit{numberedCommit("a", 2)}) }()
	select {
	case results := <-done:
		s.uploads.mu.Unlock()
		if results[0] != nil {
			t.Error(results[0])
		}
	case <-time.After(time.Minute):
		s.uploads.mu.Unlock()
		t.Error("a commit without files blocked on the uploads lock")
	}
}

// startUpload starts an upload and writes its first chunk. The caller supplies the rest through feed.
func startUpload(t *testing.T, s *Store, object id.Object) (feed *io.PipeWriter, done <-chan error) {
	t.Helper()
	r, feed := io.Pipe()
	result := make(chan error)
	go func() {
		_, err := s.WriteFile(context.Background(), object, r)
		result <- err
	}()
	if _, err := feed.Write(make([]byte, uploadChunk+1)); err != nil {
		t.Fatal(err)
	}
	return feed, result
}

// TestSlowRemoval checks that slowly removing a large upload does not block commits.
func TestSlowRemoval(t *testing.T) {
	f := &slowRemoval{memFS: newMemFS(), began: make(chan bool), resume: make(chan bool)}
	s := openStore(t, plugin.Config{Station: testStation, DataDir: "/data"}, func(s *Store) {
		s.openFS, s.manual = func(string) (vfs.FS, error) { return f, nil }, true
	})
	u, err := s.WriteFile(t.Context(), "a", strings.NewReader("large"))
	if err != nil {
		t.Fatal(err)
	}
	dropped := make(chan error, 1)
	go func() { dropped <- s.DropUpload(t.Context(), "a", u.ID) }()
	<-f.began
	committed := make(chan error, 1)
	go func() { committed <- s.Commit(t.Context(), []storage.Commit{numberedCommit("b", 1)})[0] }()
	select {
	case err = <-committed:
	case <-time.After(testenv.Patience):
		err = errors.New("the removal blocked the commit")
	}
	close(f.resume)
	if err := errors.Join(err, <-dropped); err != nil {
		t.Error(err)
	}
}

// slowRemoval blocks the removal of an upload until resume is closed.
type slowRemoval struct {
	*memFS
	began, resume chan bool
}

func (f *slowRemoval) Remove(name string) error {
	if strings.Contains(name, uploadPrefix) {
		f.began <- true
		<-f.resume
	}
	return f.memFS.Remove(name)
}
