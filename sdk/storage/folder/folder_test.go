package folder

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// TestMake checks that Make creates folders and accepts existing ones, even if their parent is unreadable.
func TestMake(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	for range 2 {
		if err := Make(dir); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chmod(filepath.Dir(dir), 0o300); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(Make(dir), os.Chmod(filepath.Dir(dir), 0o700)); err != nil {
		t.Error(err)
	}
}
