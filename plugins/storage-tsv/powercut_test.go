package storagetsv

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/journal"
	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// Each test in this file cuts the power after a step that random workloads rarely or never reach. TestEverySyncCounts
// reruns these tests with one sync omitted.

// eachPowerCut calls use with several file system states that could result from a power failure.
func eachPowerCut(m *memFS, use func(*memFS)) {
	for seed := range uint64(40) {
		use(m.after(mixed, rand.New(rand.NewPCG(seed, 0))))
	}
}

// memStart opens a store on m with the given fsync mode, and returns the store and its log output. memStart tolerates a crash
// during startup.
func memStart(t testing.TB, m *memFS, mode fsyncMode) (*Store, *lockedBuffer) {
	t.Helper()
	var log lockedBuffer
	s := New(slog.New(slog.NewTextHandler(&log, nil)), "test")
	s.openFS = func(string) (vfs.FS, error) { return m, nil }
	s.fatal = func(error) {}
	s.manual, s.segmentSize = true, smallSegment
	config := plugin.Config{Station: testStation, DataDir: "/data", Options: map[string]string{"fsync": string(mode)}}
	err := s.Configure(t.Context(), config)
	if err != nil && !m.crashed() {
		t.Fatalf("Configure: %v", err)
	}
	return s, &log
}

// crashWhen makes m crash at the first operation for which at returns true.
func (m *memFS) crashWhen(at func(op, name string) bool) {
	m.fail = func(op, name string) error {
		if !at(op, name) {
			return nil
		}
		m.crashAt = m.ops
		return errCrash
	}
}

func wantCrash(t testing.TB, m *memFS) {
	t.Helper()
	if !m.crashed() {
		t.Fatal("the crash point was not reached")
	}
}

// put durably replaces a file's content.
func (n *node) put(data []byte) { n.data, n.durable = data, data }

// TestQuarantineIsDurable checks that a file's name in damaged/ is durable before the removal of its old name is.
func TestQuarantineIsDurable(t *testing.T) { quarantineIsDurable(t) }

func quarantineIsDurable(t testing.TB) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	commitRange(t, s, "a", 1, 2)
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	commitRange(t, s, "a", 3, 3)
	failed := false
	m.fail = func(op, name string) error {
		if op == "write" && name == "state/a/state.tsv" && !failed {
			failed = true
			return syscall.EIO
		}
		return nil
	}
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	m = m.after(lost, nil)
	if n := m.find("damaged/state-a-1"); n == nil || !bytes.Contains(n.data, []byte("\nk2\t")) {
		t.Errorf("the quarantined file was lost: %v", m.root.list())
	}
}

// TestRewrittenRowsAreDurable checks that a rewritten objects.tsv is durable before the journal is removed.
func TestRewrittenRowsAreDurable(t *testing.T) { rewrittenRowsAreDurable(t) }

func rewrittenRowsAreDurable(t testing.TB) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	commitRange(t, s, "a", 1, 2)
	s.flusher.rows = 5000 // forces a rewrite
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	if s.flusher.rows != 1 {
		t.Fatalf("got %d rows, want 1 after a rewrite", s.flusher.rows)
	}
	eachPowerCut(m, func(m *memFS) { wantCommits(t, memStore(t, m, &fatalErr), "a", 1, 2) })

	// A merge appends a row to the rewritten file, although no segment has been removed since.
	o := s.objects.get("a")
	o.purging = true
	if err := errors.Join(s.rewriteRows(nil), s.mergeObject(o)); err != nil {
		t.Fatal(err)
	}
	s = memStore(t, m.after(lost, nil), &fatalErr)
	wantCommits(t, s, "a", 1, 2)
	wantLoss(t, s, "")
}

// TestRewrittenIndexIsDurable checks that a rewritten index is durable before it replaces the old one.
func TestRewrittenIndexIsDurable(t *testing.T) { rewrittenIndexIsDurable(t) }

func rewrittenIndexIsDurable(t testing.TB) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	put(t, s, 1, map[string]string{"f": "content"})
	for n := range uint64(4) {
		c := numberedCommit("a", n+2)
		for k := range 300 {
			file := storage.File{Name: fmt.Sprint(k), Time: time.Unix(1, 0), Stamp: c.Stamp, Deleted: true}
			c.Files = append(c.Files, storage.FileChange{File: file})
		}
		if err := errors.Join(s.Commit(t.Context(), batchOf(c))[0], s.round(n < 3)); err != nil {
			t.Fatal(err)
		}
	}
	if bytes.Count(m.find("files/a/index.tsv").data, []byte("\n")) > 302 {
		t.Fatal("the index was not rewritten")
	}
	for seed := range uint64(10) {
		m := m.after(mixed, rand.New(rand.NewPCG(seed, 0)))
		wantFiles(t, memStore(t, m, &fatalErr), map[string]string{"f": "content"})
	}
}

