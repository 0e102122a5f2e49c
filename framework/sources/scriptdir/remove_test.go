package scriptdir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// TestRemove: a script goes with every trace, unless it holds another text by now.
func TestRemove(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "a.lua")
	if err := os.WriteFile(path, []byte("one"), 0o640); err != nil {
		t.Fatal(err)
	}
	f := listed(t, dir)
	if err := f.Remove("a.lua", []byte("other")); !errors.Is(err, ErrNotReplaced) {
		t.Errorf("another text: %v", err)
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != "one" {
		t.Errorf("the file holds %q, %v", got, err)
	}
	if err := f.Remove("a.lua", []byte("one")); err != nil {
		t.Error(err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left is %v, %v", left, err)
	}
	if err := f.Remove("a.lua", []byte("one")); !errors.Is(err, ErrNotReplaced) {
		t.Errorf("no file: %v", err)
	}
	if err := f.Remove("../a.lua", nil); err == nil {
		t.Error("a path leads out of the folder")
	}
}

// TestRemoveAfterKill: a station that was killed while it wrote a script has left a second name for the file.
func TestRemoveAfterKill(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "a.lua")
	if err := errors.Join(os.WriteFile(path, []byte("one"), 0o640), os.Link(path, filepath.Join(dir, draftOf("a.lua")))); err != nil {
		t.Fatal(err)
	}
	if err := listed(t, dir).Remove("a.lua", []byte("one")); err != nil {
		t.Error(err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left is %v, %v", left, err)
	}
}
