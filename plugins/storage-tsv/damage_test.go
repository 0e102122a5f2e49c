package storagetsv

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/dbbasic/station/plugins/storage-tsv/journal"
	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
)

func TestTornTailIsCut(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	commitRange(t, s, "a", 1, 3)
	f.kill(s)
	whole := usedPart(f.read("journal/000001.tsv"))
	torn := linesOf(new(numberedCommit("a", 4))) // without its batch line
	f.write("journal/000001.tsv", slices.Concat(whole, torn, newlines))
	s = f.open()
	wantCommits(t, s, "a", 1, 2, 3)
	f.wantLogged("torn tail", fmt.Sprintf("bytes=%d", len(torn)-bytes.Count(torn, []byte{'\n'})))
	if s.damage.count() != 0 {
		t.Error("a torn tail was reported as damage")
	}
	if b := f.read("journal/000001.tsv"); !bytes.Equal(b, slices.Concat(whole, cutLine)) {
		t.Errorf("the segment has %d bytes after truncation, want %d plus the cut marker", len(b), len(whole))
	}
	commitRange(t, s, "a", 4, 4)
}

func TestFlippedByteInJournal(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	r := s.Commit(t.Context(), []storage.Commit{numberedCommit("a", 1), numberedCommit("b", 1), numberedCommit("c", 1)})
	if errors.Join(r...) != nil {
		t.Fatal(r)
	}
	commitRange(t, s, "a", 2, 4)
	f.kill(s)
	b := f.read("journal/000001.tsv")
	b[bytes.Index(b, []byte("commit\tb"))+80] ^= 1
	f.write("journal/000001.tsv", b)
	s = f.open()
	wantCommits(t, s, "a", 1, 2, 3, 4)
	wantCommits(t, s, "c", 1)
	if o, _ := s.Load(t.Context(), "b"); len(o.State) != 0 {
		t.Errorf("the damaged commit left %v", o.State)
	}
	f.wantLogged("journal/000001.tsv", "line=7", "damaged/lines.tsv")
	if !bytes.Contains(f.read("damaged/lines.tsv"), []byte("journal/000001.tsv")) {
		t.Error("damaged/lines.tsv does not hold the line")
	}
}