// TestKeptUploadsAreDurable crashes while startup rewrites objects.tsv. An upload that may belong to a damaged commit
// must survive, either in damaged/ or in its original location.
func TestKeptUploadsAreDurable(t *testing.T) { keptUploadsAreDurable(t) }

func keptUploadsAreDurable(t testing.TB) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	put(t, s, 1, map[string]string{"f": "one"})
	put(t, s, 2, map[string]string{"f": "two"})
	commitRange(t, s, "b", 1, 2) // intact batches follow the damaged one
	n := m.find("journal/000001.tsv")
	b := bytes.Clone(n.data)
	b[bytes.LastIndex(b, []byte("file\tf"))+8] ^= 1
	n.put(b)
	m = m.after(lost, nil)
	m.fail = func(op, name string) error {
		if op == "create" && name == objectsFile+".tmp" {
			m.crashAt = m.ops
			return errCrash
		}
		return nil
	}
	memStart(t, m, fsyncAlways)
	wantCrash(t, m)
	eachPowerCut(m, func(m *memFS) {
		if m.find("damaged/upload-a-1-2") == nil && m.find(uploadPath("a", "1-2")) == nil {
			t.Errorf("the upload was lost: %v", m.root.list())
		}
	})
}

// TestCopiesAreDurable checks that truncated data survives a power failure, either in damaged/lines.tsv or in the original file.
func TestCopiesAreDurable(t *testing.T) { copiesAreDurable(t) }

func copiesAreDurable(t testing.TB) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	commitRange(t, s, "a", 1, 2)
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	n := m.find("state/a/state.tsv")
	n.put(append(bytes.Clone(n.data), "precious"...))
	wantCommits(t, s, "a", 1, 2) // reading truncates the incomplete line
	if bytes.Contains(n.data, []byte("precious")) {
		t.Fatal("nothing was truncated")
	}
	eachPowerCut(m, func(m *memFS) {
		if bytes.Contains(m.find("state/a/state.tsv").data, []byte("precious")) {
			return
		}
		if c := m.find("damaged/lines.tsv"); c == nil || !bytes.Contains(c.data, []byte("precious")) {
			t.Errorf("the truncated data was lost: %v", m.root.list())
		}
	})
}

// TestOrphanedFolderIsKept checks that a folder quarantined by an import survives a power failure.
func TestOrphanedFolderIsKept(t *testing.T) { orphanedFolderIsKept(t) }

func orphanedFolderIsKept(t testing.TB) {
	_, archive := exportedWorkload(t)
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	mine, foreign := &node{}, newDir()
	mine.put([]byte("mine"))
	foreign.names["mine"], foreign.durableDir["mine"] = mine, mine
	m.find("state").names["o1"], m.find("state").durableDir["o1"] = foreign, foreign
	if _, err := s.Import(t.Context(), "o1", bytes.NewReader(archive)); err != nil {
		t.Fatal(err)
	}
	m = m.after(lost, nil)
	if n := m.find("damaged/state-o1-1/mine"); n == nil || string(n.data) != "mine" {
		t.Errorf("the quarantined folder was lost: %v", m.root.list())
	}
}

// TestRollbackIsDurable checks that a rejected commit does not reappear if its bytes reach the disk before the
// rollback and the power is cut immediately after the rollback.
func TestRollbackIsDurable(t *testing.T) { rollbackIsDurable(t) }

func rollbackIsDurable(t testing.TB) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	commitRange(t, s, "a", 1, 2)
	m.late = true
	m.fail = func(op, name string) error {
		n := m.find(name)
		switch op {
		case "write":
			return syscall.EIO
		case "truncate":
			n.durable = n.data // simulates background writeback
		}
		return nil
	}
	if err := s.Commit(t.Context(), batchOf(numberedCommit("a", 3)))[0]; !errs.Is(err, errs.Unavailable) {
		t.Fatalf("got %v, want errs.Unavailable", err)
	}
	wantCommits(t, memStore(t, m.after(lost, nil), &fatalErr), "a", 1, 2)
}

