//go:build external

package docs_test

import (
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

// newcomer is somebody who follows PLUGINS.md.
type newcomer struct {
	t     *testing.T
	home  string               // where the page begins
	at    string               // where it has gone to
	env   []string             // of commands
	s     *stationtest.Station // nil while none runs
	said  string               // what the last command printed
	shown []string             // programs that the page prints
	lines int
}

// TestPluginsPage follows PLUGINS.md, from nothing to two plugins at work: its
// commands are run in order, its files are written, and what it shows is what comes.
func TestPluginsPage(t *testing.T) {
	t.Parallel()
	testenv.Program(t, "curl")
	testenv.Program(t, "openssl")
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	home, err := os.MkdirTemp("", "plugins-") // t.TempDir may be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(home) })
	n := &newcomer{t: t, home: home, at: home, env: append(os.Environ(), "GOWORK=off", "CHECKOUT="+stationtest.Root,
		"PATH="+filepath.Dir(path)+string(os.PathListSeparator)+os.Getenv("PATH"))}
	for _, b := range stationtest.CodeBlocks(t, "PLUGINS.md") {
		n.follow(b)
	}
	if n.lines < 20 {
		t.Errorf("only %d commands were found", n.lines)
	}
	if n.s != nil {
		n.s.Shutdown()
	}
	n.programs()
	for kind, name := range map[string]string{"transport": "gopher", "storage": "mydb"} {
		program := kind + "-" + name
		cmd := exec.Command(filepath.Join(home, program, program))
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "plugin") {
			t.Errorf("%s, run by hand: %v, %s", program, err, out)
		}
	}
}

var (
	fixedPort = regexp.MustCompile(`127\.0\.0\.1:8\d+`) // of the page: it may be taken here
	gopherAt  = regexp.MustCompile(`gopher at 127\.0\.0\.1(:\d+)`)
)

var namedFile = regexp.MustCompile(`^(?:#|--) ([a-z./]+)\n`)

func (n *newcomer) follow(b stationtest.CodeBlock) {
	n.t.Helper()
	switch {
	case b.Language == "sh":
		for _, line := range strings.Split(strings.TrimSpace(b.Text), "\n") {
			n.lines++
			n.run(line)
		}
	case namedFile.MatchString(b.Text):
		name := filepath.Join(n.home, namedFile.FindStringSubmatch(b.Text)[1])
		n.write(name, fixedPort.ReplaceAllString(b.Text, "127.0.0.1:0"))
	case b.Language == "hcl": // how a block can look: a station would take it
		name := filepath.Join(n.home, "shown.hcl")
		n.write(name, b.Text)
		if out, code := stationCommand(n.t, n.home, "config", "validate", name); !strings.Contains(out, "its SHA-256 is ") || !strings.Contains(out, "1 problem\n") || code != 1 {
			n.t.Errorf("a block of the page, whose only mistake is its checksum: exit code %d\n%s", code, out)
		}
	case b.Language == "go":
		n.shown = append(n.shown, b.Text)
	case b.Language == "" || b.Language == "json":
		n.compare(b.Text)
	default:
		n.t.Errorf("a block of the language %q, which nothing checks:\n%s", b.Language, b.Text)
	}
}

// programs holds each program that the page prints to be one that its commands have
// written, tested and built, to the letter.
func (n *newcomer) programs() {
	n.t.Helper()
	files, err := filepath.Glob(filepath.Join(n.home, "*", "main.go"))
	if err != nil || len(n.shown) == 0 {
		n.t.Fatalf("the page prints %d programs, %v", len(n.shown), err)
	}
	for _, text := range n.shown {
		if !slices.ContainsFunc(files, func(name string) bool {
			written, err := os.ReadFile(name)
			return err == nil && string(written) == text
		}) {
			n.t.Errorf("no main.go among %v is this program of the page:\n%s", files, text)
		}
	}
}

func (n *newcomer) write(name, text string) {
	n.t.Helper()
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		n.t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		n.t.Fatal(err)
	}
}

// run runs a command where the page is.
func (n *newcomer) run(line string) {
	n.t.Helper()
	if dir, ok := strings.CutPrefix(line, "cd "); ok {
		n.at = filepath.Join(n.at, dir)
		return
	}
	if line == "station serve" {
		n.serve()
		return
	}
	if n.s != nil {
		line = strings.ReplaceAll(line, "http://127.0.0.1:8001", n.s.URL)
		if at := gopherAt.FindStringSubmatch(n.s.OtherAddresses); at != nil {
			line = strings.ReplaceAll(line, ":8443", at[1])
		}
	}
	cmd := exec.Command("sh", "-c", strings.Replace(line, "curl ", "curl -sS ", 1))
	cmd.Dir, cmd.Env = n.at, n.env
	if n.s != nil {
		cmd.Env = append(cmd.Env, "STATION_URL="+n.s.URL)
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		n.t.Fatalf("%s: %v\n%s", line, err, out)
	}
	n.said = string(out)
}

// serve runs a station, in place of the one before.
func (n *newcomer) serve() {
	n.t.Helper()
	if n.s != nil {
		n.s.Shutdown()
	}
	path, err := stationtest.Binary()
	if err != nil {
		n.t.Fatal(err)
	}
	cmd := exec.Command(path, "serve")
	cmd.Dir = n.at
	n.s = stationtest.Launch(n.t, cmd)
}

// compare holds the last command to what the page shows of it. White space of
// tables is as wide as what stands in them.
func (n *newcomer) compare(want string) {
	n.t.Helper()
	words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	pattern := strings.ReplaceAll(regexp.QuoteMeta(words(want)), "…", `\S+`)
	if got := words(n.said); !regexp.MustCompile("^" + pattern + "$").MatchString(got) {
		n.t.Errorf("the command says\n%s\nthe page has\n%s", n.said, want)
	}
}

// stationCommand runs the station in a folder, and gives what it says and its exit code.
func stationCommand(t *testing.T, work string, args ...string) (string, int) {
	t.Helper()
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, args...)
	cmd.Dir = work
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}
