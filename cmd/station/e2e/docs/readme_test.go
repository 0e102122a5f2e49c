//go:build external

package docs_test

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestTour follows the installation guide and then the tour, as a new user would.
func TestTour(t *testing.T) {
	t.Parallel()
	testenv.Program(t, "curl")
	got := stationtest.CodeBlocks(t, "docs/start/install.md")
	want := []stationtest.CodeBlock{
		{Language: "sh", Text: "go install github.com/dbbasic/station/cmd/station@latest\n"},
		{Language: "sh", Text: "go install ./cmd/station\n"},
		{Language: "sh", Text: "station init ~/tour\ncd ~/tour\nstation serve\n"},
	}
	if !slices.Equal(got, want) {
		t.Fatalf("got installation commands %q, want %q", got, want)
	}
	if regexp.MustCompile(`(?m)^(replace|exclude)\b`).MatchString(readFile(t, filepath.Join(stationtest.Root, "go.mod"))) {
		t.Error(`go.mod has a replace or exclude directive, which breaks "go install" with @latest`)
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
	runTour(t, work)
}

// runTour follows the tour in the project folder work: first on the project's own station, and then on a second one.
func runTour(t *testing.T, work string) {
	t.Helper()
	local, rest := cutBlocks(t, stationtest.CodeBlocks(t, "docs/start/tour.md"),
		"mkdir -p ~/tour-server/scripts\ncd ~/tour-server\nstation serve --watch=false --listen 127.0.0.1:9001\n",
		"export STATION_URL=http://127.0.0.1:9001\n")
	s := stationtest.LaunchIn(t, work)
	for _, b := range slices.Backward(local) { // the script last, so that a half-written template cannot add a version
		stationtest.WriteBlock(t, filepath.Join(work, "scripts"), b)
	}
	waitForScript(t, s, "board")
	checkCommands(t, s, work, local)

	server := launchTourServer(t)
	for i, b := range rest {
		rest[i].Text = strings.ReplaceAll(b.Text, ":9001", ":8001") // checkCommands replaces that port with the real one
	}
	const good, bad = "  task.done_by = call.account.name\n", "  task = { id = task.id, done_by = call.account.name }\n"
	release, repair := cutBlocks(t, rest, "-"+good+"+"+bad)
	checkCommands(t, server, work, release)
	script := filepath.Join(work, "scripts", "board.lua")
	if err := os.WriteFile(script, []byte(strings.Replace(readFile(t, script), good, bad, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	checkCommands(t, server, work, repair)
	server.Shutdown()
	s.Shutdown()
}

// cutBlocks returns the blocks before and after the consecutive blocks with the given texts, whose steps the caller performs itself.
func cutBlocks(t *testing.T, blocks []stationtest.CodeBlock, texts ...string) (before, after []stationtest.CodeBlock) {
	t.Helper()
	hasText := func(b stationtest.CodeBlock, text string) bool { return b.Text == text }
	for i := range len(blocks) - len(texts) + 1 {
		if slices.EqualFunc(blocks[i:i+len(texts)], texts, hasText) {
			return blocks[:i], blocks[i+len(texts):]
		}
	}
	t.Fatalf("the page does not have the blocks %q", texts)
	return nil, nil
}

// launchTourServer starts the tour's second station, in a temporary folder and on a free port.
func launchTourServer(t *testing.T) *stationtest.Station {
	t.Helper()
	binary, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(binary, "serve", "--watch=false", "--listen", "127.0.0.1:0")
	cmd.Dir = t.TempDir()
	if err := os.Mkdir(filepath.Join(cmd.Dir, "scripts"), 0o700); err != nil {
		t.Fatal(err)
	}
	return stationtest.Launch(t, cmd)
}

func waitForScript(t *testing.T, s *stationtest.Station, id string) {
	t.Helper()
	testenv.Until(t, "the script is live", func() bool {
		return stationtest.Get(t.Context(), http.DefaultClient, s.URL+"/api/objects/"+id+"/source").Status == http.StatusOK
	})
}
