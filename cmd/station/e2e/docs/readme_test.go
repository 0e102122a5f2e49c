//go:build external

package docs_test

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestReadme follows the README: each command that it prints works and gives what the
// block behind it shows. TestServe runs the first command, and CI the second.
func TestReadme(t *testing.T) {
	testenv.Program(t, "curl")
	all := stationtest.CodeBlocks(t, "README.md")
	first, tour := []string{
		"go run ./cmd/station serve\ngo test ./...\n",
		"go install ./cmd/station\n",
		"station init ~/tour\ncd ~/tour\nstation serve\n",
	}, all
	for _, want := range first {
		if tour[0].Text != want {
			t.Fatalf("the README has %q where %q was expected", tour[0].Text, want)
		}
		tour = tour[1:]
	}
	home := t.TempDir()
	install := exec.Command("go", "install", "./cmd/station")
	install.Dir, install.Env = stationtest.Root, append(os.Environ(), "GOBIN="+home)
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	path := filepath.Join(home, "station")
	work := filepath.Join(t.TempDir(), "tour")
	if out, err := exec.Command(path, "init", work).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	s := stationtest.LaunchIn(t, work)
	script := "" // with the test that the reader adds to it later
	for _, b := range tour {
		if b.Language == "lua" {
			script += b.Text + "\n"
		}
	}
	if err := stationtest.WriteNew(filepath.Join(work, "scripts", "guestbook.lua"), script); err != nil {
		t.Fatal(err)
	}
	stationtest.Until(t, "the script is live", func() bool {
		return stationtest.Get(t.Context(), http.DefaultClient, s.URL+"/objects/guestbook").Status == http.StatusOK
	})
	checkCommands(t, s, work, slices.DeleteFunc(tour, func(b stationtest.CodeBlock) bool { return b.Language == "" })) // a drawing
	s.Shutdown()
}
