package storagetsv

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/dbbasic/station/plugins/storage-tsv/journal"
	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
)

// TestSegmentPreallocation checks that segments are preallocated, so that a commit does not change the file size.
// Commits must still succeed if there is not enough disk space to preallocate.
func TestSegmentPreallocation(t *testing.T) {
	for _, full := range []bool{false, true} {
		var fatalErr error
		m, writes := newMemFS(), 0
		m.fail = func(op, name string) error {
			if op == "write" && name == journal.Name(1) {
				writes++
				if writes == 2 && full { // the first write after the header line
					return syscall.ENOSPC
				}
			}
			return nil
		}
		s := memStore(t, m, &fatalErr)
		commitRange(t, s, "a", 1, 5)
		if n := len(m.find(journal.Name(1)).data); full != (n == int(s.journal.Used)) || !full && n != smallSegment {
			t.Errorf("disk full = %v: the segment has %d bytes, %d of them used", full, n, s.journal.Used)
		}
		wantCommits(t, s, "a", 1, 2, 3, 4, 5)
	}
}

// TestFlippedByteInUnusedPart checks that damage to the padding is logged as a torn tail and causes no data loss.
func TestFlippedByteInUnusedPart(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	commitRange(t, s, "a", 1, 3)
	f.kill(s)
	b := f.read("journal/000001.tsv")
	b[smallSegment/2] ^= 1
	f.write("journal/000001.tsv", b)
	s = f.open()
	wantCommits(t, s, "a", 1, 2, 3)
	f.wantLogged("torn tail", "bytes=1\n", "torn_bytes_cut=1 ", "level=WARN msg=\"data folder opened\"")
	if s.damage.count() != 0 {
		t.Error("a flipped byte in the unused part was reported as damage")
	}
}

// TestLostSectors blanks a range of bytes in durable batches. Only the affected commits may be lost, and the damage
// must not be reported separately for each blank line.
func TestLostSectors(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	commitRange(t, s, "a", 1, 100)
	f.kill(s)
	b := f.read("journal/000001.tsv")
	from := bytes.Index(b, []byte("\tk10\t"))
	copy(b[from:from+2000], newlines)
	f.write("journal/000001.tsv", b)
	s = f.open()
	o, err := s.Load(t.Context(), "a")
	if err != nil || o.Sequence != 100 || len(o.State) < 80 {
		t.Errorf("sequence %d with %d keys, %v; want 100 with most of the keys", o.Sequence, len(o.State), err)
	}
	if n := s.damage.count(); n == 0 || n > 20 {
		t.Errorf("%d damaged lines for 2,000 lost bytes", n)
	}
}

// TestNothingFlushedBeforeItsSync checks that, in the modes that do not sync each commit, the journal is synced before
// any of an object's files is written.
func TestNothingFlushedBeforeItsSync(t *testing.T) {
	for _, mode := range []fsyncMode{fsyncInterval, fsyncNever} {
		m := newMemFS()
		h := newHistory()
		h.mode = mode
		s := h.start(t, m)
		var ops []string
		m.fail = func(op, name string) error {
			ops = append(ops, op+" "+strings.SplitN(name, "/", 2)[0])
			return nil
		}
		commitTo(t, s, 1, 1)
		if got := strings.Join(ops, " "); strings.Contains(got, "sync journal") { // only the directory may be synced
			t.Errorf("%s: a commit synced: %v", mode, got)
		}
		commitTo(t, s, 1, 2)
		for line := range bytes.Lines(m.find("journal/000001.tsv").data) {
			if cols := strings.Split(string(line), "\t"); cols[0] == "batch" && cols[2] != fmt.Sprint(s.journal.Durable) {
				t.Errorf("%s: a batch records %s durable bytes, want %d", mode, cols[2], s.journal.Durable)
			}
		}
		ops = nil
		if err := s.round(false); err != nil {
			t.Fatal(err)
		}
		if len(ops) == 0 || ops[0] != "sync journal" {
			t.Errorf("%s: a round began with %v, want a journal sync", mode, ops)
		}
		// Commits that arrive after the sync wait for the next round.
		commitTo(t, s, 1, 3)
		list, err := s.drainDirty()
		if err != nil || len(list) != 1 {
			t.Fatal(list, err)
		}
		commitTo(t, s, 1, 4)
		if err := s.flushObject(list[0].object, list[0].view); err != nil {
			t.Fatal(err)
		}
		if o := list[0].object; o.flushed.Sequence != 3 || len(o.pending) != 1 || !o.queued {
			t.Errorf("%s: flushed up to %d with %d pending, want 3 and 1", mode, o.flushed.Sequence, len(o.pending))
		}
	}
}

