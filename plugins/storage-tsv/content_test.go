package storagetsv

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/record"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// fileCommit uploads contents, keyed by file name, and returns commit n of object "a", which stores those files.
func fileCommit(t testing.TB, s *Store, n uint64, contents map[string]string) storage.Commit {
	t.Helper()
	c := numberedCommit("a", n)
	for name, content := range contents {
		u, err := s.WriteFile(t.Context(), "a", strings.NewReader(content))
		if err != nil {
			t.Fatalf("WriteFile: %v", err)
		}
		c.Files = append(c.Files, storage.FileChange{Upload: u.ID, File: storage.File{
			Name: name, Type: "text/plain", Size: u.Size, Hash: u.Hash, Time: time.Unix(int64(n), 0).UTC(), Stamp: c.Stamp}})
	}
	return c
}

func put(t testing.TB, s *Store, n uint64, contents map[string]string) {
	t.Helper()
	if err := s.Commit(t.Context(), []storage.Commit{fileCommit(t, s, n, contents)})[0]; err != nil {
		t.Fatalf("commit %d: %v", n, err)
	}
}

func readFile(s *Store, name string) (string, error) {
	_, r, err := s.ReadFile(context.Background(), "a", name, 0)
	if err != nil {
		return "", err
	}
	defer func() { _ = r.Close() }()
	b, err := io.ReadAll(r)
	return string(b), err
}

func wantFiles(t testing.TB, s *Store, contents map[string]string) {
	t.Helper()
	list, err := s.Files(t.Context(), storage.FilesQuery{Object: "a", Limit: 1000})
	if err != nil || len(list) != len(contents) {
		t.Errorf("files %v, %v; want %d", list, err, len(contents))
	}
	for name, want := range contents {
		if got, err := readFile(s, name); err != nil || got != want {
			t.Errorf("file %q is %q, %v; want %q", name, got, err, want)
		}
	}
}

func FuzzFileName(f *testing.F) {
	for _, s := range []string{
		"a", "index.tsv", "%index.tsv", "a.tmp", ".upload-1-1", ".", "..", "a/b", "a/index.tsv", "a/b.tmp", `a\b`,
		"%", "%%", "\x00", "ü", "index.tsv.tmp",
	} {
		f.Add(s, "%"+s)
	}
	f.Fuzz(func(t *testing.T, a, b string) {
		if storage.CheckFileName(a) != nil || storage.CheckFileName(b) != nil {
			return
		}
		da, db := diskName(a), diskName(b)
		if (a == b) != (da == db) {
			t.Errorf("%q and %q have the disk names %q and %q", a, b, da, db)
		}
		p := path.Clean("files/o/" + da)
		if path.Dir(p) != "files/o" || p != "files/o/"+da || len(da) > 255 || strings.ContainsRune(da, 0) {
			t.Errorf("%q has the unsafe disk name %q (path %q)", a, da, p)
		}
		if da == indexFile || strings.HasPrefix(da, ".") || strings.HasSuffix(da, ".tmp") && da[0] != '%' {
			t.Errorf("%q has the disk name %q, which the store reserves", a, da)
		}
	})
}

func TestDamagedContent(t *testing.T) {
	for how, damage := range map[string]func(string) error{
		"flipped":   func(p string) error { return os.WriteFile(p, []byte("Xontent"), 0o600) },
		"truncated": func(p string) error { return os.Truncate(p, 3) },
		"emptied":   func(p string) error { return os.Truncate(p, 0) },
		"longer":    func(p string) error { return os.WriteFile(p, []byte("content, and more"), 0o600) },
		"removed":   os.Remove,
		"a folder":  func(p string) error { return errors.Join(os.Remove(p), os.Mkdir(p, 0o700)) },
	} {
		t.Run(how, func(t *testing.T) {
			f := newFolder(t)
			s := f.open()
			put(t, s, 1, map[string]string{"f": "content", "g": "other"})
			if err := s.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
			if err := damage(f.path("files/a/f")); err != nil {
				t.Fatal(err)
			}
			s = f.open()
			for range 2 {
				got, err := readFile(s, "f")
				if !errs.Is(err, errs.Corrupt) || !strings.Contains(err.Error(), `"f"`) ||
					!strings.Contains(err.Error(), "files/a/index.tsv") {
					t.Errorf("got %q, %v; want errs.Corrupt that names the file and its index", got, err)
				}
				if len(got) >= len("content") {
					t.Errorf("read %q, want fewer bytes than the file's size", got)
				}
			}
			if got, err := readFile(s, "g"); err != nil || got != "other" {
				t.Errorf("the other file: %q, %v", got, err)
			}
			f.wantLogged("level=WARN", "damage", "file=files/a/f")
			if n := s.damage.count(); n != 1 {
				t.Errorf("%d reports, want one", n)
			}
		})
	}
}

