//go:build external

// Package shared_test tests stations that share a PostgreSQL database: takeovers, outages and failovers.
package shared_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestMain(m *testing.M) { stationtest.MainWithDefaultLimits(m) }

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

	port  string        // address of the cluster port
	peers *pgtest.Proxy // the other stations connect through it

	env []string // nil for the test's environment
	dir string
	*stationtest.Process
}

func newMachine(t *testing.T, id, database, settings string) *machine {
	port := stationtest.FreeAddress(t)
	return &machine{
		port: port, peers: pgtest.NewProxyTo(t, port),
		t: t, id: id, database: database, settings: settings,
		operator: "http://" + stationtest.FreeAddress(t), public: "http://" + stationtest.FreeAddress(t),
	}
}

// start starts a station on an empty disk without waiting for it to be ready. The scripts are alternating file names and sources.
func (m *machine) start(scripts ...string) *machine {
	m.t.Helper()
	if m.Process != nil {
		testenv.Until(m.t, "the previous station's plugins have closed their sockets", func() bool {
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
	config += fmt.Sprintf("cluster_listen = %q\nadvertise = %q\n", m.port, m.peers.Address())
	must(m.t, stationtest.WriteNew(filepath.Join(m.dir, "station.hcl"), config))

	return m.restart()
}

// restart starts a station on the disk of the previous one.
func (m *machine) restart() *machine {
	m.t.Helper()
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
	testenv.Until(m.t, fmt.Sprintf("%s %s on %s returns %d %s", method, path, m.id, status, text), func() bool {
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
	testenv.Until(m.t, "the commands find the station", func() bool { return m.command("ls").Run() == nil })
	return m
}

// awaitOwners waits until each of the stations sees that they, and no others, share all shards, and have stopped moving them.
func awaitOwners(owners ...*machine) {
	t := owners[0].t
	t.Helper()
	for _, m := range owners {
		testenv.Until(t, fmt.Sprintf("%s sees %d stations share all shards", m.id, len(owners)), func() bool {
			var list apitypes.StationList
			_ = json.Unmarshal([]byte(send(oneShot, "GET", m.operator+"/api/cluster/stations").Body), &list) // empty after an error
			total, found := 0, 0
			for _, s := range list.Stations {
				owner := slices.ContainsFunc(owners, func(o *machine) bool { return o.id == string(s.StationID) })
				if owner && s.IsActive && *s.Shards > storage.ShardCount/len(owners)*4/5 {
					total, found = total+*s.Shards, found+1
				}
			}
			return total == storage.ShardCount && found == len(owners)
		})
	}
}

var oneShot = stationtest.OneShotClient()

// send sends a request with an optional JSON body. The status is 0 if no complete response arrives.
func send(c *http.Client, method, url string, content ...string) stationtest.Response {
	req, err := http.NewRequest(method, url, strings.NewReader(strings.Join(content, "")))
	if err != nil {
		return stationtest.Response{Body: err.Error()}
	}
	if req.ContentLength > 0 {
		req.Header.Set("Content-Type", "application/json")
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