// TestOptions checks that valid settings are accepted, and that errors for invalid settings list the allowed values.
func TestOptions(t *testing.T) {
	for value, want := range map[string]string{"0": "0s", "720h": "720h0m0s", "30d": "720h0m0s", "90m": "1h30m0s"} {
		if o, err := schema.Parse(map[string]string{"log_retention": value}); err != nil || o.Duration("log_retention").String() != want {
			t.Errorf("log_retention %q is %v, %v; want %s", value, o, err, want)
		}
	}
	for _, c := range []struct{ name, value, allowed string }{
		{"fsync", "sometimes", "always, interval or never"}, {"fsync", "", "always, interval or never"},
		{"log_retention", "soon", "30d"}, {"log_retention", "", "30d"},
		{"log_retention", "-1h", "30d"}, {"log_retention", "d", "30d"}, {"log_retention", "200000d", "30d"},
		{"color", "red", "fsync, log_retention, max_log_size"},
		{"max_log_size", "100", "from 65536"}, {"max_log_size", "0", "from 65536"},
	} {
		config := newFolder(t).config
		config.Options = map[string]string{c.name: c.value}
		err := New(slog.New(slog.DiscardHandler), "test").Configure(t.Context(), config)
		if err == nil || !strings.Contains(err.Error(), c.name) || !strings.Contains(err.Error(), c.allowed) {
			t.Errorf("%s=%q: %v; want an error that contains %q", c.name, c.value, err, c.allowed)
		}
		if _, err := os.Stat(config.DataDir); err == nil {
			t.Errorf("%s=%q: the data folder was created", c.name, c.value)
		}
	}
}

// TestStartReport checks the one-line startup summary.
func TestStartReport(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	commitRange(t, s, "a", 1, 3)
	f.kill(s)
	f.config.Options = map[string]string{"fsync": "interval", "log_retention": "30d"}
	var log lockedBuffer
	openStore(t, f.config, func(s *Store) { s.log = slog.New(slog.NewTextHandler(&log, nil)); s.manual = true })
	for _, want := range []string{
		"level=INFO msg=\"data folder opened\"", " boot=2 ", " objects=1 ", " commits_replayed=3 ",
		" journal_segments=1 fsync=interval ", " log_retention=720h0m0s ", " took=",
		"level=WARN msg=\"fsync is interval",
	} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log does not contain %q:\n%s", want, log.String())
		}
	}
	if n := strings.Count(log.String(), "data folder opened"); n != 1 {
		t.Errorf("got %d startup summaries, want 1", n)
	}
}

func batchOf(c storage.Commit) []storage.Commit { return []storage.Commit{c} }

func isUnavailable(err error) bool { return errs.Is(err, errs.Unavailable) }

// TestEveryOperationFails fails each operation of a workload in turn, either once or persistently. No acknowledged
// commit may be lost, and errors must name the cause. The store must recover afterward unless an fsync failed.
func TestEveryOperationFails(t *testing.T) {
	for _, cause := range []syscall.Errno{syscall.ENOSPC, syscall.EIO} {
		for _, persistent := range []bool{false, true} {
			for at, more := 1, true; more; at++ {
				t.Run(fmt.Sprintf("%v,%v,%d", cause, persistent, at), func(t *testing.T) { more = failAt(t, cause, persistent, at) })
			}
		}
	}
}

func failAt(t *testing.T, cause syscall.Errno, persistent bool, at int) bool {
	m := newMemFS()
	var fatalErr error
	s := openStore(t, plugin.Config{Station: testStation, DataDir: "/data"}, func(s *Store) {
		s.openFS = func(string) (vfs.FS, error) { return m, nil }
		s.fatal = func(err error) { fatalErr = err }
		s.manual, s.segmentSize = true, 1500
	})
	ops := 0
	m.fail = func(_, name string) error {
		// A bad sector in one of an object's files causes data to be quarantined; quarantine_test.go covers that case.
		if cause == syscall.EIO && !strings.HasPrefix(name, "journal") && name != objectsFile {
			return nil
		}
		ops++
		if ops == at || persistent && ops > at {
			return cause
		}
		return nil
	}
	var kept []uint64
	try := func() {
		n := uint64(len(kept) + 1)
		c := numberedCommit("a", n)
		switch err := s.Commit(t.Context(), batchOf(c))[0]; {
		case err == nil:
			kept = append(kept, n)
		case fatalErr == nil && !strings.Contains(err.Error(), vfs.Describe(cause)):
			t.Errorf("commit %d: %v; want %q in it", n, err, vfs.Describe(cause))
		case fatalErr == nil && !isUnavailable(err):
			t.Errorf("commit %d: %v; want errs.Unavailable", n, err)
		}
	}
	for i := range 12 {
		if fatalErr != nil {
			break
		}
		try()
		if i%3 == 2 {
			_ = s.round(i%2 == 0) // the round is allowed to fail
		}
	}
	reached := ops >= at
	m.fail = nil
	if fatalErr == nil {
		before := len(kept)
		if err := s.round(true); err != nil {
			t.Fatalf("after the fault: %v", err)
		}
		try()
		if len(kept) != before+1 || !s.Health(t.Context()).OK {
			t.Errorf("the store did not recover: %+v", s.Health(t.Context()))
		}
		wantCommits(t, s, "a", kept...)
	}
	_ = s.abandon()
	again := memStore(t, m.after(lost, nil), &fatalErr)
	o, err := again.Load(t.Context(), "a")
	if err != nil || int(o.Sequence) < len(kept) || int(o.Sequence) > len(kept)+1 {
		t.Errorf("sequence %d after a power failure, %v; %d commits were acknowledged", o.Sequence, err, len(kept))
	}
	return reached
}
