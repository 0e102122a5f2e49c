//go:build browser

package console

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestBuild checks that lib/ matches a fresh build from the pinned versions, and that the sources are formatted.
func TestBuild(t *testing.T) {
	testenv.Program(t, "npm")
	folder := t.TempDir()
	for _, pattern := range []string{"console/app/*", "console/css/*", "console/docs/*", "console/bundle/*.*"} {
		names, err := filepath.Glob("../" + pattern)
		if err != nil || len(names) == 0 {
			t.Fatalf("%s: no files, %v", pattern, err)
		}
		for _, name := range names {
			text, err := os.ReadFile(name)
			copied := filepath.Join(folder, strings.TrimPrefix(name, ".."))
			if err := errors.Join(err, os.MkdirAll(filepath.Dir(copied), 0o700), os.WriteFile(copied, text, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, command := range []string{"npm ci --ignore-scripts --prefer-offline --no-audit --no-fund", "npm run check", "npm run build"} {
		words := strings.Fields(command)
		cmd := exec.CommandContext(t.Context(), words[0], words[1:]...)
		cmd.Dir = filepath.Join(folder, "console/bundle")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", command, err, out)
		}
	}
	for name, f := range files(t) {
		if !strings.HasPrefix(name, "lib/") {
			continue
		}
		if made, err := os.ReadFile(filepath.Join(folder, "console", name)); err != nil || !bytes.Equal(made, f.Text) {
			t.Errorf("%s differs from the output of \"npm run build\": %v", name, err)
		}
	}
}
