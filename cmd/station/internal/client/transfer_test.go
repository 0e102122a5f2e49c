package client

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/internal/cli"
)

// TestWriteFile checks that a file created during the download is overwritten only with --force, and that the temporary
// file is removed.
func TestWriteFile(t *testing.T) {
	late := func(path, text string) func(io.Writer) error {
		return func(w io.Writer) error {
			_, err := io.WriteString(w, "written")
			return errors.Join(err, os.WriteFile(path, []byte(text), 0o600))
		}
	}
	for _, force := range []bool{false, true} {
		dir := t.TempDir()
		path := filepath.Join(dir, "file")
		err := writeFile(path, force, late(path, "late"))
		if force {
			if err != nil {
				t.Error(err)
			}
			wantFiles(t, "forced", dir, map[string]string{"file": "written"})
			continue
		}
		if err == nil || !strings.Contains(err.Error(), "already exists") {
			t.Errorf("got error %v, want one about the existing file", err)
		}
		wantFiles(t, "not forced", dir, map[string]string{"file": "late"})
	}
}

func wantFiles(t *testing.T, name, dir string, want map[string]string) {
	t.Helper()
	list, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if len(list) != len(want) {
		t.Errorf("%s: the folder has %v, want %v", name, list, want)
	}
	for file, text := range want {
		if got, err := os.ReadFile(filepath.Join(dir, file)); err != nil || string(got) != text {
			t.Errorf("%s: %s has %q, %v; want %q", name, file, got, err, text)
		}
	}
}

// TestBackupChecksContentType checks that another server's response is not saved as a backup.
func TestBackupChecksContentType(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "<html>") // a write error would show up in the command's result
	}))
	t.Cleanup(srv.Close)
	file := filepath.Join(t.TempDir(), "x.tar")
	var stdout, stderr bytes.Buffer
	code := execute(t, []string{"backup", "create", "x", "--to", file, "--url", srv.URL}, &stdout, &stderr)
	if code != cli.Unreachable || !strings.Contains(stderr.String(), "instead of application/x-tar") {
		t.Errorf("exit code %d: %s", code, &stderr)
	}
	if _, err := os.Stat(file); err == nil {
		t.Error("the response was saved")
	}
}
