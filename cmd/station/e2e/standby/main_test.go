//go:build external

// Package standby_test tests stations that share a PostgreSQL database: takeovers, outages and failovers.
package standby_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

func TestMain(m *testing.M) { stationtest.Main(m) }

// ledgerScript counts how many times each write was applied. PUT returns the counts for a range of writes, one digit per write.
const ledgerScript = `object = { access = "public" }

function POST(request)
  state.incr("write:" .. request.id)
  return { count = state.incr("count") }
end

function GET() return { count = state.get("count", 0) } end

function PUT(request)
  local digits = {}
  for id = tonumber(request.from), tonumber(request.to) do digits[#digits + 1] = state.get("write:" .. id, 0) end
  return table.concat(digits)
end
`

const ledgerPath = "/objects/ledger"

// machine simulates a server on which stations run one after another, always on the same addresses.
type machine struct {
	t        *testing.T
	id       string
	database string // URL
	settings string // additional lines of station.hcl
	operator string // URL of the operator listener
	public   string // URL of the public listener

	env []string // nil for the test's environment
	dir string
	*stationtest.Process
}

func newMachine(t *testing.T, id, database, settings string) *machine {
	return &machine{
		t: t, id: id, database: database, settings: settings,
		operator: "http://" + stationtest.FreeAddress(t), public: "http://" + stationtest.FreeAddress(t),
	}
}

// start starts a station on an empty disk without waiting for it to be ready. The scripts are alternating file names and sources.
func (m *machine) start(scripts ...string) *machine {
	m.t.Helper()
	if m.Process != nil {
		stationtest.Until(m.t, "the previous station's plugins have closed their sockets", func() bool {
			return !isListening(m.operator) && !isListening(m.public)
		})
	}
	m.dir = m.t.TempDir()
	must(m.t, os.Mkdir(filepath.Join(m.dir, "scripts"), 0o755))
	for i := 0; i < len(scripts); i += 2 {
		must(m.t, stationtest.WriteNew(filepath.Join(m.dir, "scripts", scripts[i]), scripts[i+1]))
	}
	config := fmt.Sprintf("station_id = %q\n%s\n%s", m.id, m.settings, stationtest.PostgresConfig(m.database))
	config += fmt.Sprintf("transport \"http\" {\n  listen = %q\n}\n", strings.TrimPrefix(m.operator, "http://"))
	config += fmt.Sprintf("transport \"http\" {\n  listen = %q\n  serves = \"objects\"\n}\n", strings.TrimPrefix(m.public, "http://"))
	must(m.t, stationtest.WriteNew(filepath.Join(m.dir, "station.hcl"), config))

	p, _, err := stationtest.Spawn(m.command("serve"))
	must(m.t, err)
	m.Process = p
	m.t.Cleanup(func() {
		p.Kill()
		if m.t.Failed() {
			m.t.Logf("the log of station %s:\n%s", m.id, p.Logs)
		}
	})
	return m
}

func isListening(url string) bool {
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

// command returns a station command that runs in the machine's folder.
func (m *machine) command(args ...string) *exec.Cmd {
	m.t.Helper()
	binary, err := stationtest.Binary()
	must(m.t, err)
	cmd := exec.Command(binary, args...)
	cmd.Dir, cmd.Env = m.dir, m.env
	return cmd
}

// wantOutput runs a command and checks that it succeeds or fails as expected and that its output contains text.
func (m *machine) wantOutput(succeeds bool, text string, args ...string) {
	m.t.Helper()
	out, err := m.command(args...).CombinedOutput()
	if (err == nil) != succeeds || !strings.Contains(string(out), text) {
		m.t.Errorf("station %v on %s: got %v and %q, want success = %v and %q", args, m.id, err, out, succeeds, text)
	}
}

// await waits until the operator listener responds to a request with the given status and text, and returns the body.
func (m *machine) await(method, path string, status int, text string) (body string) {
	m.t.Helper()
	stationtest.Until(m.t, fmt.Sprintf("%s %s on %s returns %d %s", method, path, m.id, status, text), func() bool {
		select {
		case <-m.Done:
			m.t.Fatalf("station %s has exited", m.id)
		default:
		}
		r := send(oneShot, method, m.operator+path)
		body = r.Body
		return r.Status == status && strings.Contains(body, text)
	})
	return body
}

func (m *machine) awaitActive() *machine {
	m.t.Helper()
	m.await("GET", "/health/ready", http.StatusOK, "")
	return m
}

func (m *machine) awaitStandby() *machine {
	m.t.Helper()
	m.await("GET", "/health/ready", http.StatusServiceUnavailable, "is a standby")
	return m
}

// freeze stops the kernel, and optionally its plugins, until thaw is called.
func (m *machine) freeze(plugins bool) (thaw func()) {
	pids := []int{m.Cmd.Process.Pid}
	if plugins {
		children, err := stationtest.Children(m.Cmd.Process.Pid)
		must(m.t, err)
		for _, c := range children {
			pids = append(pids, c.PID)
		}
	}
	signal := func(s syscall.Signal) {
		for _, pid := range pids {
			_ = syscall.Kill(pid, s) // a plugin may have exited
		}
	}
	signal(syscall.SIGSTOP)
	return func() { signal(syscall.SIGCONT) }
}

var oneShot = stationtest.OneShotClient()

// send sends a request without a body. The status is 0 if no complete response arrives.
func send(c *http.Client, method, url string) stationtest.Response {
	req, err := http.NewRequest(method, url, nil)
	if err != nil {
		return stationtest.Response{Body: err.Error()}
	}
	resp, err := c.Do(req)
	if err != nil {
		return stationtest.Response{Body: err.Error()}
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return stationtest.Response{Body: err.Error()}
	}
	return stationtest.Response{Status: resp.StatusCode, Header: resp.Header, Body: string(body)}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
