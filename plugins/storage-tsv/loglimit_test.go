package storagetsv

import (
	"bytes"
	"io"
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
)

const testLogLimit = 8000

// limitedLog is the log of object "a" in a store with a manual flusher.
type limitedLog struct {
	*Store
	t   *testing.T
	all []storage.Entry // every entry that was committed
}

func openLimited(f *folder, t *testing.T, limit int64) *limitedLog {
	return &limitedLog{Store: f.openWithLogSize(1000, func(s *Store) { s.maxLogSize = limit }), t: t}
}

func (l *limitedLog) add(count int) {
	l.t.Helper()
	for range count {
		n := len(l.all) + 1
		l.all = append(l.all, commitEntry(l.t, l.Store, "a", uint64(n), int64(1000+n/50), 50))
	}
}

func (l *limitedLog) flush(checkpoint bool) {
	l.t.Helper()
	if err := l.round(checkpoint); err != nil {
		l.t.Fatal(err)
	}
}

func (l *limitedLog) read(cursor string) []storage.Entry {
	l.t.Helper()
	entries, err := readLog(l.Store, storage.LogsQuery{Object: "a", Limit: 50, Oldest: true, Cursor: cursor})
	if err != nil {
		l.t.Fatal(err)
	}
	return entries
}

// wantTrimmed checks that the log is close to its size limit and holds the newest entries.
func (l *limitedLog) wantTrimmed() {
	l.t.Helper()
	size, err := l.fs.DirSize("logs/a")
	if err != nil || size > testLogLimit || size < testLogLimit*7/8-200 {
		l.t.Fatalf("log size = %d, %v; want just below %d", size, err, testLogLimit)
	}
	wantLog(l.t, l.Store, "a", l.all[len(l.all)-len(l.read("")):])
}

func TestLogLimitDefault(t *testing.T) {
	if got := newFolder(t).openWithLogSize(1000).maxLogSize; got != 1<<30 {
		t.Errorf("default limit = %d, want 1 GiB", got)
	}
}

// TestLogLimit checks that a log is trimmed in the same flush round in which it exceeds the limit, however large the burst is.
func TestLogLimit(t *testing.T) {
	l := openLimited(newFolder(t), t, testLogLimit)
	other := commitEntry(t, l.Store, "b", 1, 1000, 50)
	for i, burst := range []int{500, 1, 1, 5, 10, 10, 3, 40, 200, 7, 7, 7, 7, 7, 7, 7, 7, 7} {
		l.add(burst)
		l.flush(i%3 == 2)
		l.wantTrimmed()
	}
	wantLog(t, l.Store, "b", []storage.Entry{other})

	deletion := storage.Commit{Object: "a", Incarnation: 2, Sequence: uint64(len(l.all) + 1), Stamp: smallCommit("a", 9999).Stamp}
	if err := l.Commit(t.Context(), []storage.Commit{deletion})[0]; err != nil {
		t.Fatal(err)
	}
	l.flush(true)
	if names, err := l.fs.ReadDir("logs/a"); vfs.UnlessMissing(err) != nil || len(names) > 0 {
		t.Errorf("files of a deleted log: %v, %v", names, err)
	}
}

func TestLogLimitLowered(t *testing.T) {
	f := newFolder(t)
	before := openLimited(f, t, 1<<20)
	before.add(300)
	if err := before.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	l := openLimited(f, t, testLogLimit)
	l.all = before.all
	l.flush(false)
	l.wantTrimmed()
}

func TestEntryAboveLogLimit(t *testing.T) {
	l := openLimited(newFolder(t), t, testLogLimit)
	commitEntry(t, l.Store, "a", 1, 1000, 2*testLogLimit)
	l.flush(false)
	next := commitEntry(t, l.Store, "a", 2, 1000, 50)
	l.flush(false)
	wantLog(t, l.Store, "a", []storage.Entry{next})
}

