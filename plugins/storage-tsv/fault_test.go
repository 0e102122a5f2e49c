package storagetsv

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
)

// smallSegment is a segment size that is cheap for tests to preallocate.
const smallSegment = 64 << 10

func TestKillAfterFlush(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	commitRange(t, s, "a", 1, 5)
	if err := s.round(true); err != nil { // flushed and checkpointed
		t.Fatal(err)
	}
	commitRange(t, s, "a", 6, 9)
	if err := s.round(false); err != nil { // flushed, not checkpointed
		t.Fatal(err)
	}
	commitRange(t, s, "a", 10, 11)
	f.kill(s)
	if n := bytes.Count(f.read("logs/a/log.tsv"), []byte{'\n'}); n != 10 {
		t.Fatalf("log.tsv has %d lines, want a header and 9 entries", n)
	}
	for range 3 {
		s = f.open()
		wantCommits(t, s, "a", 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11)
		if err := s.round(false); err != nil {
			t.Fatal(err)
		}
		wantCommits(t, s, "a", 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11)
		f.kill(s)
	}
}

func TestLockedFolder(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	second := New(slog.New(slog.DiscardHandler), "test")
	soon, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	err := second.Configure(soon, f.config)
	if !errs.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), fmt.Sprint(os.Getpid())) ||
		!strings.Contains(err.Error(), f.config.DataDir) {
		t.Errorf("got %v, want errs.Unavailable that names the lock holder and the path", err)
	}
	third := New(slog.New(slog.DiscardHandler), "test")
	done := make(chan error, 1)
	go func() { done <- third.Configure(context.Background(), f.config) }()
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Errorf("Configure failed although the lock was released in time: %v", err)
	}
	_ = third.Close(t.Context())
}

func TestForeignFolder(t *testing.T) {
	f := newFolder(t)
	if err := f.open().Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	c := f.config
	c.Station = "other"
	err := New(slog.New(slog.DiscardHandler), "test").Configure(t.Context(), c)
	if !errs.Is(err, errs.Invalid) || !strings.Contains(err.Error(), string(testStation)) || !strings.Contains(err.Error(), "other") {
		t.Errorf("got %v, want errs.Invalid that names both stations", err)
	}
	for _, format := range []string{"4", "7"} {
		f.write("station.tsv", []byte("name\tvalue\tcrc\nformat\t"+format+"\n"))
		err = New(slog.New(slog.DiscardHandler), "test").Configure(t.Context(), f.config)
		if !errs.Is(err, errs.Invalid) {
			t.Errorf("format %s: %v", format, err)
		}
	}
}

func TestLostBootNumberStillIncreases(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	first, _ := s.Boot(t.Context())
	_ = s.Close(t.Context())
	if err := os.Remove(f.path("station.tsv")); err != nil {
		t.Fatal(err)
	}
	second, _ := f.open().Boot(t.Context())
	if second.Number <= first.Number {
		t.Errorf("boot %d after boot %d", second.Number, first.Number)
	}
}

