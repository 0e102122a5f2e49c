package stationtest

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/scripts"
	"github.com/dbbasic/station/sdk/testenv"
)

// ServeCommand returns a command that serves the given folders on a free port.
func ServeCommand(t *testing.T, scripts, data string) *exec.Cmd {
	t.Helper()
	return exec.Command(program(t), "serve", "--data", data, "--scripts", scripts, "--listen", "127.0.0.1:0")
}

// Connections is the number of concurrent connections in tests that generate load.
const Connections = 64

// Strict reports whether tests enforce limits on time and memory. Only soak runs do, because those limits need an idle machine.
const Strict = testenv.Soak

// Patience is how long a test waits for an expected event.
var Patience = testenv.Patience

// BundledScripts returns a read-only folder with only the bundled scripts. The checkout's own folder may contain a developer's scripts.
var BundledScripts = sync.OnceValues(func() (string, error) {
	path, err := Binary()
	if err != nil {
		return "", err
	}
	folder := filepath.Join(filepath.Dir(path), "scripts")
	return folder, os.CopyFS(folder, scripts.Files)
})

// Process is a running station process.
type Process struct {
	Cmd            *exec.Cmd
	URL            string
	OtherAddresses string        // the rest of the readiness line, which lists any other listeners
	PublicURL      string        // URL of the public listener, or "" if there is none
	Done           chan struct{} // closed when the process has exited
	Logs           *LockedBuffer
}

// LockedBuffer collects the output of a process. It is safe for concurrent use.
type LockedBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *LockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *LockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// Run starts a station with the given command and waits until the station is ready.
func Run(cmd *exec.Cmd) (*Process, error) {
	r, ready, err := Spawn(cmd)
	if err != nil {
		return nil, err
	}
	select {
	case r.URL = <-ready:
		return r, nil
	case <-r.Done:
		return nil, fmt.Errorf("the station exited before it was ready:\n%s", r.Logs)
	case <-time.After(Patience):
		r.Kill()
		return nil, fmt.Errorf("the station was not ready within %v:\n%s", Patience, r.Logs)
	}
}

// Spawn starts a station with the given command, without waiting. The channel receives the URL once the station is ready.
func Spawn(cmd *exec.Cmd) (r *Process, ready chan string, err error) {
	r = &Process{Cmd: cmd, Done: make(chan struct{}), Logs: &LockedBuffer{}}
	cmd.Stderr = r.Logs
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	endWithTest(cmd.SysProcAttr)
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, nil, err
	}
	ready = make(chan string, 1)
	go func() {
		defer close(r.Done)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if _, url, ok := strings.Cut(lines.Text(), " is ready at "); ok {
				_, r.PublicURL, _ = strings.Cut(url, "; visitors reach public objects at ")
				end := strings.IndexAny(url+",", ",;") // a comma or semicolon ends the URL
				r.OtherAddresses = url[min(end, len(url)):]
				select {
				case ready <- url[:end]:
				default: // the station restarted itself to join a cluster
				}
			}
		}
		_ = cmd.Wait() // tests check ProcessState themselves
	}()
	return r, ready, nil
}

// Signal sends a signal to the process. It returns nil if the process has already exited.
func (r *Process) Signal(sig syscall.Signal) error {
	if err := r.Cmd.Process.Signal(sig); !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// Kill sends SIGKILL to the process and waits for it to exit.
func (r *Process) Kill() {
	_ = r.Signal(syscall.SIGKILL) // there is no fallback if SIGKILL fails
	<-r.Done
}

// Freeze stops the kernel, and optionally its plugins, until thaw is called.
func (r *Process) Freeze(t *testing.T, plugins bool) (thaw func()) {
	t.Helper()
	pids := []int{r.Cmd.Process.Pid}
	if plugins {
		pids = slices.AppendSeq(pids, maps.Values(PluginsOf(t, pids[0])))
	}
	signal := func(s syscall.Signal) {
		for _, pid := range pids {
			_ = syscall.Kill(pid, s) // a plugin may have exited
		}
	}
	signal(syscall.SIGSTOP)
	return func() { signal(syscall.SIGCONT) }
}

// Stop sends SIGTERM, and returns an error unless the process exits with status 0.
func (r *Process) Stop() error {
	if err := r.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-r.Done:
	case <-time.After(Patience):
		return fmt.Errorf("the station did not stop within %v", Patience)
	}
	if code := r.Cmd.ProcessState.ExitCode(); code != 0 {
		return fmt.Errorf("the station exited with %d", code)
	}
	return nil
}

// Station is a running station that belongs to a test.
type Station struct {
	*Process
	T *testing.T
}

// Start starts a station with the given data folder and flags, the bundled scripts, and a free port.
func Start(t *testing.T, data string, more ...string) *Station {
	t.Helper()
	folder, err := BundledScripts()
	if err != nil {
		t.Fatal(err)
	}
	cmd := ServeCommand(t, folder, data)
	cmd.Args = append(cmd.Args, more...)
	return Launch(t, cmd)
}

// Launch runs a station with the given command until the test ends.
func Launch(t *testing.T, cmd *exec.Cmd) *Station {
	t.Helper()
	r, err := Run(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		r.Kill()
		if t.Failed() {
			t.Logf("the station's log:\n%s", r.Logs)
		}
	})
	return &Station{Process: r, T: t}
}

// Shutdown stops the station gracefully.
func (s *Station) Shutdown() {
	s.T.Helper()
	if err := s.Stop(); err != nil {
		s.T.Error(err)
	}
}