// TestSegmentRemovalIsDurable kills the process after an unsynced removal of segments, so that the next process starts
// again at segment 1. A later power failure may lose recent commits, but must not bring back an old segment after the new one.
func TestSegmentRemovalIsDurable(t *testing.T) { segmentRemovalIsDurable(t) }

func segmentRemovalIsDurable(t testing.TB) {
	for _, work := range []func(*Store, *memFS){
		func(s *Store, _ *memFS) { commitRange(t, s, "a", 3, 8) },
		func(s *Store, m *memFS) { crashInCreateSegment(t, s, m) },
	} {
		m := newMemFS()
		s, _ := memStart(t, m, fsyncInterval)
		s.journal.Size = 1
		commitRange(t, s, "a", 1, 2)
		if err := s.round(true); err != nil {
			t.Fatal(err)
		}
		m = m.after(killed, nil)
		s, _ = memStart(t, m, fsyncInterval)
		if s.start.Segments != 0 {
			t.Fatalf("%d segments remain", s.start.Segments)
		}
		work(s, m)
		eachPowerCut(m, func(m *memFS) {
			s, log := memStart(t, m, fsyncInterval)
			if strings.Contains(log.String(), "does not continue") || s.damage.count() > 0 {
				t.Errorf("a power failure looks like damage:\n%s", log.String())
			}
		})
	}
}

// TestTruncationIsDurable checks that commits discarded at startup, by truncating a torn tail or removing a segment, never
// reappear after a later power failure.
func TestTruncationIsDurable(t *testing.T) { truncationIsDurable(t) }

func truncationIsDurable(t testing.TB) {
	for bad, gone := range map[string]string{"journal\t1": "bcd", "commit\tc": "cd"} {
		m := newMemFS()
		s, _ := memStart(t, m, fsyncInterval)
		for _, o := range []id.Object{"b", "c", "d"} {
			commitRange(t, s, o, 1, 1)
		}
		n := m.find(journal.Name(1))
		b := bytes.Clone(n.data)
		b[bytes.Index(b, []byte(bad))] ^= 1
		n.put(b)
		if err := m.SyncDir("journal"); err != nil {
			t.Fatal(err)
		}
		wantGone := func(s *Store) {
			for _, o := range gone {
				if got, err := s.Load(t.Context(), id.Object(o)); err != nil || got.Sequence != 0 {
					t.Errorf("%q is damaged: %s is at sequence %d, %v; want 0", bad, string(o), got.Sequence, err)
				}
			}
		}
		m = m.after(lost, nil)
		s, _ = memStart(t, m, fsyncInterval)
		wantGone(s)
		wantGoneLater := func() {
			eachPowerCut(m, func(m *memFS) {
				s, _ := memStart(t, m, fsyncInterval)
				wantGone(s)
			})
		}
		crashInCreateSegment(t, s, m)
		wantGoneLater()
		m = m.after(lost, nil)
		s, _ = memStart(t, m, fsyncInterval)
		commitRange(t, s, "x", 1, 1)
		wantGoneLater()
	}
}

// crashInCreateSegment makes m crash while the name of the next segment is being synced.
func crashInCreateSegment(t testing.TB, s *Store, m *memFS) {
	m.crashWhen(func(op, name string) bool { return op == "syncdir" && name == "journal" })
	_ = s.Commit(t.Context(), batchOf(numberedCommit("x", 1)))
	wantCrash(t, m)
}

// TestEmptySegmentRemovalIsDurable cuts the power twice, each time while a segment is being created. Startup must not
// treat that as damage, which would quarantine uncommitted uploads.
func TestEmptySegmentRemovalIsDurable(t *testing.T) { emptySegmentRemovalIsDurable(t) }

func emptySegmentRemovalIsDurable(t testing.TB) {
	for _, mode := range []fsyncMode{fsyncAlways, fsyncNever} {
		m := newMemFS()
		s, _ := memStart(t, m, mode)
		if _, err := s.WriteFile(t.Context(), "a", strings.NewReader("uncommitted")); err != nil {
			t.Fatal(err)
		}
		crashInCreateSegment(t, s, m)
		m = m.after(killed, nil)
		m.find(journal.Name(1)).put(nil) // the name reached the disk, but the content did not
		if err := m.SyncDir("journal"); err != nil {
			t.Fatal(err)
		}
		s, _ = memStart(t, m, mode)
		crashInCreateSegment(t, s, m)
		eachPowerCut(m, func(m *memFS) {
			if s, log := memStart(t, m, mode); s.damage.count() > 0 || m.find("damaged") != nil {
				t.Errorf("fsync %s: a power failure looks like damage:\n%s", mode, log.String())
			}
		})
	}
}

