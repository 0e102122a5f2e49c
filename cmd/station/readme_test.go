package main_test

import (
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestServe runs the README's first command, with its own port, folders and station.hcl. It checks that the kernel and two plugins serve
// calls, and that the state survives a restart.
func TestServe(t *testing.T) {
	t.Parallel()
	work, _ := stationtest.WorkDir(t)
	file := filepath.Join(work, "station.hcl")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	goRun := func() *exec.Cmd {
		cmd := exec.Command("go", "run", "./cmd/station", "serve", "--config", file, "--listen", "127.0.0.1:0")
		cmd.Dir = stationtest.Root
		return cmd
	}
	s := stationtest.Launch(t, goRun())
	// "go run" is the kernel's parent and does not forward signals.
	kernel := kernelOf(t, s.Cmd.Process.Pid)
	plugins := stationtest.PluginsOf(t, kernel)
	if got := slices.Sorted(maps.Keys(plugins)); !slices.Equal(got, []string{"storage-tsv", "transport-http"}) {
		t.Errorf("got plugins %v, want storage-tsv and transport-http", got)
	}
	c := stationtest.NewClient(t)
	for want := 1; want <= 3; want++ {
		if a := stationtest.Get(t.Context(), c, s.URL+stationtest.CounterPath); a.Status != http.StatusOK || a.Count != want {
			t.Fatalf("call %d: %d %s", want, a.Status, a.Body)
		}
	}
	if err := syscall.Kill(kernel, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	<-s.Done
	for name, pid := range plugins {
		testenv.Until(t, name+" exits", func() bool { return stationtest.Exited(pid) })
	}

	again := stationtest.Launch(t, goRun())
	if a := stationtest.Get(t.Context(), c, again.URL+stationtest.CounterPath); a.Status != http.StatusOK || a.Count != 4 {
		t.Errorf("after a restart: got %d %s, want count 4", a.Status, a.Body)
	}
	if err := syscall.Kill(kernelOf(t, again.Cmd.Process.Pid), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	<-again.Done
}

// kernelOf returns the process ID of the station that "go run" started, or 0 if there is none yet.
func kernelOf(t *testing.T, parent int) int {
	t.Helper()
	all, err := stationtest.Children(parent)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range all {
		if len(p.Args) > 1 && p.Args[1] == "serve" {
			return p.PID
		}
	}
	return 0
}

// TestReadme checks the README's two opening commands and runs its example and terminal session. TestServe runs the first command,
// and CI runs the second.
func TestReadme(t *testing.T) {
	t.Parallel()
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
	work, scripts := stationtest.WorkDir(t)
	s := stationtest.LaunchIn(t, work)
	if err := stationtest.WriteNew(filepath.Join(scripts, "guestbook.lua"), blocks[1].Text); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "the script is live", func() bool {
		source := stationtest.Get(t.Context(), http.DefaultClient, s.URL+"/api/objects/guestbook/source")
		return source.Status == http.StatusOK
	})

	var command, output string
	for _, block := range blocks[2:] {
		switch block.Language {
		case "sh":
			for command = range strings.Lines(block.Text) {
				output = curl(t, s, command)
			}
		case "json":
			stationtest.CompareOutput(t, command, output, block)
		case "console":
			for step := range strings.SplitSeq(strings.TrimPrefix(block.Text, "$ "), "\n$ ") {
				line, want, _ := strings.Cut(step, "\n")
				got := stationtest.Shell(t, work, s.URL, line)
				stationtest.CompareOutput(t, line, got, stationtest.CodeBlock{Text: want})
			}
		case "go", "lua": // TestExtensionGuide builds the extension, which needs the network
		default:
			t.Errorf("nothing checks blocks in the language %q:\n%s", block.Language, block.Text)
		}
	}
	s.Shutdown()
}

var curlCommand = regexp.MustCompile(`^curl (?:-d '(.+)' )?http://127\.0\.0\.1:8001(\S+)\n$`)

// curl sends the request of a curl command to s, and returns the response body. The machine need not have curl.
func curl(t *testing.T, s *stationtest.Station, command string) string {
	t.Helper()
	match := curlCommand.FindStringSubmatch(command)
	if match == nil {
		t.Fatalf("the command %q does not match %s", command, curlCommand)
	}
	body, path := match[1], match[2]
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	response := stationtest.Send(t, http.DefaultClient, method, s.URL+path, body, map[string]string{"Accept": "*/*"})
	if response.Status/100 != 2 {
		t.Fatalf("%sfailed: %s", command, response)
	}
	return response.Body
}
