package storagetsv

import (
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestLogRetention checks that only expired entries are removed, judged by the running maximum of their times. A
// cursor that points to a removed entry resumes at the remaining entries.
func TestLogRetention(t *testing.T) {
	f := newFolder(t)
	now := time.Unix(1000, 0)
	keep := func(s *Store) {
		s.logRetention, s.now = 800*time.Second, func() time.Time { return now }
	}
	s := f.openWithLogSize(1<<20, keep)
	var want []storage.Entry
	for n := range uint64(40) { // one entry every 25 s, and a new file roughly every 100 s
		now = time.Unix(1000+25*int64(n), 0)
		at := now.Unix()
		if n%4 == 3 {
			at -= 600 // a late entry expires with the file that it was written to
		}
		want = append(want, commitEntry(t, s, "a", n+1, at, 5))
		commitEntry(t, s, "idle", n+1, at, 5)
		if err := s.round(true); err != nil {
			t.Fatal(err)
		}
	}
	n := len(f.logDir("a", "log-*.tsv"))
	if n < 5 || n > 10 {
		t.Errorf("%d closed files in 1,000 s, want about 8", n)
	}
	if p, err := s.Logs(t.Context(), storage.LogsQuery{Object: "a", Limit: 1, Oldest: true}); err != nil || p.Entries[0].ID.Sequence == 1 {
		t.Errorf("%+v, %v; want the first entries to be gone", p, err)
	}
	up, err := s.Logs(t.Context(), storage.LogsQuery{Object: "a", Limit: 3, Oldest: true})
	if err != nil {
		t.Fatal(err)
	}
	down, err := s.Logs(t.Context(), storage.LogsQuery{Object: "a", Limit: 28})
	if err != nil {
		t.Fatal(err)
	}
	if up.Next == "" || down.Next == "" {
		t.Fatal("a page has no Next cursor")
	}
	now = now.Add(600 * time.Second)
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	s = f.openWithLogSize(1<<20, keep)
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	got, err := readLog(s, storage.LogsQuery{Object: "a", Limit: 7, Oldest: true})
	if err != nil {
		t.Fatal(err)
	}
	old := now.Add(-800 * time.Second)
	left := want[len(want)-len(got):]
	diff(t, "remaining entries", got, left)
	kept := inRange(want, old, now.Add(time.Hour))
	if len(kept) == 0 || len(left) < len(kept) || len(left) > len(kept)+8 {
		t.Errorf("%d entries remain, but %d are unexpired", len(left), len(kept))
	}
	rest, err := readLog(s, storage.LogsQuery{Object: "a", Limit: 7, Oldest: true, Cursor: up.Next})
	if err != nil {
		t.Fatal(err)
	}
	diff(t, "paging forward from a removed file", rest, left)
	if rest, err = readLog(s, storage.LogsQuery{Object: "a", Limit: 7, Cursor: down.Next}); err != nil || len(rest) != 0 {
		t.Errorf("paging backward into removed entries: %v, %v", rest, err)
	}
	now = now.Add(2000 * time.Second)
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"a", "idle"} {
		if list := f.logDir(name, "*"); len(list) != 0 {
			t.Errorf("files remain in an expired log: %v", list)
		}
	}
	last := commitEntry(t, s, "a", 41, now.Unix(), 5)
	wantLog(t, s, "a", []storage.Entry{last})
	if s.objects.get("idle").log != nil {
		t.Error("the sweep cached the file list of an idle log")
	}
}

// TestBackgroundSweep checks that the background flusher removes expired entries after startup.
func TestBackgroundSweep(t *testing.T) {
	f := newFolder(t)
	s := f.openWithLogSize(1 << 20)
	commitEntry(t, s, "a", 1, 1000, 5)
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	openStore(t, f.config, func(s *Store) { s.logRetention = time.Hour })
	testenv.Until(t, "the expired files are gone", func() bool { return len(f.logDir("a", "*")) == 0 })
}