// TestEditedContent checks that the store accepts an edited file once the index is updated as the error message advises.
func TestEditedContent(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	put(t, s, 1, map[string]string{"f": "content"})
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	f.write("files/a/f", []byte("repaired!!"))
	line := f.read("files/a/index.tsv")
	line = bytes.Replace(line, []byte(storage.Hash([]byte("content"))), []byte(storage.Hash([]byte("repaired!!"))), 1)
	line = bytes.Replace(line, []byte("\t7\t"), []byte("\t10\t"), 1)
	line = append(line[:bytes.LastIndexByte(line, '\t')], '\n')
	f.write("files/a/index.tsv", line)
	s = f.open()
	wantFiles(t, s, map[string]string{"f": "repaired!!"})
	if s.damage.count() != 0 {
		t.Error("an edit was reported as damage")
	}
}

func TestIndexIsRewritten(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	put(t, s, 1, map[string]string{"f": "content"})
	n := uint64(1)
	rounds := func(times int) {
		for range times {
			n++
			c := numberedCommit("a", n)
			for k := range 300 {
				file := storage.File{Name: fmt.Sprint(k), Time: time.Unix(1, 0), Stamp: c.Stamp, Deleted: true}
				c.Files = append(c.Files, storage.FileChange{File: file})
			}
			if err := errors.Join(s.Commit(t.Context(), []storage.Commit{c})[0], s.round(false)); err != nil {
				t.Fatal(err)
			}
		}
	}
	lines := func() int { return bytes.Count(f.read("files/a/index.tsv"), []byte("\n")) }
	rounds(3)
	if lines() != 1+901 {
		t.Fatalf("got %d lines, want 902 (too small for a rewrite)", lines())
	}
	b := f.read("files/a/index.tsv")
	b[bytes.Index(b, []byte("\n7\t"))+1] ^= 1 // changes the name but leaves the line parsable
	f.write("files/a/index.tsv", b)
	rounds(1)
	if lines() != 1+301+1 {
		t.Errorf("got %d lines, want 302 plus the damaged line", lines())
	}
	var names, bad []string
	for line := range bytes.Lines(f.read("files/a/index.tsv")) {
		line = bytes.TrimSuffix(line, []byte("\n"))
		if len(names) > 0 && !record.Sealed(line) {
			bad = append(bad, string(line[:2]))
			continue
		}
		name, _, _ := strings.Cut(string(line), "\t")
		names = append(names, name)
	}
	if !slices.Equal(bad, []string{"6\t"}) {
		t.Errorf("lines without a valid checksum: got %q, want only the damaged line", bad)
	}
	if !slices.IsSorted(names[1:]) {
		t.Error("the new index is not sorted")
	}
	f.kill(s)
	s = f.open()
	wantFiles(t, s, map[string]string{"f": "content"})
	rounds(5)
	if lines() > 1+1000+300 {
		t.Errorf("got %d lines; the index was not rewritten after a restart", lines())
	}
	wantFiles(t, s, map[string]string{"f": "content"})
}

// TestBlockedFilePaths checks that the store quarantines anything that blocks a path in files/.
func TestBlockedFilePaths(t *testing.T) {
	for name, moved := range map[string]string{
		"files/a/index.tsv": "damaged/index-a-1", "files/a/" + strings.Repeat("f", 200): "damaged/file-a-1", "files/a": "damaged/files-a-1",
	} {
		t.Run(path.Base(name), func(t *testing.T) {
			f := newFolder(t)
			s := f.open()
			if name == "files/a" {
				f.write(name, []byte("mine"))
			} else if err := os.MkdirAll(f.path(name+"/mine"), 0o700); err != nil {
				t.Fatal(err)
			}
			want := map[string]string{strings.Repeat("f", 200): "content", "g": "other"}
			put(t, s, 1, want)
			if err := s.round(true); err != nil {
				t.Fatal(err)
			}
			if _, err := os.Stat(f.path(moved)); err != nil {
				t.Error(err)
			}
			f.wantLogged("level=ERROR", "moved_to="+moved)
			wantFiles(t, s, want)
			f.kill(s)
			wantFiles(t, f.open(), want)
		})
	}
}

