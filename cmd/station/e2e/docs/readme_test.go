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

// TestReadme checks the README's two opening commands and runs its example. TestServe runs the first command, and CI runs the second.
func TestReadme(t *testing.T) {
	testenv.Program(t, "curl")
	readme, err := os.ReadFile(filepath.Join(stationtest.Root, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	blocks := stationtest.ParseCodeBlocks(string(readme))
	if len(blocks) < 2 {
		t.Fatalf("got %d code blocks, want the opening commands and an example", len(blocks))
	}
	if got, want := blocks[0].Text, "go run ./cmd/station serve\ngo test ./...\n"; got != want {
		t.Fatalf("got opening commands %q, want %q", got, want)
	}
	work, _ := stationtest.WorkDir(t)
	runGuestbook(t, work, blocks[1:])
}

// TestTour follows the installation guide and then the tour, as a new user would.
func TestTour(t *testing.T) {
	testenv.Program(t, "curl")
	got := stationtest.CodeBlocks(t, "docs/start/install.md")
	want := []stationtest.CodeBlock{
		{Language: "sh", Text: "go install ./cmd/station\n"},
		{Language: "sh", Text: "station init ~/tour\ncd ~/tour\nstation serve\n"},
	}
	if !slices.Equal(got, want) {
		t.Fatalf("got installation commands %q, want %q", got, want)
	}

	bin := t.TempDir()
	install := exec.Command("go", "install", "./cmd/station")
	install.Dir = stationtest.Root
	install.Env = append(os.Environ(), "GOBIN="+bin)
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("go install: %v\n%s", err, out)
	}
	work := filepath.Join(t.TempDir(), "tour")
	if out, err := exec.Command(filepath.Join(bin, "station"), "init", work).CombinedOutput(); err != nil {
		t.Fatalf("station init: %v\n%s", err, out)
	}
	runGuestbook(t, work, stationtest.CodeBlocks(t, "docs/start/tour.md"))
}

// runGuestbook starts a station in work, saves all Lua blocks as the guestbook script while the station runs, and runs the commands.
func runGuestbook(t *testing.T, work string, blocks []stationtest.CodeBlock) {
	t.Helper()
	s := stationtest.LaunchIn(t, work)
	script := ""
	for _, b := range blocks {
		if b.Language == "lua" {
			script += b.Text + "\n"
		}
	}
	if err := stationtest.WriteNew(filepath.Join(work, "scripts", "guestbook.lua"), script); err != nil {
		t.Fatal(err)
	}
	stationtest.Until(t, "the script is live", func() bool {
		return stationtest.Get(t.Context(), http.DefaultClient, s.URL+"/api/objects/guestbook/source").Status == http.StatusOK
	})
	checkCommands(t, s, work, blocks)
	s.Shutdown()
}
