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

// TestAllAreInside: every script and text of the repository is in the program, and nothing else.
// Git says which these are, since people save their own in this folder.
func TestAllAreInside(t *testing.T) {
	out, err := exec.Command("git", "ls-files", "--", ":!*.go", ":!*.md").Output()
	if err != nil {
		t.Fatalf("this test needs git and a git checkout: %v", err)
	}
	ours := strings.Fields(string(out))
	slices.Sort(ours)
	var inside []string
	err = fs.WalkDir(scripts.Files, ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			inside = append(inside, name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(inside)
	if len(ours) == 0 || !slices.Equal(ours, inside) {
		t.Errorf("scripts.go names %v; the repository has %v", inside, ours)
	}
}