// TestReplayIsDurable checks that replayed commits survive a power failure, even if the previous process never synced them.
func TestReplayIsDurable(t *testing.T) { replayIsDurable(t) }

func replayIsDurable(t testing.TB) {
	m := newMemFS()
	s, _ := memStart(t, m, fsyncInterval)
	commitRange(t, s, "a", 1, 3)
	m = m.after(killed, nil)
	s, _ = memStart(t, m, fsyncInterval)
	wantCommits(t, s, "a", 1, 2, 3)
	s, _ = memStart(t, m.after(lost, nil), fsyncInterval)
	wantCommits(t, s, "a", 1, 2, 3)
}

// TestReadRowsAreDurable kills the process before it has synced the row that lets a merge remove state.tsv. The next process trusts that
// row and removes the file, so a power failure must not bring back the earlier row, which would report the file as lost.
func TestReadRowsAreDurable(t *testing.T) { readRowsAreDurable(t) }

func readRowsAreDurable(t testing.TB) {
	m := newMemFS()
	start := func() *Store {
		s, _ := memStart(t, m, fsyncAlways)
		s.levels.recent = 1
		return s
	}
	s := start()
	commitRange(t, s, "a", 1, 3)
	m.crashWhen(func(op, name string) bool {
		return op == "sync" && name == objectsFile && m.find("state/a/middle.tsv") != nil
	})
	_ = s.round(true) // crashes
	m = m.after(killed, nil)
	s = start()
	wantCommits(t, s, "a", 1, 2, 3)
	if err := s.round(false); err != nil || m.find("state/a/state.tsv") != nil {
		t.Fatalf("state.tsv was not merged again: %v", err)
	}
	if err := m.SyncDir("state/a"); err != nil {
		t.Fatal(err)
	}
	m = m.after(lost, nil)
	s = start()
	wantCommits(t, s, "a", 1, 2, 3)
	wantLoss(t, s, "")
}

// TestClosedLogIsNotLost checks that a rotated log file survives a power failure under one of its two names, whether or not
// the process restarts after the rename.
func TestClosedLogIsNotLost(t *testing.T) { closedLogIsNotLost(t) }

func closedLogIsNotLost(t testing.TB) {
	for _, killedBetween := range []bool{false, true} {
		var fatalErr error
		m := newMemFS()
		s := memStore(t, m, &fatalErr)
		s.logSize = 300
		var want []storage.Entry
		add := func(s *Store) { want = append(want, commitEntry(t, s, "a", uint64(len(want)+1), int64(len(want)), 10)) }
		rotated := func() bool {
			names, _ := m.ReadDir("logs/a")
			return slices.ContainsFunc(names, func(n string) bool { return strings.HasPrefix(n, "log-") })
		}
		for !rotated() {
			add(s)
			if err := s.round(true); err != nil {
				t.Fatal(err)
			}
		}
		add(s)
		if killedBetween {
			m = m.after(killed, nil)
			s = memStore(t, m, &fatalErr)
		}
		if err := s.round(false); err != nil {
			t.Fatal(err)
		}
		if m.find("logs/a/log.tsv") == nil {
			t.Fatal("no new log.tsv was created")
		}
		eachPowerCut(m, func(m *memFS) { wantLog(t, memStore(t, m, &fatalErr), "a", want) })
	}
}

// TestJournalIsSyncedRegularly checks that commits become durable in interval mode even while the flusher, which also
// syncs the journal, is blocked.
func TestJournalIsSyncedRegularly(t *testing.T) {
	m := newMemFS()
	config := plugin.Config{Station: testStation, DataDir: "/data", Options: map[string]string{"fsync": string(fsyncInterval)}}
	s := openStore(t, config, func(s *Store) {
		s.openFS = func(string) (vfs.FS, error) { return m, nil }
	})
	durable := func() bool {
		s.journalMu.Lock()
		defer s.journalMu.Unlock()
		return s.journal.Durable == s.journal.Used
	}
	for n := range uint64(2) { // the first sync may be the flusher's
		commitRange(t, s, "a", n+1, n+1)
		if n == 0 {
			o := s.objects.get("a")
			o.files.Lock()
			defer o.files.Unlock()
		}
		testenv.Until(t, fmt.Sprintf("commit %d is synced", n+1), durable)
		wantCommits(t, memStore(t, m.after(lost, nil), new(error)), "a", []uint64{1, 2}[:n+1]...)
	}
}
