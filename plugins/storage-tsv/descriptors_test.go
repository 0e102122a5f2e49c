package storagetsv

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestFolderThatCannotBeOpened simulates running out of file descriptors for a few consecutive folder syncs. Because no fsync
// was attempted, the store must keep running, and acknowledged commits must survive an immediate or later power failure.
func TestFolderThatCannotBeOpened(t *testing.T) {
	const each = 8
	folders, runs := map[string]int{}, 0
	for seed := range uint64(4) {
		for at := 1 + int(seed)%each; withoutDescriptor(t, seed, at, folders); at += each {
			runs++
		}
	}
	t.Logf("%d runs, %v", runs, folders)
	for _, name := range []string{"journal", "files/o0", "logs/o0", "state/o0"} {
		if folders[name] == 0 {
			t.Errorf("the workload never failed to open %s", name)
		}
	}
}

func withoutDescriptor(t *testing.T, seed uint64, at int, folders map[string]int) (reached bool) {
	rnd := rand.New(rand.NewPCG(seed, uint64(at)))
	h, m := newHistory(), newMemFS()
	h.mode = modeOf(seed)
	s := h.start(t, m)
	s.fatal = func(err error) { t.Fatalf("seed %d, folder %d: the store stopped: %v", seed, at, err) }
	if seed == 3 {
		s.syncAllAbove = 100 // sync each folder individually
	}
	opened, times := 0, 1+rnd.IntN(3)
	m.fail = func(op, name string) error {
		if op != "opendir" {
			return nil
		}
		opened++
		if opened < at || opened >= at+times {
			return nil
		}
		folders[name]++
		return syscall.EMFILE
	}
	work := rand.New(rand.NewPCG(seed, 0)) // the same workload for every failure point
	for range 40 {
		h.work(t, s, work, m, 1)
		if opened >= at && rnd.IntN(4) == 0 {
			break
		}
	}
	reached = opened >= at
	if rnd.IntN(2) == 0 {
		m.fail = nil
		if err := s.round(true); err != nil || !s.Health(t.Context()).OK {
			t.Fatalf("seed %d, folder %d: the store did not recover: %v, %+v", seed, at, err, s.Health(t.Context()))
		}
	}
	for _, f := range []crashMode{mixed, lost} {
		m = h.crash(m, f, rnd)
		s = h.start(t, m)
		h.verify(t, s)
	}
	h.checkNoStrayFiles(t, s, m)
	return reached
}

// TestQuarantineWithoutDescriptor quarantines a file while damaged/ cannot be opened. The file's new name must be
// durable before the removal of its old name is.
func TestQuarantineWithoutDescriptor(t *testing.T) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	commitRange(t, s, "a", 1, 2)
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	commitRange(t, s, "a", 3, 3)
	failed, opened := false, false
	m.fail = func(op, name string) error {
		switch {
		case op == "write" && name == "state/a/state.tsv" && !failed:
			failed = true
			return syscall.EIO
		case op == "opendir" && name == "damaged" && !opened:
			opened = true
			return syscall.EMFILE
		}
		return nil
	}
	if err := s.round(true); err == nil || !opened || fatalErr != nil {
		t.Fatalf("round error = %v, open attempted = %v, fatal error = %v; want an error, true, nil", err, opened, fatalErr)
	}
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	m = m.after(lost, nil)
	if n := m.find("damaged/state-a-1"); n == nil || !bytes.Contains(n.data, []byte("\nk2\t")) {
		t.Errorf("the quarantined file was lost: %v", m.root.list())
	}
}

// TestUploadWithoutFolder checks that removing a folder during an upload fails only that upload.
func TestUploadWithoutFolder(t *testing.T) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	feed, done := startUpload(t, s, "a")
	m.mu.Lock()
	m.find("files").change(nameChange{"a": nil})
	m.mu.Unlock()
	_ = feed.Close()
	if err := <-done; !errs.Is(err, errs.Unavailable) || fatalErr != nil {
		t.Errorf("WriteFile: %v, fatal error: %v", err, fatalErr)
	}
	put(t, s, 1, map[string]string{"f": "one"})
	wantFiles(t, s, map[string]string{"f": "one"})
}