func TestDamagedAndEditedLines(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	commitRange(t, s, "a", 1, 4)
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	state := f.read("state/a/state.tsv")
	state[bytes.Index(state, []byte("k2\t2"))+3] = '7' // a wrong checksum
	state = append(state, "hand\t\"made\"\t5.0.st-1\n"...)
	state = append(state, "bad\tnot json\t5.0.st-1\n"...)
	f.write("state/a/state.tsv", state)
	log := f.read("logs/a/log.tsv")
	log = bytes.Replace(log, []byte("st-1.1.3"), []byte("st-1.1.9"), 1)
	log = append(log, "st-1.1.77\t2026-01-02T03:04:05Z\tINFO\ttyped\t\n"...)
	f.write("logs/a/log.tsv", log)
	s = f.open()
	for range 2 {
		o, err := s.Load(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		var keys []string
		for _, c := range o.State {
			keys = append(keys, c.Key)
		}
		if want := []string{"hand", "k1", "k3", "k4", "n"}; !slices.Equal(keys, want) {
			t.Errorf("keys %v, want %v", keys, want)
		}
		p, err := s.Logs(t.Context(), storage.LogsQuery{Object: "a", Limit: 10})
		if err != nil {
			t.Fatal(err)
		}
		if len(p.Entries) != 4 || p.Entries[0].Message != "typed" {
			t.Errorf("got log %+v, want 4 entries with the hand-written one first", p.Entries)
		}
	}
	if d := s.damage.count(); d != 3 {
		t.Errorf("got %d damaged lines, want 3 (each counted once)", d)
	}
	// The startup summary must not report any hand-edited lines.
	f.wantLogged("file=state/a/state.tsv line=3 offset=", "file=logs/a/log.tsv line=4 offset=", " boot=2 objects=1 fsync=")
}

func TestDamagedVersion(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	c := numberedCommit("a", 1)
	c.Version = version(1, "return 1")
	if err := s.Commit(t.Context(), []storage.Commit{c})[0]; err != nil {
		t.Fatal(err)
	}
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	f.write("versions/a/v1.lua", []byte("return 2"))
	_, err := f.open().Version(t.Context(), "a", 1)
	if !errs.Is(err, errs.Corrupt) {
		t.Errorf("got %v, want errs.Corrupt", err)
	}
}

// TestLostRow checks recovery from a damaged row and from a missing objects.tsv.
func TestLostRow(t *testing.T) {
	for _, how := range []string{"flipped", "removed"} {
		t.Run(how, func(t *testing.T) {
			f := newFolder(t)
			s := f.open()
			c := numberedCommit("a", 1)
			c.Version = version(1, "return 1")
			if err := s.Commit(t.Context(), []storage.Commit{c, numberedCommit("b", 1)})[0]; err != nil {
				t.Fatal(err)
			}
			if err := s.round(true); err != nil {
				t.Fatal(err)
			}
			commitRange(t, s, "a", 2, 3)
			f.kill(s)
			b := f.read("objects.tsv")
			b[bytes.Index(b, []byte("\na\t"))+3] ^= 1
			f.write("objects.tsv", b)
			if how == "removed" {
				if err := os.Remove(f.path("objects.tsv")); err != nil {
					t.Fatal(err)
				}
			}
			s = f.open()
			wantCommits(t, s, "a", 1, 2, 3)
			wantCommits(t, s, "b", 1)
			o, _ := s.Load(t.Context(), "a")
			if o.Sequence != 3 || o.Head != 1 {
				t.Errorf("sequence %d, head %d; want 3 and 1", o.Sequence, o.Head)
			}
			commitRange(t, s, "a", 4, 4)
			if err := s.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
			wantCommits(t, f.open(), "a", 1, 2, 3, 4)
		})
	}
}

// TestLostRowOfALaterIncarnation simulates losing the row of an object that is in its second incarnation. The store must
// recover the incarnation number from the journal and keep the object's files.
func TestLostRowOfALaterIncarnation(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	for n := uint64(1); n <= 3; n++ {
		c := numberedCommit("a", n)
		c.Incarnation = 2
		if err := s.Commit(t.Context(), []storage.Commit{c})[0]; err != nil {
			t.Fatal(err)
		}
		if n == 2 {
			if err := s.round(true); err != nil {
				t.Fatal(err)
			}
		}
	}
	f.kill(s)
	if err := os.Remove(f.path("objects.tsv")); err != nil {
		t.Fatal(err)
	}
	s = f.open()
	for range 2 {
		wantCommits(t, s, "a", 1, 2, 3)
		if o, _ := s.Load(t.Context(), "a"); o.Incarnation != 2 || o.Sequence != 3 {
			t.Errorf("incarnation %d, sequence %d; want 2 and 3", o.Incarnation, o.Sequence)
		}
		if err := s.round(true); err != nil {
			t.Fatal(err)
		}
	}
}

// TestFailedFsyncOfACopy injects a failure into each sync of the copy that is saved before damaged data is truncated. The
// store must stop without truncating anything, whether the damage is found by a reader, by the flusher or during startup.
func TestFailedFsyncOfACopy(t *testing.T) {
	start := func(t *testing.T, m *memFS, s *Store) error {
		if err := s.abandon(); err != nil {
			t.Fatal(err)
		}
		again := New(slog.New(slog.DiscardHandler), "test")
		again.openFS = func(string) (vfs.FS, error) { return m, nil }
		again.manual, again.segmentSize = true, smallSegment
		return again.Configure(t.Context(), plugin.Config{Station: testStation, DataDir: "/data"})
	}
	tear := func(b []byte) []byte { return append(b, "precious"...) }
	for who, c := range map[string]struct {
		file    string
		damage  func([]byte) []byte
		trigger func(*testing.T, *memFS, *Store) error
	}{
		"reader": {"state/a/state.tsv", tear, func(t *testing.T, _ *memFS, s *Store) error {
			_, err := s.Load(t.Context(), "a")
			return err
		}},
		"flusher": {"state/a/state.tsv", tear, func(_ *testing.T, _ *memFS, s *Store) error {
			return s.round(false)
		}},
		"start, log": {"logs/a/log.tsv", func(b []byte) []byte { return append(b, "precious\n"...) }, start},
		"start, journal": {"journal/000001.tsv", func(b []byte) []byte {
			return bytes.Replace(b, []byte("log\tst-1.1."), []byte("precious-1.1."), 2) // only the first copy is attempted
		}, start},
	} {
		for _, what := range []string{"sync damaged/lines.tsv", "syncdir damaged", "syncdir ."} {
			t.Run(who+","+what, func(t *testing.T) {
				m := newMemFS()
				var fatalErr error
				s := memStore(t, m, &fatalErr)
				commitRange(t, s, "a", 1, 2)
				if err := s.round(false); err != nil {
					t.Fatal(err)
				}
				commitRange(t, s, "a", 3, 3)
				n := m.find(c.file)
				n.data = c.damage(bytes.Clone(n.data))
				failed := false
				m.fail = func(op, name string) error {
					if m.find("damaged/lines.tsv") == nil {
						return nil
					}
					if failed && (op == "sync" || op == "syncdir" || op == "rename" || op == "truncate") {
						t.Errorf("%s of %s after a failed fsync", op, name)
					}
					if op+" "+name != what {
						return nil
					}
					failed = true
					return syscall.EIO
				}
				if err := c.trigger(t, m, s); err == nil || !failed {
					t.Errorf("got error %v, fsync failed = %v; want an error from the failed fsync", err, failed)
				}
				if fatalErr == nil && !bytes.HasPrefix([]byte(who), []byte("start")) { // a startup error ends the process anyway
					t.Error("the store did not stop")
				}
				if !bytes.Contains(m.find(c.file).data, []byte("precious")) {
					t.Errorf("%s was truncated without a durable copy", c.file)
				}
			})
		}
	}
}

// TestJournalDamageCopyFails checks that startup fails, and discards nothing, if it cannot save a copy of damaged journal
// data. The next startup must find the same data.
func TestJournalDamageCopyFails(t *testing.T) {
	replace := func(from, to string, n int) func([]byte) []byte {
		return func(b []byte) []byte { return bytes.Replace(b, []byte(from), []byte(to), n) }
	}
	for what, damage := range map[string]func(b []byte) []byte{
		"one line":               replace("log\tst-1.1.2", "precious-1.1.2", 1),
		"two lines":              replace("log\tst-1.1.", "precious-1.1.", 2),
		"header line":            replace("journal\t1", "precious\t1", 1),
		"newline between lines":  replace("\nlog\tst-1.1.2", "xlog\tst-1.1.2", 1),
		"batch chain":            func(b []byte) []byte { i := bytes.Index(b, []byte("\nbatch\t3")); b[i-1] ^= 1; return b },
		"line in a full segment": nil,
	} {
		for _, op := range []string{"mkdir damaged", "create damaged/lines.tsv", "write damaged/lines.tsv"} {
			for _, cause := range []syscall.Errno{syscall.ENOSPC, syscall.EIO, syscall.EACCES} {
				t.Run(fmt.Sprint(what, ",", op, ",", cause), func(t *testing.T) { journalDamageCopyFails(t, damage, op, cause) })
			}
		}
	}
}

func journalDamageCopyFails(t *testing.T, damage func([]byte) []byte, op string, cause syscall.Errno) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	commitRange(t, s, "a", 1, 4)
	if damage == nil {
		damage = func(b []byte) []byte { return bytes.Replace(b, []byte("log\tst-1.1.2"), []byte("precious-1.1.2"), 1) }
		if err := s.journal.Seal(); err != nil {
			t.Fatal(err)
		}
	}
	commitRange(t, s, "b", 1, 2)
	if err := s.abandon(); err != nil {
		t.Fatal(err)
	}
	n := m.find(journal.Name(1))
	n.put(damage(bytes.Clone(n.data)))
	damaged := usedPart(n.data)
	m.fail = func(o, name string) error {
		if o+" "+name == op {
			return cause
		}
		return nil
	}
	refused := New(slog.New(slog.DiscardHandler), "test")
	refused.openFS = func(string) (vfs.FS, error) { return m, nil }
	refused.manual, refused.segmentSize = true, smallSegment
	err := refused.Configure(t.Context(), plugin.Config{Station: testStation, DataDir: "/data"})
	if !isUnavailable(err) || !errors.Is(err, cause) || !strings.Contains(err.Error(), vfs.Describe(cause)) ||
		!strings.Contains(err.Error(), journal.Name(1)) {
		t.Fatalf("got %v, want errs.Unavailable that names the cause and the segment", err)
	}
	if got := usedPart(m.find(journal.Name(1)).data); !bytes.Equal(got, damaged) {
		t.Errorf("the segment has %d bytes, want the original %d:\n%s", len(got), len(damaged), got)
	}
	m.fail = nil
	m = m.after(lost, nil)
	s = memStore(t, m, &fatalErr)
	if o, err := s.Load(t.Context(), "b"); err != nil || o.Sequence != 2 {
		t.Errorf("b is at sequence %d, %v; want 2", o.Sequence, err)
	}
	if err := s.round(true); err != nil { // removes the segment
		t.Fatal(err)
	}
	if n := m.after(lost, nil).find("damaged/lines.tsv"); n == nil || m.find(journal.Name(1)) != nil {
		t.Errorf("want the segment removed and a copy in damaged/lines.tsv, got: %v", m.root.list())
	}
}
