package scriptdir

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

func TestReplace(t *testing.T) {
	dir := t.TempDir()
	f := listed(t, dir)
	check := func(name, want string) {
		t.Helper()
		if text, err := os.ReadFile(filepath.Join(dir, name)); err != nil || string(text) != want {
			t.Errorf("%s = %q, %v; want %q", name, text, err, want)
		}
	}
	if err := f.Replace("a/b/new.lua", nil, []byte("one"), nil); err != nil {
		t.Fatal(err)
	}
	check("a/b/new.lua", "one")
	path := filepath.Join(dir, "a/b/new.lua")
	if err := os.Chmod(path, 0o600); err != nil {
		t.Fatal(err)
	}
	// Simulate a staging file that a crash has left behind.
	if err := os.WriteFile(filepath.Join(dir, "a/b/.new.lua.station"), []byte("torn"), 0o400); err != nil {
		t.Fatal(err)
	}
	if err := f.Replace("a/b/new.lua", []byte("one"), []byte("two"), nil); err != nil {
		t.Fatal(err)
	}
	check("a/b/new.lua", "two")
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("file mode = %v, %v; want 0600", info.Mode(), err)
	}
	for _, old := range [][]byte{[]byte("one"), nil} {
		if err := f.Replace("a/b/new.lua", old, []byte("three"), nil); !errors.Is(err, ErrNotReplaced) {
			t.Errorf("Replace with the wrong old content %q: got %v, want ErrNotReplaced", old, err)
		}
	}
	check("a/b/new.lua", "two")
	if err := f.Replace("gone.lua", []byte("one"), []byte("two"), nil); !errors.Is(err, ErrNotReplaced) {
		t.Errorf("missing file: got %v, want ErrNotReplaced", err)
	}
	for _, bad := range []string{"../x.lua", "/tmp/x.lua", "UPPER.lua"} {
		if err := f.Replace(bad, nil, []byte("x"), nil); err == nil {
			t.Errorf("%s was written", bad)
		}
	}
	left, err := os.ReadDir(filepath.Join(dir, "a/b"))
	if err != nil || len(left) != 1 {
		t.Errorf("files left = %v, %v; want only the script", left, err)
	}
}

// TestUndo checks that undo restores the old file unless the script was saved in the meantime, and that All removes a staging file left
// by a crash.
func TestUndo(t *testing.T) {
	dir := t.TempDir()
	f := listed(t, dir)
	path := filepath.Join(dir, "a.lua")
	holds := func(want string) {
		t.Helper()
		if text, _ := os.ReadFile(path); string(text) != want {
			t.Errorf("file = %q, want %q", text, want)
		}
		if all, err := os.ReadDir(dir); err != nil || want == "" && len(all) > 0 || len(all) > 1 {
			t.Errorf("unexpected folder contents: %v, %v", all, err)
		}
	}
	replace := func(old []byte) *change {
		t.Helper()
		c, err := f.change("a.lua", old, []byte("new"))
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	undo := func(c *change) {
		t.Helper()
		if err := c.undo(); err != nil {
			t.Error(err)
		}
	}
	undo(replace(nil))
	holds("")
	if err := os.WriteFile(path, []byte("old"), 0o640); err != nil {
		t.Fatal(err)
	}
	undo(replace([]byte("old")))
	holds("old")
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o640 {
		t.Errorf("file mode = %v, %v; want 0640", info.Mode(), err)
	}
	if s, err := f.Read("a.lua"); err != nil || string(s.Text) != "old" {
		t.Errorf("Read right after undo = %q, %v; want old", s.Text, err)
	}
	c := replace([]byte("old"))
	if err := os.WriteFile(path, []byte("saved"), 0o640); err != nil {
		t.Fatal(err)
	}
	undo(c)
	holds("saved")
	replace([]byte("saved"))
	f.Sweep()
	holds("new")
}

// TestReplaceRacingASave checks that a save that races with Replace is never lost.
func TestReplaceRacingASave(t *testing.T) {
	dir := t.TempDir()
	f := listed(t, dir)
	path, staged := filepath.Join(dir, "a.lua"), filepath.Join(dir, "a.lua~")
	write := func(path, text string) {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Error(err)
		}
	}
	replaced, rounds := 0, testenv.Size(400, 2000)
	for i := range rounds {
		old := []byte("old")
		write(path, "old")
		if i%4 == 0 {
			old = nil
			if err := os.Remove(path); err != nil {
				t.Fatal(err)
			}
		}
		write(staged, "saved")
		saved := make(chan error, 1)
		go func() {
			for range i % 50 * 200 { // a delay between zero and the duration of a Replace call
				runtime.Gosched()
			}
			saved <- os.Rename(staged, path)
		}()
		err := f.Replace("a.lua", old, []byte("new"), nil)
		if err == nil {
			replaced++
		} else if !errors.Is(err, ErrNotReplaced) {
			t.Fatalf("round %d: %v", i, err)
		}
		if err := <-saved; err != nil {
			t.Fatal(err)
		}
		if text, err := os.ReadFile(path); err != nil || string(text) != "saved" {
			t.Fatalf("round %d: the save was lost: file = %q, %v", i, text, err)
		}
	}
	t.Logf("%d of %d were replaced before the save", replaced, rounds)
}

// listed opens a folder and lists its scripts.
func listed(t testing.TB, dir string) *Folder {
	t.Helper()
	f, err := OpenFolder(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.All(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() }) // the folder may already be closed
	return f
}
