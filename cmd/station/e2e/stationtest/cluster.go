package stationtest

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// Move moves an object to a member, and retries until that succeeds.
func (c *Cluster) Move(t *testing.T, object string, to *Member) {
	t.Helper()
	Until(t, fmt.Sprintf("moving %s to %s", object, to.ID), func() bool {
		r, err := http.NewRequest(http.MethodPost, c.Running()[0].URL+"/api/cluster/move", strings.NewReader(fmt.Sprintf(`{"object_id":%q,"to_station":%q}`, object, to.ID)))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/json")
		a := c.send(r)
		if a.Status != http.StatusOK {
			t.Logf("a move gives %d %s", a.Status, a.Body)
		}
		return a.Status == http.StatusOK
	})
}

// Cluster is a cluster of station processes, each with its own folder.
type Cluster struct {
	T       *testing.T // that the stations outlive no longer
	Members []*Member
	Client  *http.Client
	Env     []string // additional environment variables of the stations, as NAME=VALUE
	Network *Network // between the stations; nil if none is cut off
}

// Member is one machine of a Cluster. It outlives restarts of its station.
type Member struct {
	*Process                          // the last station
	ID         string                 // "station2" is the second one
	Dir        string                 // has its scripts and its data
	Address    string                 // of the cluster's port
	Advertised string                 // address at which the others reach that
	Join       string                 // where it looks for the others; empty for the one that founded the cluster
	At         atomic.Pointer[string] // where the last station answers, for whoever asks while another one is started
}

// NewCluster starts a cluster of n stations with empty script folders and additional environment variables.
func NewCluster(t *testing.T, n int, env ...string) *Cluster {
	t.Helper()
	return (&Cluster{T: t, Client: OneShotClient(), Env: env}).Grow(t, n)
}

// Grow adds n members, waits until enough of them vote, and returns c.
func (c *Cluster) Grow(t *testing.T, n int) *Cluster {
	t.Helper()
	for range n {
		c.Add(t)
	}
	c.AwaitAllVoting(t)
	return c
}

// Add starts a new member, which joins through the first running one.
func (c *Cluster) Add(t *testing.T) *Member {
	t.Helper()
	m := &Member{ID: fmt.Sprintf("station%d", len(c.Members)+1), Dir: c.T.TempDir(), Address: FreeAddress(t)}
	if m.Advertised = m.Address; c.Network != nil {
		m.Advertised = c.Network.add(t, m.Address)
	}
	if up := c.Running(); len(up) > 0 {
		m.Join = up[0].Advertised
	}
	if err := os.Mkdir(m.Scripts(), 0o755); err != nil {
		t.Fatal(err)
	}
	c.Members = append(c.Members, m)
	c.Start(t, m)
	return m
}

// Start starts or restarts the station of a member.
func (c *Cluster) Start(t *testing.T, m *Member) {
	t.Helper()
	path, err := Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, "serve", "--listen", "127.0.0.1:0", "--cluster-listen", m.Address, "--join", m.Join, "--join-token", "the-token-of-these-tests")
	if m.Advertised != m.Address {
		cmd.Args = append(cmd.Args, "--advertise", m.Advertised)
	}
	cmd.Dir = m.Dir
	cmd.Env = append(os.Environ(), c.Env...)
	if m.Process, err = Run(cmd); err != nil {
		t.Fatal(err)
	}
	now := m.Process
	m.At.Store(&now.URL)
	c.T.Cleanup(func() {
		now.Kill()
		if c.T.Failed() {
			c.T.Logf("the log of %s:\n%s", m.ID, now.Logs)
		}
	})
}

// Scripts returns the member's scripts folder.
func (m *Member) Scripts() string { return filepath.Join(m.Dir, "scripts") }

// IsUp reports whether the member's station is running.
func (m *Member) IsUp() bool {
	select {
	case <-m.Done:
		return false
	default:
		return true
	}
}

// Running returns the members whose stations are running.
func (c *Cluster) Running() (up []*Member) {
	for _, m := range c.Members {
		if m.Process != nil && m.IsUp() {
			up = append(up, m)
		}
	}
	return up
}

// ClusterStation is one entry in a station's list of cluster members.
type ClusterStation struct {
	Station string `json:"station_id"`
	Active  bool   `json:"is_active"`
	Leader  bool   `json:"is_master"`
	Voter   bool   `json:"is_voter"`
}

// Stations returns the member list as m sees it, or nil if the request fails.
func (c *Cluster) Stations(m *Member) []ClusterStation {
	var page struct{ Stations []ClusterStation }
	if a := c.Request(http.MethodGet, m, "/api/cluster/stations", ""); a.Status != http.StatusOK || json.Unmarshal([]byte(a.Body), &page) != nil {
		return nil
	}
	return page.Stations
}

// await waits until each station that runs says of all what a function expects.
func (c *Cluster) await(t *testing.T, what string, ok func(rows []ClusterStation) bool) time.Duration {
	t.Helper()
	last := map[string][]ClusterStation{}
	defer func() {
		if t.Failed() {
			t.Logf("at last the stations said %+v", last)
		}
	}()
	return Until(t, what, func() bool {
		for _, m := range c.Running() {
			if last[m.ID] = c.Stations(m); !ok(last[m.ID]) {
				return false
			}
		}
		return true
	})
}

// AwaitSeen waits until every running member knows which members are running.
func (c *Cluster) AwaitSeen(t *testing.T) time.Duration {
	t.Helper()
	up := c.Running()
	return c.await(t, "all know who is active", func(rows []ClusterStation) bool {
		return len(rows) == len(c.Members) && !slices.ContainsFunc(rows, func(r ClusterStation) bool {
			return r.Active != slices.ContainsFunc(up, func(m *Member) bool { return m.ID == r.Station })
		})
	})
}