// TestImportInvalidatesUploads checks that an import quarantines an orphaned folder along with the uploads in that folder.
// Commits can no longer use those uploads, and an upload in progress fails.
func TestImportInvalidatesUploads(t *testing.T) {
	h, b := exportedWorkload(t)
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	u, err := s.WriteFile(t.Context(), "o1", strings.NewReader("whole"))
	if err != nil {
		t.Fatal(err)
	}
	feed, done := startUpload(t, s, "o1")
	if _, err := s.Import(t.Context(), "o1", bytes.NewReader(b)); err != nil {
		t.Fatal(err)
	}
	_ = feed.Close()
	if err := <-done; !errs.Is(err, errs.Unavailable) || fatalErr != nil {
		t.Errorf("upload in progress: %v, fatal error: %v", err, fatalErr)
	}
	commits := h.acked["o1"]
	c := commits[len(commits)-1]
	c.Sequence, c.Version, c.State, c.Entries = c.Sequence+1, nil, nil, nil
	file := storage.File{Name: "f", Size: u.Size, Hash: u.Hash, Time: time.Unix(1, 0), Stamp: c.Stamp}
	c.Files = []storage.FileChange{{Upload: u.ID, File: file}}
	if err := s.Commit(t.Context(), batchOf(c))[0]; errs.From(err).CodeOf() != "no_upload" {
		t.Errorf("commit of a quarantined upload: got %v, want no_upload", err)
	}
}

// TestUploadDuringImport checks that an upload cannot break an import by starting while the import's folders
// are being renamed into place.
func TestUploadDuringImport(t *testing.T) {
	_, b := exportedWorkload(t)
	var fatalErr error
	f := &placingFS{memFS: newMemFS()}
	s := openStore(t, plugin.Config{Station: testStation, DataDir: "/data"}, func(s *Store) {
		s.openFS = func(string) (vfs.FS, error) { return f, nil }
		s.fatal = func(err error) { fatalErr = err }
		s.manual, s.segmentSize = true, smallSegment
	})
	if _, err := s.WriteFile(t.Context(), "o1", strings.NewReader("before")); err != nil {
		t.Fatal(err)
	}
	var uploads sync.WaitGroup
	f.placing = func() {
		write := func() {
			if _, err := s.WriteFile(context.Background(), "o1", strings.NewReader("meanwhile")); err != nil {
				t.Errorf("WriteFile: %v", err)
			}
		}
		if p := &s.uploads.preparing; p.TryLock() { // nothing stops the upload from creating the folder
			p.Unlock()
			write()
			return
		}
		uploads.Go(write)
	}
	_, err := s.Import(t.Context(), "o1", bytes.NewReader(b))
	uploads.Wait()
	if err != nil || fatalErr != nil {
		t.Errorf("Import: %v, fatal error: %v", err, fatalErr)
	}
}

// placingFS calls placing just before an import's files folder is renamed into place. The rename fails if the target
// exists.
type placingFS struct {
	*memFS
	placing func()
}

func (f *placingFS) missing(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.find(name) == nil
}

func (f *placingFS) Rename(from, to string) error {
	if from == fileKind.importDir("o1") {
		f.placing()
		if !f.missing(to) {
			return syscall.ENOTEMPTY
		}
	}
	return f.memFS.Rename(from, to)
}

// descriptorsFS tracks the current and peak number of open files.
type descriptorsFS struct {
	*memFS
	open, peak atomic.Int64
}

type countedFile struct {
	vfs.File
	f    *descriptorsFS
	once sync.Once
}

func (f *descriptorsFS) Open(name string, m vfs.Mode) (vfs.File, error) {
	h, err := f.memFS.Open(name, m)
	if err != nil {
		return nil, err
	}
	n := f.open.Add(1)
	f.peak.Store(max(n, f.peak.Load()))
	return &countedFile{File: h, f: f}, nil
}

func (h *countedFile) Close() error {
	h.once.Do(func() { h.f.open.Add(-1) })
	return h.File.Close()
}