// Plugins returns the process IDs of the station's plugins by name.
func (s *Station) Plugins() map[string]int {
	s.T.Helper()
	return PluginsOf(s.T, s.Cmd.Process.Pid)
}

// PluginsOf returns the process IDs of a kernel's plugins by name.
func PluginsOf(t testing.TB, kernel int) map[string]int {
	t.Helper()
	all, err := Children(kernel)
	if err != nil {
		t.Fatal(err)
	}
	return Plugins(all)
}

// Plugins returns the IDs of the plugin processes in the given list, keyed by plugin name.
func Plugins(all []Child) map[string]int {
	found := map[string]int{}
	for _, p := range all {
		if len(p.Args) == 3 && p.Args[1] == "plugin-serve" {
			found[p.Args[2]] = p.PID
		}
		if len(p.Args) == 1 && strings.HasPrefix(filepath.Base(p.Args[0]), "storage-") { // an external plugin
			found[filepath.Base(p.Args[0])] = p.PID
		}
	}
	return found
}

// Child is a child process.
type Child struct {
	PID  int
	Args []string
}

// Children lists the children of a process.
func Children(parent int) ([]Child, error) {
	out, err := exec.Command("ps", "-eo", "pid=,ppid=,args=").Output()
	if err != nil {
		return nil, fmt.Errorf("ps: %w", err)
	}
	var list []Child
	for _, line := range strings.Split(string(out), "\n") {
		f := strings.Fields(line)
		if len(f) < 3 || f[1] != strconv.Itoa(parent) {
			continue
		}
		pid, err := strconv.Atoi(f[0])
		if err != nil {
			return nil, err
		}
		list = append(list, Child{PID: pid, Args: f[2:]})
	}
	return list, nil
}

// Exited reports whether a process is gone or a zombie.
func Exited(pid int) bool {
	out, err := exec.Command("ps", "-o", "stat=", "-p", strconv.Itoa(pid)).Output()
	return err != nil || strings.HasPrefix(strings.TrimSpace(string(out)), "Z")
}

// Within logs a duration, and fails the test if Strict is set and the duration exceeds limit.
func Within(t *testing.T, what string, took, limit time.Duration) {
	t.Helper()
	t.Logf("%s: %v", what, took.Round(time.Millisecond))
	if Strict && took > limit {
		t.Errorf("%s took %v, more than %v", what, took, limit)
	}
}

// CounterPath is the URL path of the bundled counter object.
const CounterPath = "/objects/tutorial_03_counter"

// Result is the outcome of one request.
type Result struct {
	Status int // 0 if there was no response
	Count  int
	Body   string
}

// Get sends a GET request. If the response is a JSON object, it also decodes the count field.
func Get(ctx context.Context, c *http.Client, url string) Result {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return Result{Body: err.Error()}
	}
	return send(c, req)
}

// send is like Get for any request.
func send(c *http.Client, req *http.Request) Result {
	resp, err := c.Do(req)
	if err != nil {
		return Result{Body: err.Error()}
	}
	defer func() { _ = resp.Body.Close() }() // nothing to do if closing fails
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return Result{Body: err.Error()}
	}
	var v struct{ Count int }
	_ = json.Unmarshal(body, &v) // Count stays 0 unless the body is a JSON object
	return Result{Status: resp.StatusCode, Body: string(body), Count: v.Count}
}

// NewClient returns an HTTP client with its own connection pool.
func NewClient(t *testing.T) *http.Client {
	tr := &http.Transport{MaxIdleConnsPerHost: 128}
	t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr, Timeout: Patience}
}

// StoredCount reads the counter's state.
func (s *Station) StoredCount() int {
	s.T.Helper()
	return s.CountOf(CounterPath)
}

// CountOf reads a counter's state.
func (s *Station) CountOf(path string) int {
	s.T.Helper()
	var v struct{ State struct{ Count int } }
	s.GetJSON("/api"+path+"/state?prefix=count", &v)
	return v.State.Count
}

// logged reads a counter's log and returns how many times each count appears.
func (s *Station) logged(path string) map[int]int {
	s.T.Helper()
	times := map[int]int{}
	for cursor := ""; ; {
		var page struct {
			Logs []struct {
				Message string
				Count   int
			}
			NextCursor string `json:"next_cursor"`
		}
		s.GetJSON("/api"+path+"/logs?order=asc&limit=1000&cursor="+cursor, &page)
		for _, e := range page.Logs {
			if e.Message == "Counter incremented" {
				times[e.Count]++
			}
		}
		cursor = page.NextCursor
		if cursor == "" {
			return times
		}
	}
}

// GetJSON requests a path, expects status 200, and decodes the response into v.
func (s *Station) GetJSON(path string, v any) {
	s.T.Helper()
	a := Get(s.T.Context(), NewClient(s.T), s.URL+path)
	if a.Status != http.StatusOK {
		s.T.Fatalf("GET %s: %d %s", path, a.Status, a.Body)
	}
	if err := json.Unmarshal([]byte(a.Body), v); err != nil {
		s.T.Fatalf("GET %s: %v in %s", path, err, a.Body)
	}
}

// FollowLogs runs "station logs -f" until the test ends, and returns the buffer that receives its output.
func FollowLogs(t *testing.T, url string) *LockedBuffer {
	t.Helper()
	out := new(LockedBuffer)
	cmd := exec.Command(program(t), "logs", "-f", "-n", "0", "-o", "json", "--url", url)
	cmd.Stdout = out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(cmd.Process.Signal(os.Interrupt), cmd.Wait()); err != nil {
			t.Errorf("station logs -f: %v", err)
		}
	})
	return out
}
