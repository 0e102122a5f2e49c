//go:build external

package scripts_test

import (
	"io/fs"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/scripts"
)

// TestEmbeddedFiles checks that the binary embeds exactly the scripts and assets that are in the repository.
// It gets the list from git, because developers also save their own scripts in this folder.
func TestEmbeddedFiles(t *testing.T) {
	out, err := exec.Command("git", "ls-files", "--", ":!*.go", ":!*.md", ":!*_test.lua").Output()
	if err != nil {
		t.Fatalf("this test needs git and a git checkout: %v", err)
	}
	tracked := strings.Fields(string(out))
	slices.Sort(tracked)
	var embedded []string
	err = fs.WalkDir(scripts.Files, ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			embedded = append(embedded, name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(embedded)
	if len(tracked) == 0 || !slices.Equal(tracked, embedded) {
		t.Errorf("embedded files: got %v, want %v", embedded, tracked)
	}
}