// TestNewIncarnationDropsFiles checks that a new incarnation removes the old files, but not files that the store did not create.
func TestNewIncarnationDropsFiles(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	put(t, s, 1, map[string]string{"f": "content", ".g": "other"})
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	f.write("files/a/notes.txt", []byte("mine"))
	pending := fileCommit(t, s, 2, map[string]string{"h": "never flushed"})
	next := fileCommit(t, s, 3, map[string]string{"i": "of the new incarnation"})
	next.Incarnation = 2
	if err := errors.Join(s.Commit(t.Context(), []storage.Commit{pending, next})...); err != nil {
		t.Fatal(err)
	}
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	wantFiles(t, s, map[string]string{"i": "of the new incarnation"})
	if names, err := s.fs.ReadDir("files/a"); err != nil || !slices.Equal(names, []string{"i", "index.tsv", "notes.txt"}) {
		t.Errorf("remaining files: %v, %v", names, err)
	}
}

// TestNamesAreDurable cuts the power after a checkpoint, both with per-file syncs and with SyncAll.
func TestNamesAreDurable(t *testing.T) { namesAreDurable(t) }

func namesAreDurable(t testing.TB) {
	for _, above := range []int{0, 64} {
		var fatalErr error
		m := newMemFS()
		s := memStore(t, m, &fatalErr)
		s.syncAllAbove = above
		put(t, s, 1, map[string]string{"f": "one", "g": "gone"})
		if err := s.round(true); err != nil {
			t.Fatal(err)
		}
		c := fileCommit(t, s, 2, map[string]string{"f": "two"})
		c.Files = append(c.Files, storage.FileChange{File: storage.File{Name: "g", Time: time.Unix(2, 0), Stamp: c.Stamp, Deleted: true}})
		if err := errors.Join(s.Commit(t.Context(), []storage.Commit{c})[0], s.round(true)); err != nil {
			t.Fatal(err)
		}
		m = m.after(lost, nil)
		wantFiles(t, memStore(t, m, &fatalErr), map[string]string{"f": "two"})
		if names, _ := m.ReadDir("files/a"); !slices.Equal(names, []string{"f", "index.tsv"}) {
			t.Errorf("remaining files: %v", names)
		}
	}
}

// TestPowerCutDuringWipe checks that an older incarnation's files are durably removed before the index is,
// regardless of the order in which directory changes reach the disk.
func TestPowerCutDuringWipe(t *testing.T) { powerCutDuringWipe(t) }

func powerCutDuringWipe(t testing.TB) {
	powerCutDuringWipeWith(t, nil)
	powerCutDuringWipeWith(t, map[string]string{"h": "two"}) // a new index hides that the old one is gone
}

func powerCutDuringWipeWith(t testing.TB, newFiles map[string]string) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	put(t, s, 1, map[string]string{"f": "one", "g": "one"})
	c := fileCommit(t, s, 2, newFiles)
	c.Incarnation = 2
	if err := errors.Join(s.round(true), s.Commit(t.Context(), []storage.Commit{c})[0], s.round(false)); err != nil {
		t.Fatal(err)
	}
	for seed := range uint64(50) {
		m := m.after(mixed, rand.New(rand.NewPCG(seed, 0)))
		s := memStore(t, m, &fatalErr)
		if err := s.round(true); err != nil {
			t.Fatal(err)
		}
		names, _ := m.ReadDir("files/a")
		if slices.Contains(names, "f") || slices.Contains(names, "g") || newFiles == nil && len(names) > 0 {
			t.Fatalf("seed %d: remaining files: %v", seed, names)
		}
	}
}

// TestFailedIndexWrite fails the index write after the upload has been renamed into place.
func TestFailedIndexWrite(t *testing.T) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	put(t, s, 1, map[string]string{"f": "one", "g": "g"})
	m.fail = func(op, name string) error {
		if op == "write" && name == "files/a/index.tsv" {
			return syscall.ENOSPC
		}
		return nil
	}
	if err := s.round(true); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("round: %v", err)
	}
	wantFiles(t, s, map[string]string{"f": "one", "g": "g"})
	put(t, s, 2, map[string]string{"f": "two"})
	wantFiles(t, s, map[string]string{"f": "two", "g": "g"})
	_ = s.round(true)
	wantFiles(t, memStore(t, m.after(killed, nil), &fatalErr), map[string]string{"f": "two", "g": "g"})
	m.fail = nil
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	wantFiles(t, s, map[string]string{"f": "two", "g": "g"})
}

// TestReplayedWipeKeepsNewFiles replays a new incarnation whose upload has already been renamed into place.
func TestReplayedWipeKeepsNewFiles(t *testing.T) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	put(t, s, 1, map[string]string{"f": "old"})
	noError(t, s.round(true))
	files := map[string]string{"f": "new"}
	c := fileCommit(t, s, 2, files)
	c.Incarnation = 2
	mustCommit(t, s, c)
	noError(t, s.round(false))
	s = memStore(t, m.after(killed, nil), &fatalErr)
	noError(t, s.round(true))
	wantFiles(t, s, files)
}
