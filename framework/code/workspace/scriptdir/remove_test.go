package scriptdir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// TestRemove checks that Remove leaves no trace of a script, but keeps a script whose content has changed.
func TestRemove(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "a.lua")
	if err := os.WriteFile(path, []byte("one"), 0o640); err != nil {
		t.Fatal(err)
	}
	f := listed(t, dir)
	if err := f.Remove("a.lua", []byte("other")); !errors.Is(err, ErrNotReplaced) {
		t.Errorf("changed content: got %v, want ErrNotReplaced", err)
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != "one" {
		t.Errorf("file = %q, %v; want one", got, err)
	}
	if err := f.Remove("a.lua", []byte("one")); err != nil {
		t.Error(err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("files left = %v, %v; want none", left, err)
	}
	if err := f.Remove("a.lua", []byte("one")); !errors.Is(err, ErrNotReplaced) {
		t.Errorf("missing file: got %v, want ErrNotReplaced", err)
	}
	if err := f.Remove("../a.lua", nil); err == nil {
		t.Error("a path outside the folder was accepted")
	}
}

// TestRemoveAfterKill checks that Remove works when a crash has left a staging file that is a hard link to the script.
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
		t.Errorf("files left = %v, %v; want none", left, err)
	}
}
