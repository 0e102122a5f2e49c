package storagetsv

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
	"github.com/dbbasic/station/sdk/testenv"
)

// commitEntry commits and returns one log entry with the given Unix time and message size.
func commitEntry(t testing.TB, s *Store, name id.Object, n uint64, seconds int64, size int) storage.Entry {
	t.Helper()
	c := smallCommit(name, n)
	c.State = nil
	e := &c.Entries[0]
	e.Time, e.Message = time.Unix(seconds, 0).UTC(), strings.Repeat("m", size)
	if err := s.Commit(context.Background(), []storage.Commit{c})[0]; err != nil {
		t.Fatalf("commit %d: %v", n, err)
	}
	return *e
}

// openWithLogSize opens the folder with the given log file size and a manual flusher.
func (f *folder) openWithLogSize(size int64, with ...func(*Store)) *Store {
	f.t.Helper()
	return openStore(f.t, f.config, append([]func(*Store){func(s *Store) {
		s.openFS, s.manual, s.segmentSize, s.logSize = openUnsynced, true, 2<<20, size
		s.log = slog.New(slog.NewTextHandler(&f.log, nil))
	}}, with...)...)
}

// logDir returns the paths in an object's log folder that match a pattern.
func (f *folder) logDir(name, pattern string) []string {
	f.t.Helper()
	list, err := filepath.Glob(f.path("logs/" + name + "/" + pattern))
	if err != nil {
		f.t.Fatal(err)
	}
	return list
}

func wantLog(t testing.TB, s *Store, name id.Object, want []storage.Entry) {
	t.Helper()
	for _, oldest := range []bool{true, false} {
		got, err := readLog(s, storage.LogsQuery{Object: name, Limit: 7, Oldest: oldest})
		if err != nil {
			t.Fatal(err)
		}
		if !oldest {
			slices.Reverse(got)
		}
		diff(t, "log", got, want)
	}
	checkRanges(t, s, name, want)
}

// TestLogFiles checks log rotation. Closed files must start with the header, contain only complete lines and never
// change. All entries must remain readable, including after a restart.
func TestLogFiles(t *testing.T) {
	f := newFolder(t)
	s := f.openWithLogSize(500)
	var want []storage.Entry
	closed := map[string][]byte{}
	for n := range uint64(120) {
		want = append(want, commitEntry(t, s, "a", n+1, int64(1000+n/20), 20)) // several files share a start time
		if n%9 == 0 {
			if err := s.round(n%18 == 0); err != nil {
				t.Fatal(err)
			}
			wantLog(t, s, "a", want)
		}
		if n%40 == 39 {
			f.kill(s)
			s = f.openWithLogSize(500)
			wantLog(t, s, "a", want)
		}
	}
	for _, name := range f.logDir("a", "log-*.tsv") {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		closed[name] = b
		if !bytes.HasPrefix(b, []byte(text.LogHeader)) || !bytes.HasSuffix(b, []byte("\n")) || len(b) < 500 {
			t.Errorf("%s has %d bytes:\n%s", name, len(b), b)
		}
	}
	if len(closed) < 5 || len(f.logDir("a", "*_2.tsv")) == 0 {
		t.Fatalf("got %d closed files, want at least 5, some with the same start time: %v", len(closed), f.logDir("a", "*"))
	}
	for _, l := range []int64{500, 1 << 20} { // also reopen with a different file size
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		s = f.openWithLogSize(l)
		wantLog(t, s, "a", want)
	}
	for name, b := range closed {
		if now, err := os.ReadFile(name); err != nil || !bytes.Equal(b, now) {
			t.Errorf("%s has changed: %v", name, err)
		}
	}
	c := numberedCommit("a", 121)
	c.Incarnation = 2
	if err := errors.Join(append(s.Commit(t.Context(), []storage.Commit{c}), s.round(true))...); err != nil {
		t.Fatal(err)
	}
	if left := f.logDir("a", "*"); len(left) != 1 {
		t.Errorf("a new incarnation begins with %v, want log.tsv", left)
	}
	wantCommits(t, s, "a", 121)
}

// TestCursorsAcrossClosing obtains a cursor at every entry while some entries are pending. The cursors must stay valid
// after the log is rotated between the flushed and pending entries, and after a kill.
func TestCursorsAcrossClosing(t *testing.T) {
	f := newFolder(t)
	s := f.openWithLogSize(400)
	var want []storage.Entry
	for n := range uint64(30) {
		if n == 12 {
			if err := s.round(false); err != nil {
				t.Fatal(err)
			}
		}
		want = append(want, commitEntry(t, s, "a", n+1, int64(n), 10))
	}
	down := slices.Clone(want)
	slices.Reverse(down)
	type mark struct {
		q    storage.LogsQuery
		left []storage.Entry
	}
	var marks []mark
	for i := 1; i < len(want); i++ {
		for _, oldest := range []bool{true, false} {
			q := storage.LogsQuery{Object: "a", Limit: i, Oldest: oldest}
			p, err := s.Logs(t.Context(), q)
			if err != nil {
				t.Fatal(err)
			}
			q.Cursor = p.Next
			order := down
			if oldest {
				order = want
			}
			marks = append(marks, mark{q, order[i:]})
		}
	}
	check := func(when string) {
		t.Helper()
		for _, m := range marks {
			got, err := readLog(s, m.q)
			if err != nil {
				t.Fatalf("%s, %+v: %v", when, m.q, err)
			}
			diff(t, when+": entries after the cursor", got, m.left)
		}
	}
	check("pending")
	for i, step := range []func() error{func() error { return s.checkpoint(nil) }, func() error { return s.round(true) }} {
		if err := step(); err != nil {
			t.Fatal(err)
		}
		if n := len(f.logDir("a", "log-*.tsv")); n != i+1 {
			t.Fatalf("got %d closed files, want %d", n, i+1)
		}
		check("closed")
	}
	f.kill(s)
	s = f.openWithLogSize(400)
	check("after a kill")
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	s = f.openWithLogSize(400)
	check("after a stop")
}

