package main_test

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/scripts"
	"github.com/dbbasic/station/sdk/testenv"
)

// block is one fenced block of a document.
type block struct{ language, text string }

func blocks(t *testing.T, file string) []block {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, file))
	if err != nil {
		t.Fatal(err)
	}
	var list []block
	for _, m := range regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$").FindAllStringSubmatch(string(text), -1) {
		list = append(list, block{m[1], m[2]})
	}
	return list
}

// TestReadme follows the README: each command that it prints works and gives what the
// block behind it shows. TestServe runs the first command, and CI the second.
func TestReadme(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("the README's commands need curl, which is not installed")
	}
	all := blocks(t, "README.md")
	first, tour := []string{
		"go run ./cmd/station serve\ngo test ./...\n",
		"go install ./cmd/station\n",
		"station init ~/tour\ncd ~/tour\nstation serve\n",
	}, all
	for _, want := range first {
		if tour[0].text != want {
			t.Fatalf("the README has %q where %q was expected", tour[0].text, want)
		}
		tour = tour[1:]
	}
	path, err := binary() // as go install builds it
	if err == nil && testenv.All() {
		home := t.TempDir()
		install := exec.Command("go", "install", "./cmd/station")
		install.Dir, install.Env = root, append(os.Environ(), "GOBIN="+home)
		if out, err := install.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		path = filepath.Join(home, "station")
	}
	if err != nil {
		t.Fatal(err)
	}
	work := filepath.Join(t.TempDir(), "tour")
	if out, err := exec.Command(path, "init", work).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	s := launchIn(t, work)
	script := "" // with the test that the reader adds to it later
	for _, b := range tour {
		if b.language == "lua" {
			script += b.text + "\n"
		}
	}
	if err := writeNew(filepath.Join(work, "scripts", "guestbook.lua"), script); err != nil {
		t.Fatal(err)
	}
	until(t, "the script is live", func() bool {
		return get(t.Context(), http.DefaultClient, s.url+"/objects/guestbook").status == http.StatusOK
	})
	checkCommands(t, s, work, slices.DeleteFunc(tour, func(b block) bool { return b.language == "" })) // a drawing
	s.end()
}

// workFolder is a folder in which a station finds the bundled scripts, which a
// test may change.
func workFolder(t *testing.T) (work, folder string) {
	t.Helper()
	work = t.TempDir()
	folder = filepath.Join(work, "scripts")
	if err := os.CopyFS(folder, scripts.Files); err != nil {
		t.Fatal(err)
	}
	return work, folder
}

// launchIn runs a station in a folder, with its scripts and data.
func launchIn(t *testing.T, work string) *station {
	t.Helper()
	path, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, "serve", "--listen", "127.0.0.1:0")
	cmd.Dir = work
	return launch(t, cmd)
}

// shell runs a line of a page in a folder and gives what it prints. What
// lies in the data folder may take a moment to be carried there. Commands ask the
// station at url.
func shell(t *testing.T, dir, url, line string) (out string) {
	t.Helper()
	file := strings.HasPrefix(line, "cat ")
	station, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	until(t, line, func() bool {
		cmd := exec.Command("sh", "-c", strings.Replace(line, "curl ", "curl -sS ", 1))
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "STATION_URL="+url, fmt.Sprintf("PATH=%s:%s", filepath.Dir(station), os.Getenv("PATH")))
		text, err := cmd.CombinedOutput()
		if err != nil && !file {
			t.Fatalf("%s: %v\n%s", line, err, text)
		}
		out = string(text)
		return err == nil
	})
	return out
}