// startExport opens a store, flushes the given number of files to object "a", and starts exporting that object.
func startExport(t *testing.T, files int) (*Store, *descriptorsFS, map[string]string, io.ReadCloser) {
	t.Helper()
	f := &descriptorsFS{memFS: newMemFS()}
	s := openStore(t, plugin.Config{Station: testStation, DataDir: "/data"}, func(s *Store) {
		s.openFS = func(string) (vfs.FS, error) { return f, nil }
		s.manual, s.segmentSize = true, smallSegment
	})
	view := map[string]string{}
	for i := range files {
		view[fmt.Sprintf("f%04d", i)] = fmt.Sprint("content of ", i)
	}
	put(t, s, 1, view)
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	pending := map[string]string{"f0001": "pending", "f0002": "pending too", "new": "of a new name"}
	put(t, s, 2, pending)
	for name, content := range pending {
		view[name] = content
	}
	f.peak.Store(f.open.Load())
	r, err := s.Export(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close() })
	return s, f, view, r
}

// TestExportOpensFilesOneByOne checks that an export keeps only a few files open, yet returns the object as it was when the
// export started, even if files change in the meantime.
func TestExportOpensFilesOneByOne(t *testing.T) {
	s, f, view, r := startExport(t, 200)
	round := func(n uint64, contents map[string]string, deleted ...string) {
		t.Helper()
		c := fileCommit(t, s, n, contents)
		for _, name := range deleted {
			file := storage.File{Name: name, Time: time.Unix(1, 0), Stamp: c.Stamp, Deleted: true}
			c.Files = append(c.Files, storage.FileChange{File: file})
		}
		if err := s.Commit(t.Context(), batchOf(c))[0]; err != nil {
			t.Fatal(err)
		}
	}
	round(3, map[string]string{"f0001": "later", "f0100": "later", "other": "later"}, "f0101", "new")
	for n := uint64(4); n < 8; n++ { // the pending f0002 is renamed into place first
		if err := s.round(false); err != nil {
			t.Fatal(err)
		}
		round(n, map[string]string{"f0002": fmt.Sprint("later ", n), "f0100": fmt.Sprint("later ", n), "f0101": "again"})
	}
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Import(t.Context(), "b", r); err != nil {
		t.Fatal(err)
	}
	if n := f.peak.Load(); n > 40 {
		t.Errorf("%d files were open at once", n)
	}
	got := map[string]string{}
	list, err := s.Files(t.Context(), storage.FilesQuery{Object: "b", Limit: 1000})
	for _, g := range list {
		_, r, err := s.ReadFile(t.Context(), "b", g.Name, 0)
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(r)
		_ = r.Close()
		if err != nil {
			t.Fatal(err)
		}
		got[g.Name] = string(b)
	}
	if err != nil {
		t.Fatal(err)
	}
	diff(t, "imported files", got, view)
	wantClosed(t, s, f)
}

// wantClosed waits until all exports of object "a" have ended, and checks that no files were left open.
func wantClosed(t *testing.T, s *Store, f *descriptorsFS) {
	t.Helper()
	o := s.objects.get("a")
	left := func() int {
		o.files.Lock()
		defer o.files.Unlock()
		return len(o.exports)
	}
	testenv.Until(t, "the export is no longer registered", func() bool { return left() == 0 })
	n := f.open.Load()
	if int(s.journal.Files.Load()) > len(s.journal.Sealed) {
		n--
	}
	if n != 0 {
		t.Errorf("%d files are still open", n)
	}
}

// TestExportOfChangedFiles checks that an export fails cleanly if more than maxHeld files change before they are
// exported, or if the object's incarnation ends.
func TestExportOfChangedFiles(t *testing.T) {
	for _, how := range []string{"many", "incarnation"} {
		t.Run(how, func(t *testing.T) {
			s, f, view, r := startExport(t, maxHeld+50)
			for name := range view {
				view[name] += ", later"
			}
			c := fileCommit(t, s, 3, view)
			if how == "incarnation" {
				c.Incarnation = 2
			}
			if err := s.Commit(t.Context(), batchOf(c))[0]; err != nil {
				t.Fatal(err)
			}
			if err := s.round(true); err != nil {
				t.Fatal(err)
			}
			if n := f.peak.Load(); n > maxHeld+40 {
				t.Errorf("%d files were open at once", n)
			}
			if _, err := io.Copy(io.Discard, r); !errs.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), "Try again") {
				t.Errorf("export: got %v, want errs.Unavailable that suggests a retry", err)
			}
			if s.damage.count() > 0 {
				t.Error("changed files were reported as damage")
			}
			wantFiles(t, s, view)
			wantClosed(t, s, f)
		})
	}
}
