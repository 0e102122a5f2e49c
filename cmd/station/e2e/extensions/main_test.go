//go:build slow || external || browser || soak

// Package extensions_test tests extensions and custom binaries. The binary is testdata/custom, and its extension is named probe.
package extensions_test

import (
	_ "embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestMain(m *testing.M) { stationtest.MainWithDefaultLimits(m) }

//go:embed testdata/app.lua
var appScript string

var customBinary = sync.OnceValues(func() (string, error) {
	if _, err := os.Stat("testdata/custom/main.go"); err != nil { // makes "go test" discard a cached result when the file changes
		return "", err
	}
	return stationtest.Build("./cmd/station/e2e/extensions/testdata/custom")
})

func custom(t *testing.T) string {
	t.Helper()
	path, err := customBinary()
	must(t, err)
	return path
}

func standard(t *testing.T) string {
	t.Helper()
	path, err := stationtest.Binary()
	must(t, err)
	return path
}

// project is a folder with settings and scripts, and the station that runs in it.
type project struct {
	*stationtest.Process // nil until the station starts

	t      *testing.T
	dir    string
	binary string
	env    []string
}

// newProject returns a project with the custom binary, its extension, and the script app. Its station has two CPUs, and therefore
// four slots for pure functions.
func newProject(t *testing.T) *project {
	t.Helper()
	p := &project{t: t, dir: t.TempDir(), binary: custom(t), env: []string{"KEY=hidden-value", "GOMAXPROCS=2"}}
	p.write("scripts/app.lua", appScript)
	return p.configure(p.probe())
}

// probe returns the extension's block, with additional lines.
func (p *project) probe(lines ...string) string {
	return fmt.Sprintf("extension \"probe\" {\ndir = %q\n%s\n}", p.dir, strings.Join(lines, "\n"))
}

// configure replaces the settings.
func (p *project) configure(lines ...string) *project {
	p.t.Helper()
	lines = append([]string{`watch = false`, `secrets = ["KEY"]`, `transport "http" { listen = "127.0.0.1:0" }`}, lines...)
	p.write("station.hcl", strings.Join(lines, "\n")+"\n")
	return p
}

// start starts or restarts the station.
func (p *project) start(flags ...string) *project {
	p.t.Helper()
	if p.Process != nil {
		must(p.t, p.Stop())
	}
	p.Process = stationtest.Launch(p.t, p.command(append([]string{"serve"}, flags...))).Process
	return p
}

func (p *project) path(name string) string { return filepath.Join(p.dir, name) }

func (p *project) write(name, content string) {
	p.t.Helper()
	must(p.t, os.MkdirAll(filepath.Dir(p.path(name)), 0o700))
	must(p.t, os.WriteFile(p.path(name), []byte(content), 0o600))
}

// read returns the content of a file, which is empty if the file does not exist.
func (p *project) read(name string) output {
	p.t.Helper()
	content, err := os.ReadFile(p.path(name))
	if !errors.Is(err, fs.ErrNotExist) {
		must(p.t, err)
	}
	return output{p.t, string(content)}
}

func (p *project) command(args []string) *exec.Cmd {
	cmd := exec.Command(p.binary, args...)
	cmd.Dir, cmd.Env = p.dir, append(os.Environ(), p.env...)
	return cmd
}

// run runs a station command that must succeed.
func (p *project) run(args string) output {
	p.t.Helper()
	out, err := p.command(strings.Fields(args)).CombinedOutput()
	if err != nil {
		p.t.Fatalf("station %s: %v\n%s", args, err, out)
	}
	return output{p.t, string(out)}
}

// fails runs a station command that must fail.
func (p *project) fails(args string) output {
	p.t.Helper()
	out, err := p.command(strings.Fields(args)).CombinedOutput()
	if !errors.As(err, new(*exec.ExitError)) {
		p.t.Fatalf("station %s: got %v, want a failure\n%s", args, err, out)
	}
	return output{p.t, string(out)}
}

// request returns the response body, or the error if there is no response. A relative path starts at /objects/. Any goroutine may call it.
func (p *project) request(method, path string) output {
	if !strings.HasPrefix(path, "/") {
		path = "/objects/" + path
	}
	r, err := http.NewRequestWithContext(p.t.Context(), method, p.URL+path, nil)
	if err != nil {
		return output{p.t, err.Error()}
	}
	response, err := stationtest.OneShotClient().Do(r)
	if err != nil {
		return output{p.t, err.Error()}
	}
	body, err := io.ReadAll(response.Body)
	if err := errors.Join(err, response.Body.Close()); err != nil {
		return output{p.t, err.Error()}
	}
	return output{p.t, string(body)}
}

func (p *project) get(path string) output  { return p.request(http.MethodGet, path) }
func (p *project) post(path string) output { return p.request(http.MethodPost, path) }

// begin sends a request in the background.
func (p *project) begin(method, path string) <-chan output {
	response := make(chan output, 1)
	go func() { response <- p.request(method, path) }()
	return response
}

// await repeats a GET request until the response matches a regular expression.
func (p *project) await(path, pattern string) {
	p.t.Helper()
	testenv.Eventually(p.t, path+" has the expected response", func() error { return p.get(path).match(pattern) })
}

// pid returns the ID of the extension's process.
func (p *project) pid() int {
	p.t.Helper()
	pid, err := strconv.Atoi(p.get("app/call/pid").text)
	must(p.t, err)
	return pid
}

// hang makes the functions pure, read and write wait if their input is tag.
func (p *project) hang(tag string) (release func()) { return p.mark(tag + ".hold") }

// reject is like hang, but makes them return an error.
func (p *project) reject(tag string) (accept func()) { return p.mark(tag + ".fail") }

func (p *project) mark(name string) (remove func()) {
	p.write(name, "")
	return func() { must(p.t, os.Remove(p.path(name))) }
}

// call is a call that has reached the function pure, read or write.
type call struct {
	pid int
	key string
}

// calls returns the calls whose input was tag.
func (p *project) calls(tag string) (all []call) {
	p.t.Helper()
	for line := range strings.Lines(p.read(tag + ".calls").text) {
		var c call
		_, err := fmt.Sscanf(line, "%d %q", &c.pid, &c.key)
		must(p.t, err)
		all = append(all, c)
	}
	return all
}

func (p *project) wantCalls(tag string, want int) {
	p.t.Helper()
	if got := len(p.calls(tag)); got != want {
		p.t.Errorf("the extension received %q %d times, want %d", tag, got, want)
	}
}

func (p *project) awaitCalls(tag string, n int) {
	p.t.Helper()
	testenv.Until(p.t, fmt.Sprintf("the extension has received %q %d times", tag, n), func() bool { return len(p.calls(tag)) >= n })
}

// wantOneKey checks that there were several attempts, all with the same idempotency key.
func wantOneKey(t *testing.T, attempts []call) {
	t.Helper()
	if len(attempts) < 2 || slices.ContainsFunc(attempts, func(c call) bool { return c.key == "" || c.key != attempts[0].key }) {
		t.Errorf("the attempts are %v, want several with the same key", attempts)
	}
}

// output is a response body, the output of a command, or the content of a file.
type output struct {
	t    *testing.T
	text string
}

func (o output) is(want string) {
	o.t.Helper()
	if o.text != want {
		o.t.Errorf("got %q, want %q", o.text, want)
	}
}

// has checks that the output matches each regular expression.
func (o output) has(patterns ...string) {
	o.t.Helper()
	for _, pattern := range patterns {
		if err := o.match(pattern); err != nil {
			o.t.Error(err)
		}
	}
}

func (o output) match(pattern string) error {
	if !regexp.MustCompile(pattern).MatchString(o.text) {
		return fmt.Errorf("no match for %#q in: %s", pattern, o.text)
	}
	return nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
