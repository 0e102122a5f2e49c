package storagetsv

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/dbbasic/station/sdk/storage"
)

// TestOneBadFile replaces one of an object's files with a directory. Other objects must still be flushed, and the store
// must keep working, including after a restart.
func TestOneBadFile(t *testing.T) {
	for name, moved := range map[string]string{
		"state/a/state.tsv":       "damaged/state-a-1",
		"logs/a/log.tsv":          "damaged/log-a-1",
		"versions/a/metadata.tsv": "damaged/metadata-a-1",
		"versions/a/v2.lua":       "damaged/v2-a-1",
	} {
		t.Run(name, func(t *testing.T) {
			f := newFolder(t)
			s := f.open()
			c := numberedCommit("a", 1)
			c.Version = version(1, "return 1")
			if err := s.Commit(t.Context(), []storage.Commit{c})[0]; err != nil {
				t.Fatal(err)
			}
			if err := s.round(true); err != nil {
				t.Fatal(err)
			}
			_ = os.Remove(f.path(name))
			if err := os.MkdirAll(f.path(name+"/mine"), 0o700); err != nil {
				t.Fatal(err)
			}
			c = numberedCommit("a", 2)
			c.Version = version(2, "return 2")
			if err := errors.Join(s.Commit(t.Context(), []storage.Commit{c, numberedCommit("b", 1)})...); err != nil {
				t.Fatal(err)
			}
			if err := s.round(true); err != nil {
				t.Fatal(err)
			}
			if _, err := os.Stat(f.path(moved + "/mine")); err != nil {
				t.Error(err)
			}
			f.wantLogged("level=ERROR", "moved_to="+moved)
			wantCommits(t, s, "b", 1)
			if v, err := s.Version(t.Context(), "a", 2); err != nil || string(v.Text) != "return 2" {
				t.Errorf("version 2: %q, %v", v.Text, err)
			}
			f.kill(s)
			wantCommits(t, f.open(), "b", 1)
		})
	}
}

// TestIntactFilesAreNotQuarantined checks that permission errors, and errors that would affect any file, do not cause
// a quarantine.
func TestIntactFilesAreNotQuarantined(t *testing.T) {
	for errno, moved := range map[syscall.Errno]bool{
		syscall.EIO: true, syscall.EISDIR: true, syscall.ENOTDIR: true, syscall.ELOOP: true,
		syscall.ENOSPC: false, syscall.EMFILE: false, syscall.EROFS: false, syscall.EACCES: false, syscall.EPERM: false,
	} {
		if err := (&os.PathError{Op: "open", Path: "state/a/state.tsv", Err: errno}); isFileError(err) != moved {
			t.Errorf("%v: quarantined %v, want %v", err, !moved, moved)
		}
	}
}

// TestBadFolder checks that a file in place of an object's folder is quarantined.
func TestBadFolder(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	f.write("logs/a", []byte("mine"))
	commitRange(t, s, "a", 1, 2)
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	wantCommits(t, s, "a", 1, 2)
	if b := f.read("damaged/logs-a-1"); string(b) != "mine" {
		t.Errorf("quarantined: %q", b)
	}
}

// TestBadLogAtStart checks that a log that cannot be truncated does not prevent startup.
func TestBadLogAtStart(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	commitRange(t, s, "a", 1, 3)
	f.kill(s)
	if err := os.MkdirAll(f.path("logs/a/log.tsv"), 0o700); err != nil {
		t.Fatal(err)
	}
	s = f.open()
	wantCommits(t, s, "a", 1, 2, 3)
	f.wantLogged("moved_to=damaged/log-a-1")
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	wantCommits(t, s, "a", 1, 2, 3)
}

// TestFileUnusableAtCheckpoint replaces a file between its flush and the
// checkpoint.
func TestFileUnusableAtCheckpoint(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	commitRange(t, s, "a", 1, 1)
	commitRange(t, s, "b", 1, 1)
	if err := s.round(false); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Remove(f.path("logs/a/log.tsv")), os.Mkdir(f.path("logs/a/log.tsv"), 0o700)); err != nil {
		t.Fatal(err)
	}
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	f.wantLogged("moved_to=damaged/log-a-1")
	wantCommits(t, s, "b", 1)
}