// TestReadersWhileFilesClose reads a log in both directions while its files are being rotated, removed and wiped.
func TestReadersWhileFilesClose(t *testing.T) {
	f := newFolder(t)
	s := openStore(t, f.config, func(s *Store) { s.logSize, s.segmentSize, s.flushDelay = 600, 4<<10, 0 })
	stop := make(chan struct{})
	var readers sync.WaitGroup
	for _, oldest := range []bool{true, false} {
		readers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				q := storage.LogsQuery{Object: "a", Limit: 20, Oldest: oldest, Since: time.Unix(50, 0)}
				all, err := readLog(s, q)
				if err != nil && !errs.Is(err, errs.Invalid) { // the cursor may belong to the previous incarnation
					t.Errorf("Logs: %v", err)
					return
				}
				for i := 1; i < len(all) && err == nil; i++ {
					step := int64(all[i].ID.Sequence) - int64(all[i-1].ID.Sequence)
					if oldest && step != 1 || !oldest && step != -1 {
						t.Errorf("entry %v follows %v", all[i].ID, all[i-1].ID)
						return
					}
				}
			}
		})
	}
	commits := testenv.Size(100, 400)
	n := uint64(0)
	for incarnation := range uint64(3) {
		for range commits {
			n++
			c := smallCommit("a", n)
			c.Incarnation, c.Entries[0].Time = incarnation+1, time.Unix(int64(n), 0)
			if err := s.Commit(t.Context(), []storage.Commit{c})[0]; err != nil {
				t.Fatal(err)
			}
		}
	}
	close(stop)
	readers.Wait()
}

// TestClosedFileUnusable replaces a closed log file with a directory. Only queries that read that file are allowed to fail;
// startup and newer entries must be unaffected.
func TestClosedFileUnusable(t *testing.T) {
	f := newFolder(t)
	s := f.openWithLogSize(300)
	commitRange(t, s, "a", 1, 12)
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	commitRange(t, s, "a", 13, 14)
	f.kill(s)
	list := f.logDir("a", "log-*.tsv")
	bad := list[len(list)-1]
	if err := errors.Join(os.Remove(bad), os.Mkdir(bad, 0o700)); err != nil {
		t.Fatal(err)
	}
	s = f.openWithLogSize(300)
	f.wantLogged("cannot read log file", filepath.Base(bad))
	for range 2 {
		p, err := s.Logs(t.Context(), storage.LogsQuery{Object: "a", Limit: 1})
		if err != nil || len(p.Entries) != 1 {
			t.Errorf("%d entries, %v; want the newest", len(p.Entries), err)
		}
		if _, err := s.Logs(t.Context(), storage.LogsQuery{Object: "a", Limit: 3}); !isUnavailable(err) {
			t.Errorf("got %v, want errs.Unavailable", err)
		}
		if err := s.round(true); err != nil {
			t.Fatal(err)
		}
	}
}

// TestViewOfAnOlderIncarnation checks that an old view cannot open a file whose name the next incarnation has reused.
func TestViewOfAnOlderIncarnation(t *testing.T) {
	f := newFolder(t)
	s := f.openWithLogSize(300)
	commitRange(t, s, "a", 1, 10)
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	o := s.objects.get("a")
	v, err := s.viewLog(o, o.snapshot())
	if err != nil {
		t.Fatal(err)
	}
	defer v.close()
	for n := uint64(11); n < 21; n++ {
		c := numberedCommit("a", n)
		c.Incarnation = 2
		if err := s.Commit(t.Context(), []storage.Commit{c})[0]; err != nil {
			t.Fatal(err)
		}
	}
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(f.path(s.objects.get("a").closedPath(v.name(0)))); err != nil {
		t.Fatalf("the next incarnation did not reuse the file name: %v", err)
	}
	if _, err := v.open(0); !errors.Is(err, errGone) {
		t.Errorf("a file of the next incarnation was opened: %v", err)
	}
}

// TestClosedFileRemovedByHand removes a closed log file while the store is running.
func TestClosedFileRemovedByHand(t *testing.T) {
	f := newFolder(t)
	s := f.openWithLogSize(300)
	for n := uint64(1); n < 24; n += 8 {
		commitRange(t, s, "a", n, n+7)
		if err := s.round(true); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Remove(f.logDir("a", "log-*.tsv")[1]); err != nil {
		t.Fatal(err)
	}
	got, err := readLog(s, storage.LogsQuery{Object: "a", Limit: 100})
	if err != nil || len(got) != 16 {
		t.Errorf("got %d entries, %v; want the 16 in the remaining files", len(got), err)
	}
}