// AwaitAllVoting restarts stopped members, and waits until all are active and the cluster has its voters and a leader.
func (c *Cluster) AwaitAllVoting(t *testing.T) {
	t.Helper()
	for _, m := range c.Members {
		if !m.IsUp() {
			c.Start(t, m)
		}
	}
	voters := 1 // two stations would need both
	if len(c.Members) > 2 {
		voters = 3
	}
	c.await(t, "all are active, and enough vote", func(rows []ClusterStation) bool {
		vote, lead, active := 0, 0, 0
		for _, r := range rows {
			vote, lead, active = vote+BoolToInt(r.Voter), lead+BoolToInt(r.Leader), active+BoolToInt(r.Active)
		}
		return vote == voters && lead == 1 && active == len(c.Members)
	})
}

// BoolToInt returns 1 for true and 0 for false.
func BoolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// Leader waits for a leader and returns it.
func (c *Cluster) Leader(t *testing.T) (leader *Member) {
	t.Helper()
	Until(t, "a station leads", func() bool {
		for _, m := range c.Running() {
			if slices.ContainsFunc(c.Stations(m), func(r ClusterStation) bool { return r.Leader && r.Station == m.ID }) {
				leader = m
			}
		}
		return leader != nil
	})
	return leader
}

// Request sends one request to one station.
func (c *Cluster) Request(method string, m *Member, path, body string) Result {
	r, err := http.NewRequest(method, *m.At.Load()+path, strings.NewReader(body))
	if err != nil {
		return Result{Body: err.Error()}
	}
	return c.send(r)
}

// send sends a request that is ready.
func (c *Cluster) send(r *http.Request) Result {
	resp, err := c.Client.Do(r)
	if err != nil {
		return Result{Body: err.Error()}
	}
	defer func() { _ = resp.Body.Close() }() // it was read to its end, or the connection is lost
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return Result{Body: err.Error()}
	}
	var v struct{ Count int }
	_ = json.Unmarshal(text, &v) // what is no object has no count
	return Result{Status: resp.StatusCode, Body: string(text), Count: v.Count}
}

// Retryable reports whether a request may be sent again.
func (a Result) Retryable() bool {
	return a.Status == http.StatusServiceUnavailable || a.Status == http.StatusGatewayTimeout && strings.Contains(a.Body, `"timeout"`) ||
		a.Status == 0 && strings.Contains(a.Body, "connection refused")
}

// PutSource saves the source of an object at a station.
func (c *Cluster) PutSource(m *Member, object, text string) Result {
	b, err := json.Marshal(map[string]string{"code": text})
	if err != nil {
		return Result{Body: err.Error()}
	}
	return c.Request(http.MethodPut, m, "/api/objects/"+object+"/source", string(b))
}

// SaveSource saves an object's source through m, and retries until there is a leader.
func (c *Cluster) SaveSource(t *testing.T, m *Member, object, text string) time.Duration {
	t.Helper()
	return Until(t, "saving "+object, func() bool {
		a := c.PutSource(m, object, text)
		if a.Status != http.StatusOK && !a.Retryable() && !strings.Contains(a.Body, "outcome_unknown") {
			t.Fatalf("saving %s gives %d %s", object, a.Status, a.Body)
		}
		return a.Status == http.StatusOK
	})
}

// AwaitSource waits until every running member has the given version of an object.
func (c *Cluster) AwaitSource(t *testing.T, object, text string, version uint64) time.Duration {
	t.Helper()
	return Until(t, fmt.Sprintf("version %d of %s is on all stations", version, object), func() bool {
		return !slices.ContainsFunc(c.Running(), func(m *Member) bool {
			got, number := c.Source(m, object)
			return got != text || number != version
		})
	})
}

// Source returns an object's source and version on m, or zero values if the request fails.
func (c *Cluster) Source(m *Member, object string) (string, uint64) {
	var s struct {
		Source  string
		Version uint64
	}
	a := c.Request(http.MethodGet, m, "/api/objects/"+object+"/source", "")
	if a.Status != http.StatusOK || json.Unmarshal([]byte(a.Body), &s) != nil {
		return "", 0
	}
	return s.Source, s.Version
}

// CounterScript counts its calls and reports the station that ran them.
const CounterScript = `function POST(request, call) return { count = state.incr("count"), station = call.station } end`

// CreateCounterAt creates an object from CounterScript, moves it to home, and returns its ID.
func (c *Cluster) CreateCounterAt(t *testing.T, home *Member, name string) string {
	t.Helper()
	c.SaveSource(t, c.Running()[0], name, CounterScript)
	c.AwaitSource(t, name, CounterScript, 1)
	c.Move(t, name, home)
	return name
}

// AwaitServing waits until home serves the objects. A station needs a leader before it can start to serve.
func (c *Cluster) AwaitServing(t *testing.T, home *Member, objects ...string) {
	t.Helper()
	for _, object := range objects {
		Until(t, home.ID+" runs "+object, func() bool { return c.Request(http.MethodPost, home, "/objects/"+object, "").Status == http.StatusOK })
	}
}

// FreeAddress returns an unused loopback address for a cluster port.
func FreeAddress(t *testing.T) string {
	t.Helper()
	for {
		address := fmt.Sprintf("127.0.0.1:%d", 10_000+rand.IntN(22_000)) // no system gives these to clients, also while the station is down
		if l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", address); err == nil {
			_ = l.Close() // nobody has connected
			return address
		}
	}
}
