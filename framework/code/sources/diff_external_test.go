//go:build external

package sources

import (
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestDiffApplies checks that applying a diff with the patch tool turns the older source into the newer source.
func TestDiffApplies(t *testing.T) {
	patch := testenv.Program(t, "patch")
	random := rand.New(rand.NewPCG(3, 4))
	text := func() string {
		var b strings.Builder
		for range random.IntN(40) {
			b.WriteString([]string{"a\n", "b\n", "\tü \xff\n", "\n", "-- x\r\n"}[random.IntN(5)])
		}
		if random.IntN(2) == 0 {
			b.WriteString("no end")
		}
		return b.String()
	}
	for range 50 {
		before, after := text(), text()
		diff, err := unified("a.lua", storage.Version{Number: 1, Text: []byte(before)}, storage.Version{Number: 2, Text: []byte(after)})
		if err != nil {
			t.Fatal(err)
		}
		if before == after {
			if len(diff) > 0 {
				t.Errorf("diff of equal sources = %q, want none", diff)
			}
			continue
		}
		path := filepath.Join(t.TempDir(), "a.lua")
		if err := os.WriteFile(path, []byte(before), 0o644); err != nil {
			t.Fatal(err)
		}
		cmd := exec.Command(patch, "--binary", "-s", path)
		cmd.Stdin = strings.NewReader(string(diff))
		out, err := cmd.CombinedOutput()
		got, readErr := os.ReadFile(path)
		if err != nil || readErr != nil && after != "" || string(got) != after {
			t.Fatalf("%q patched by\n%s\nis %q, want %q: %v, %s", before, diff, got, after, err, out)
		}
	}
}