func TestPermissions(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	c := numberedCommit("a", 1)
	c.Version = version(1, "return 1")
	_ = s.Commit(t.Context(), []storage.Commit{c})
	_ = s.round(false)
	err := filepath.WalkDir(f.config.DataDir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		i, err := d.Info()
		if err == nil && i.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %o", path, i.Mode().Perm())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// memStore opens a store on m with a manual flusher. A fatal error is stored in fatalErr.
func memStore(t testing.TB, m *memFS, fatalErr *error) *Store {
	return openStore(t, plugin.Config{Station: testStation, DataDir: "/data"}, func(s *Store) {
		s.openFS = func(string) (vfs.FS, error) { return m, nil }
		s.fatal = func(err error) { *fatalErr = err }
		s.manual, s.segmentSize = true, smallSegment
	})
}

func TestFullDisk(t *testing.T) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	commitRange(t, s, "a", 1, 2)
	m.fail = func(op, _ string) error {
		if op == "write" || op == "create" {
			return syscall.ENOSPC
		}
		return nil
	}
	for range 3 {
		for _, err := range s.Commit(t.Context(), []storage.Commit{numberedCommit("a", 3), numberedCommit("b", 1)}) {
			if !errs.Is(err, errs.Unavailable) || !errors.Is(err, syscall.ENOSPC) {
				t.Errorf("got %v, want errs.Unavailable because of ENOSPC", err)
			}
		}
	}
	if h := s.Health(t.Context()); h.OK || !strings.Contains(h.Problem, "The disk is full") {
		t.Errorf("health is %+v while no commit can be written", h)
	}
	if err := s.round(false); err == nil {
		t.Error("a flush succeeded on a full disk")
	}
	if h := s.Health(t.Context()); h.OK {
		t.Error("the store is healthy although it cannot flush")
	}
	wantCommits(t, s, "a", 1, 2)
	m.fail = nil
	if err := s.round(false); err != nil {
		t.Fatal(err)
	}
	if h := s.Health(t.Context()); h.OK {
		t.Error("the store is healthy before a commit has succeeded; a flush does not prove that the journal has room")
	}
	commitRange(t, s, "a", 3, 4)
	if h := s.Health(t.Context()); !h.OK {
		t.Errorf("health is %+v after a successful commit", h)
	}
	for range 2 {
		if err := s.round(true); err != nil {
			t.Fatal(err)
		}
		wantCommits(t, s, "a", 1, 2, 3, 4)
	}
	if h := s.Health(t.Context()); !h.OK || fatalErr != nil {
		t.Errorf("health %+v, fatal error %v; want a recovered store", h, fatalErr)
	}
	again := memStore(t, m.after(killed, nil), &fatalErr)
	wantCommits(t, again, "a", 1, 2, 3, 4)
	if again.damage.count() != 0 {
		t.Errorf("%d damaged lines after a full disk", again.damage.count())
	}
}

// TestFailedWriteIsRolledBack makes writes fail after their bytes have reached the file. A rejected commit must not
// reappear after a restart.
func TestFailedWriteIsRolledBack(t *testing.T) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	commitRange(t, s, "a", 1, 2)
	m.late = true
	m.fail = func(op, _ string) error {
		if op == "write" {
			return syscall.EIO
		}
		return nil
	}
	if err := s.Commit(t.Context(), []storage.Commit{numberedCommit("a", 3)})[0]; !errs.Is(err, errs.Unavailable) {
		t.Errorf("got %v, want errs.Unavailable", err)
	}
	m.fail = func(op, name string) error {
		if op == "write" && strings.HasPrefix(name, "logs/") {
			return syscall.EIO
		}
		return nil
	}
	if err := s.round(false); err == nil {
		t.Error("a flush succeeded although its writes failed")
	}
	wantCommits(t, s, "a", 1, 2)
	m.fail = nil
	if err := s.round(false); err != nil {
		t.Fatal(err)
	}
	wantCommits(t, s, "a", 1, 2)
	wantCommits(t, memStore(t, m.after(lost, nil), &fatalErr), "a", 1, 2)
	s = memStore(t, m.after(killed, nil), &fatalErr)
	wantCommits(t, s, "a", 1, 2)
	commitRange(t, s, "a", 3, 3)
}

// TestFailedRollbackStopsStore checks that the store stops if it cannot roll back a failed write.
func TestFailedRollbackStopsStore(t *testing.T) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	commitRange(t, s, "a", 1, 2)
	m.fail = func(op, _ string) error {
		if op == "write" || op == "truncate" {
			return syscall.EIO
		}
		return nil
	}
	if err := s.Commit(t.Context(), []storage.Commit{numberedCommit("a", 3)})[0]; !errs.Is(err, errs.Unknown) || fatalErr == nil {
		t.Errorf("got %v, fatal error %v; want errs.Unknown and a fatal error", err, fatalErr)
	}
}

// TestReappearingSegment restores a removed segment, as can happen in a power failure if the removal was not yet durable.
func TestReappearingSegment(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	commitRange(t, s, "a", 1, 3)
	old := f.read("journal/000001.tsv")
	for range 2 {
		if err := s.round(true); err != nil {
			t.Fatal(err)
		}
		o, _ := s.Load(t.Context(), "a")
		commitRange(t, s, "a", o.Sequence+1, o.Sequence+3)
	}
	f.write("journal/000001.tsv", old)
	f.kill(s)
	s = f.open()
	wantCommits(t, s, "a", 1, 2, 3, 4, 5, 6, 7, 8, 9)
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	wantCommits(t, s, "a", 1, 2, 3, 4, 5, 6, 7, 8, 9)
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	f.write("journal/000001.tsv", old)
	s = f.open()
	if o, _ := s.Load(t.Context(), "a"); o.Sequence != 9 || s.start.replayed != 0 {
		t.Errorf("sequence %d with %d commits replayed, want 9 and none", o.Sequence, s.start.replayed)
	}
	wantCommits(t, s, "a", 1, 2, 3, 4, 5, 6, 7, 8, 9)
}