// TestFailingObjectDoesNotBlockOthers makes all writes to one object's log fail. Other objects must still be flushed, and
// completed steps must not be repeated. The old log must stay in place, because writes to a new file fail too.
func TestFailingObjectDoesNotBlockOthers(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.EIO, syscall.ENOSPC} {
		t.Run(errno.Error(), func(t *testing.T) {
			var fatalErr error
			m := newMemFS()
			s := memStore(t, m, &fatalErr)
			commitRange(t, s, "a", 1, 1)
			if err := s.round(true); err != nil {
				t.Fatal(err)
			}
			commitRange(t, s, "a", 2, 2)
			commitRange(t, s, "b", 1, 1)
			m.fail = func(op, name string) error {
				if op == "write" && name == "logs/a/log.tsv" {
					return errno
				}
				return nil
			}
			for n := uint64(3); n < 6; n++ {
				if err := s.round(false); !errors.Is(err, errno) || !strings.Contains(err.Error(), "object a") {
					t.Fatalf("round: %v, want %v for object a", err, errno)
				}
				commitRange(t, s, "a", n, n)
			}
			wantCommits(t, s, "a", 1, 2, 3, 4, 5)
			if n := len(s.objects.get("b").snapshot().pending); n != 0 {
				t.Errorf("%d commits of b are pending", n)
			}
			m.fail = nil
			for range 2 {
				if err := s.round(true); err != nil {
					t.Fatal(err)
				}
			}
			wantCommits(t, s, "a", 1, 2, 3, 4, 5)
			for key, times := range map[string]int{"\nk2\t": 1, "\nk5\t": 1, "\nn\t": 5} {
				if n := bytes.Count(m.find("state/a/state.tsv").data, []byte(key)); n != times {
					t.Errorf("state.tsv has %q %d times, want %d", key, n, times)
				}
			}
			if fatalErr != nil {
				t.Errorf("the store stopped: %v", fatalErr)
			}
		})
	}
}

// TestFailureAfterWipe checks that a retried flush does not wipe the new incarnation's data along with the old incarnation's.
func TestFailureAfterWipe(t *testing.T) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	commitRange(t, s, "a", 1, 2)
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	c := numberedCommit("a", 3)
	c.Incarnation = 2
	if err := s.Commit(t.Context(), []storage.Commit{c})[0]; err != nil {
		t.Fatal(err)
	}
	m.fail = func(op, name string) error {
		if op == "write" && name == "logs/a/log.tsv" {
			return syscall.ENOSPC
		}
		return nil
	}
	if err := s.round(false); err == nil {
		t.Fatal("a round succeeded although its write failed")
	}
	wantCommits(t, s, "a", 3)
	m.fail = nil
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	wantCommits(t, s, "a", 3)
	wantCommits(t, memStore(t, m.after(lost, nil), &fatalErr), "a", 3)
}

// TestNewIncarnationKeepsForeignFiles checks that the store removes only files that it created.
func TestNewIncarnationKeepsForeignFiles(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	c := numberedCommit("a", 1)
	c.Version = version(1, "return 1")
	if err := s.Commit(t.Context(), []storage.Commit{c})[0]; err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(s.round(true), os.MkdirAll(f.path("versions/a/.git/x"), 0o700)); err != nil {
		t.Fatal(err)
	}
	f.write("versions/a/notes.txt", []byte("mine"))
	f.write("versions/a/v1.lua.tmp", nil)
	c = numberedCommit("a", 2)
	c.Incarnation = 2
	if err := s.Commit(t.Context(), []storage.Commit{c})[0]; err != nil {
		t.Fatal(err)
	}
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	left, err := os.ReadDir(f.path("versions/a"))
	if err != nil || len(left) != 2 || left[0].Name() != ".git" || left[1].Name() != "notes.txt" {
		t.Errorf("remaining files: %v, %v; want .git and notes.txt", left, err)
	}
}

// TestBadVersionsDoNotBlockRebuild checks that one unusable table does not prevent a startup without objects.tsv.
func TestBadVersionsDoNotBlockRebuild(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	mustCommit(t, s, numberedCommit("a", 1), numberedCommit("b", 1))
	noError(t, s.Close(t.Context()))
	noError(t, os.Remove(f.path(objectsFile)))
	noError(t, os.MkdirAll(f.path("versions/a/metadata.tsv"), 0o700))
	wantCommits(t, f.open(), "b", 1)
	f.wantLogged("cannot read the object's versions")
}
