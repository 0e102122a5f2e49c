package folder

import (
	"errors"
	"io"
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

func TestWriteFile(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "file")
	write := func(text string, result error) error {
		return WriteFile(name, 0o640, func(w io.Writer) error {
			_, err := io.WriteString(w, text)
			return errors.Join(err, result)
		})
	}
	if err := write("complete", nil); err != nil {
		t.Fatal(err)
	}
	if err := write("partial", io.ErrUnexpectedEOF); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("a failed write returned %v", err)
	}
	if text, err := os.ReadFile(name); string(text) != "complete" {
		t.Errorf("after a failed write, the file contains %q (%v)", text, err)
	}
	if info, err := os.Stat(name); err != nil || info.Mode() != 0o640 {
		t.Errorf("Stat returned %v, %v; want mode 0640", info, err)
	}
	if entries, err := os.ReadDir(dir); len(entries) != 1 {
		t.Errorf("the folder contains %v (%v); want one file", entries, err)
	}
}