func TestFailedFsyncStopsStore(t *testing.T) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	commitRange(t, s, "a", 1, 2)
	syncs := 0
	m.fail = func(op, _ string) error {
		if op == "sync" {
			syncs++
			return syscall.EIO
		}
		return nil
	}
	if err := s.Commit(t.Context(), []storage.Commit{numberedCommit("a", 3)})[0]; !errs.Is(err, errs.Unknown) {
		t.Errorf("got %v, want errs.Unknown", err)
	}
	if !errors.Is(fatalErr, syscall.EIO) {
		t.Errorf("fatal error = %v, want EIO", fatalErr)
	}
	if err := s.Commit(t.Context(), []storage.Commit{numberedCommit("a", 3)})[0]; !errs.Is(err, errs.Unavailable) {
		t.Errorf("next commit: got %v, want errs.Unavailable", err)
	}
	if h := s.Health(t.Context()); h.OK {
		t.Error("the store is healthy after a failed fsync")
	}
	_ = s.Close(t.Context())
	if syncs != 1 {
		t.Errorf("fsync was attempted %d times, want once", syncs)
	}
}

// TestBackPressure fills the journal while nothing is flushed.
func TestBackPressure(t *testing.T) {
	f := newFolder(t)
	s := openStore(t, f.config, func(s *Store) { s.manual, s.segmentSize = true, 1 })
	commitRange(t, s, "a", 1, maxSealed+1)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if err := s.Commit(ctx, []storage.Commit{numberedCommit("a", maxSealed+2)})[0]; !errs.Is(err, errs.Unavailable) {
		t.Errorf("got %v, want errs.Unavailable because the journal is full", err)
	}
	done := make(chan error, 1)
	go func() { done <- s.Commit(context.Background(), []storage.Commit{numberedCommit("a", maxSealed+2)})[0] }()
	if err := s.round(false); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Errorf("blocked commit: %v", err)
	}
	left, err := os.ReadDir(f.path("journal"))
	if err != nil || len(left) > 1 {
		t.Errorf("%d segments remain, want at most 1: %v", len(left), err)
	}
}

// TestScanLimit pages through a log in which nothing matches.
func TestScanLimit(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	s.scan.lines = 10
	commitRange(t, s, "a", 1, 25)
	for _, q := range []storage.LogsQuery{
		{Levels: []storage.Level{storage.Error}}, {Text: "nowhere"}, {Fields: []storage.FieldFilter{{Name: "user", Value: "ann"}}},
	} {
		q.Object, q.Limit = "a", 5
		for i, want := range []int{10, 10, 5} {
			p, err := s.Logs(t.Context(), q)
			if err != nil || len(p.Entries) != 0 || p.Scanned != want || (p.Next == "") != (i == 2) {
				t.Errorf("page %d: %+v, %v; want %d scanned", i, p, err, want)
			}
			q.Cursor = p.Next
		}
	}
}

func TestInvalidUTF8InMessages(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	c := numberedCommit("a", 1)
	c.Entries[0].Message = "a\xff\xfeb\xc3"
	if err := s.Commit(t.Context(), []storage.Commit{c})[0]; err != nil {
		t.Fatal(err)
	}
	f.kill(s)
	p, err := f.open().Logs(t.Context(), storage.LogsQuery{Object: "a", Limit: 1})
	if err != nil || len(p.Entries) != 1 || p.Entries[0].Message != c.Entries[0].Message {
		t.Errorf("%+v, %v", p, err)
	}
}

func TestFailedVersionWriteIsRetried(t *testing.T) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	c := numberedCommit("a", 1)
	c.Version = version(1, "return 1")
	mustCommit(t, s, c)
	m.fail = func(op, name string) error {
		if op == "write" && name == "versions/a/metadata.tsv" {
			return syscall.ENOSPC
		}
		return nil
	}
	if err := s.round(true); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
	m.fail = nil
	noError(t, s.round(true))
	s = memStore(t, m.after(lost, nil), &fatalErr)
	v, err := s.Version(t.Context(), "a", 1)
	if err != nil || string(v.Text) != "return 1" {
		t.Errorf("version 1 is %q, %v; want the committed source", v.Text, err)
	}
}