// TestCursorsSurviveTrimming checks that a cursor never repeats an entry or skips one that is still in the log.
// Replicas rely on this when they catch up.
func TestCursorsSurviveTrimming(t *testing.T) {
	l := openLimited(newFolder(t), t, testLogLimit)
	rnd := rand.New(rand.NewPCG(1, 2))
	cursors := map[string]int{} // the number of entries before each cursor
	for range 40 {
		l.add(1 + rnd.IntN(30))
		if rnd.IntN(2) == 0 { // the new entries arrive during a checkpoint, so their cursors point past the end of the closed file
			page, err := l.Logs(t.Context(), storage.LogsQuery{Object: "a", Limit: 3, WithCursors: true})
			if err != nil {
				t.Fatal(err)
			}
			for i, cursor := range page.Cursors {
				cursors[cursor] = len(l.all) - i
			}
			if err := l.checkpoint(nil); err != nil {
				t.Fatal(err)
			}
		}
		l.flush(false)
		removed := len(l.all) - len(l.read(""))
		for cursor, before := range cursors {
			want := append([]storage.Entry(nil), l.all[max(before, removed):]...)
			diff(t, "entries after cursor "+cursor, l.read(cursor), want)
			if before < removed-30 {
				delete(cursors, cursor)
			}
		}
	}

	page, err := l.Logs(t.Context(), storage.LogsQuery{Object: "a", Limit: 5})
	if err != nil {
		t.Fatal(err)
	}
	l.add(200)
	l.flush(false)
	older, err := readLog(l.Store, storage.LogsQuery{Object: "a", Limit: 5, Cursor: page.Next})
	if err != nil || len(older) > 0 {
		t.Errorf("paging back into removed entries returned %d entries, %v", len(older), err)
	}
}

// TestExportWhileTrimming checks that an export includes entries that are removed while the export is running, and that an imported log
// is trimmed.
func TestExportWhileTrimming(t *testing.T) {
	source := openLimited(newFolder(t), t, 4*testLogLimit)
	for range 30 {
		source.add(10)
		source.flush(true)
	}
	want := source.read("")
	export, err := source.Export(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = export.Close() })
	source.add(500)
	source.flush(false)
	archive, err := io.ReadAll(export)
	if err != nil {
		t.Fatal(err)
	}

	target := openLimited(newFolder(t), t, testLogLimit)
	if _, err := target.Import(t.Context(), "a", bytes.NewReader(archive)); err != nil {
		t.Fatal(err)
	}
	target.all = want
	diff(t, "imported log", target.read(""), want)
	target.flush(false)
	target.wantTrimmed()
}

// trimCrash runs a workload that crashes at the given operation, and checks recovery. It reports whether the crash happened.
func trimCrash(t testing.TB, seed uint64, f crashMode, at int) bool {
	const limit = 2000
	m := newMemFS()
	m.crashAt = at
	open := func() (*Store, error) {
		s := New(slog.New(slog.DiscardHandler), "test")
		s.openFS = func(string) (vfs.FS, error) { return m, nil }
		s.fatal = func(error) {}
		s.manual, s.segmentSize, s.logSize, s.maxLogSize = true, 8000, 400, limit
		return s, s.Configure(t.Context(), plugin.Config{Station: testStation, DataDir: "/data"})
	}
	var sent []storage.Entry
	acknowledged := uint64(0)
	s, err := open()
	for n := uint64(1); err == nil && n <= 90 && !m.crashed(); n++ {
		c := smallCommit("a", n)
		c.State = nil
		c.Entries[0].Time = time.Unix(int64(1000+n/20), 0).UTC()
		sent = append(sent, c.Entries[0])
		err = s.Commit(t.Context(), []storage.Commit{c})[0]
		if err == nil {
			acknowledged = n
		}
		if err == nil && n >= 40 && n%10 == 0 {
			err = s.round(n%20 == 0)
		}
	}
	crashed := m.crashed()
	if err != nil && !crashed {
		t.Fatal(err)
	}

	m = m.after(f, rand.New(rand.NewPCG(seed, uint64(at))))
	s, err = open()
	if err != nil {
		t.Fatal(err)
	}
	o, err := s.Load(t.Context(), "a")
	if err != nil && !errs.Is(err, errs.NotFound) || o.Sequence < acknowledged {
		t.Fatalf("mode %d, operation %d: recovered %d of %d commits, %v", f, at, o.Sequence, acknowledged, err)
	}
	sent = sent[:o.Sequence]
	for range 2 { // before and after the first checkpoint
		got, err := readLog(s, storage.LogsQuery{Object: "a", Limit: 100, Oldest: true})
		if err != nil || len(got) > len(sent) || len(got) < min(len(sent), 15) {
			t.Fatalf("mode %d, operation %d: %d of %d entries remain, %v", f, at, len(got), len(sent), err)
		}
		diff(t, "recovered log", got, append([]storage.Entry(nil), sent[len(sent)-len(got):]...))
		if err := s.round(true); err != nil {
			t.Fatal(err)
		}
	}
	size, err := m.DirSize("logs/a")
	if vfs.UnlessMissing(err) != nil || size > limit {
		t.Fatalf("mode %d, operation %d: log size = %d, %v", f, at, size, err)
	}
	return crashed
}