// TestSweepFailureIsNotFatal checks that an unreadable file in an idle log does not make the store unhealthy.
func TestSweepFailureIsNotFatal(t *testing.T) {
	f := newFolder(t)
	s := f.openWithLogSize(1<<20, func(s *Store) { s.logRetention = time.Hour })
	commitEntry(t, s, "idle", 1, time.Now().Unix(), 5)
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	s.objects.get("idle").log = nil
	if err := os.Mkdir(f.path("logs/idle/log-20200102T030405.000000Z.tsv"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := s.round(true); err != nil {
		t.Error(err)
	}
	f.wantLogged("cannot remove expired log entries", "object=idle")
}

// TestCrashWithRetention crashes at every operation of a workload in which entries expire. Unexpired entries must not
// be lost, and no entry may be duplicated or reordered.
func TestCrashWithRetention(t *testing.T) {
	const keep = 40 * time.Second
	runs, removed := 0, 0
	for _, mode := range []crashMode{lost, killed, mixed} {
		for at := 1; ; at++ {
			rnd := rand.New(rand.NewPCG(7, uint64(at)))
			m := newMemFS()
			m.crashAt = at
			var acked []storage.Entry
			n, clock := uint64(0), int64(1000)
			open := func() *Store {
				s := New(slog.New(slog.DiscardHandler), "test")
				s.openFS = func(string) (vfs.FS, error) { return m, nil }
				s.fatal = func(error) {}
				s.manual, s.segmentSize, s.logSize, s.syncAllAbove = true, 2000, 400, 1<<30
				s.logRetention, s.now = keep, func() time.Time { return time.Unix(clock, 0) }
				if err := s.Configure(t.Context(), plugin.Config{Station: testStation, DataDir: "/data"}); err != nil {
					if !m.crashed() {
						t.Fatalf("Configure: %v", err)
					}
					return nil
				}
				return s
			}
			work := func(s *Store, steps int) {
				for i := range steps {
					if m.crashed() {
						return
					}
					clock += 3
					c := smallCommit("a", n+1)
					c.Entries[0].Time = time.Unix(clock-int64(n%3)*4, 0).UTC()
					switch err := s.Commit(t.Context(), []storage.Commit{c})[0]; {
					case err == nil || errs.Is(err, errs.Unknown):
						acked = append(acked, c.Entries[0])
						n++
					case !errs.Is(err, errs.Unavailable):
						t.Fatalf("Commit: %v", err)
					}
					if i%9 == 4 {
						clock += 100 // entries expire before a checkpoint has covered them
					}
					if i%3 == 1 {
						_ = s.round(i%4 == 0) // fails after a crash
					}
				}
			}
			settle := func(s *Store) {
				o, err := s.Load(t.Context(), "a")
				if err != nil || o.Sequence > n {
					t.Fatalf("%d commits, %+v, %v", n, o, err)
				}
				acked, n = acked[:o.Sequence], o.Sequence
				got, err := readLog(s, storage.LogsQuery{Object: "a", Limit: 5, Oldest: true})
				if err != nil {
					t.Fatal(err)
				}
				unexpired := inRange(acked, time.Unix(clock, 0).Add(-keep), time.Unix(clock+1000, 0))
				rest := acked
				for _, e := range got { // in order, each once
					i := slices.IndexFunc(rest, func(a storage.Entry) bool { return a.ID == e.ID })
					if i < 0 {
						t.Fatalf("mode %d, operation %d: entry %v is duplicated or out of order", mode, at, e.ID)
					}
					rest = rest[i+1:]
				}
				if k := len(got) - len(unexpired); k < 0 {
					t.Fatalf("mode %d, operation %d: got %d entries, want at least %d", mode, at, len(got), len(unexpired))
				} else {
					diff(t, "unexpired entries", got[k:], unexpired)
				}
				removed += len(acked) - len(got)
			}
			if s := open(); s != nil {
				work(s, 40)
			}
			crashed := m.crashed()
			for range 2 {
				m = m.after(mode, rnd)
				s := open()
				settle(s)
				m.crashAt = m.ops + 1 + rnd.IntN(80)
				work(s, 6)
			}
			m = m.after(lost, rnd)
			settle(open())
			runs++
			if !crashed {
				break
			}
		}
	}
	t.Logf("%d crashes, %d entries removed", runs, removed)
	if removed == 0 {
		t.Error("nothing was removed")
	}
}
