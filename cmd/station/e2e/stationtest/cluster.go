package stationtest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/testenv"
)

// Move moves an object to a member, and retries until that succeeds.
func (c *Cluster) Move(t *testing.T, object string, to *Member) {
	t.Helper()
	testenv.Until(t, fmt.Sprintf("moving %s to %s", object, to.ID), func() bool {
		body := fmt.Sprintf(`{"object_id":%q,"to_station":%q}`, object, to.ID)
		a := c.Request(http.MethodPost, c.Running()[0], "/api/cluster/move", body)
		if a.Status != http.StatusOK {
			t.Logf("move failed: %d %s", a.Status, a.Body)
		}
		return a.Status == http.StatusOK
	})
}

// Cluster is a cluster of station processes, each with its own folder.
type Cluster struct {
	T       *testing.T // the stations are killed when this test ends
	Members []*Member
	Client  *http.Client
	Program string   // the station binary; empty for the standard one
	Env     []string // additional environment variables of the stations, as NAME=VALUE
	Network *Network // proxies traffic between stations; nil unless the test needs partitions

	// Flags replaces the flags that make the stations form a Raft cluster. It may be nil.
	Flags func(m *Member) []string
	// NewDir returns the folder of a new member. The default is T.TempDir.
	NewDir func() string
}

// Member is one machine of a Cluster. The same Member is reused when its station restarts.
type Member struct {
	*Process                          // the most recently started process
	ID         string                 // "station1", "station2" and so on
	Dir        string                 // contains the member's scripts and data folders
	Address    string                 // cluster listen address
	Advertised string                 // cluster address that the other members dial
	Join       string                 // address to join; empty for the founding member
	At         atomic.Pointer[string] // the current URL; safe to read during a restart
}

// NewCluster starts a cluster of n stations with no scripts and with additional environment variables.
func NewCluster(t *testing.T, n int, env ...string) *Cluster {
	t.Helper()
	return (&Cluster{T: t, Client: OneShotClient(), Env: env}).Grow(t, n)
}

// Grow adds n members, waits until the cluster has enough voters, and returns c.
func (c *Cluster) Grow(t *testing.T, n int) *Cluster {
	t.Helper()
	for range n {
		c.Add(t)
	}
	c.AwaitAllVoting(t)
	return c
}

// Add starts a new member, which joins through the first running member.
func (c *Cluster) Add(t *testing.T) *Member {
	t.Helper()
	if c.NewDir == nil {
		c.NewDir = c.T.TempDir
	}
	m := &Member{ID: fmt.Sprintf("station%d", len(c.Members)+1), Dir: c.NewDir(), Address: FreeAddress(t)}
	m.Advertised = m.Address
	if c.Network != nil {
		m.Advertised = c.Network.add(t, m.Address)
	}
	if up := c.Running(); len(up) > 0 {
		m.Join = up[0].Advertised
	}
	c.Members = append(c.Members, m)
	c.Start(t, m)
	return m
}

// Start starts or restarts a member's station.
func (c *Cluster) Start(t *testing.T, m *Member) {
	t.Helper()
	flags := c.Flags
	if flags == nil {
		flags = raftFlags
	}
	cmd := exec.Command(cmp.Or(c.Program, program(t)), append([]string{"serve", "--listen", "127.0.0.1:0"}, flags(m)...)...)
	cmd.Dir = m.Dir
	cmd.Env = append(os.Environ(), c.Env...)
	now, err := Run(cmd)
	if err != nil {
		t.Fatal(err)
	}
	m.Process = now
	m.At.Store(&now.URL)
	c.T.Cleanup(func() {
		now.Kill()
		if c.T.Failed() {
			c.T.Logf("the log of %s:\n%s", m.ID, now.Logs)
		}
	})
}

func raftFlags(m *Member) []string {
	flags := []string{"--cluster-listen", m.Address, "--join", m.Join, "--join-token", "the-token-of-these-tests"}
	if m.Advertised != m.Address {
		flags = append(flags, "--advertise", m.Advertised)
	}
	return flags
}

// Scripts returns the path of the member's scripts folder, which exists only if the test creates it.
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
	a := c.Request(http.MethodGet, m, "/api/cluster/stations", "")
	if a.Status != http.StatusOK || json.Unmarshal([]byte(a.Body), &page) != nil {
		return nil
	}
	return page.Stations
}

// await waits until ok accepts the member list of every running station.
func (c *Cluster) await(t *testing.T, what string, ok func(rows []ClusterStation) bool) time.Duration {
	t.Helper()
	last := map[string][]ClusterStation{}
	defer func() {
		if t.Failed() {
			t.Logf("last member lists: %+v", last)
		}
	}()
	return testenv.Until(t, what, func() bool {
		for _, m := range c.Running() {
			last[m.ID] = c.Stations(m)
			if !ok(last[m.ID]) {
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
	return c.await(t, "every station knows which members are active", func(rows []ClusterStation) bool {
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
	voters := 1 // a two-station cluster has one voter, because a quorum of two would need both stations
	if len(c.Members) > 2 {
		voters = 3
	}
	c.await(t, "all members are active, with enough voters", func(rows []ClusterStation) bool {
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
	testenv.Until(t, "the cluster has a leader", func() bool {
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
	return c.Send(r)
}

// Send sends a prepared request.
func (c *Cluster) Send(r *http.Request) Result { return send(c.Client, r) }

// PutSource saves an object's source on a station.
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
	return testenv.Until(t, "saving "+object, func() bool {
		a := c.PutSource(m, object, text)
		if a.Status != http.StatusOK && !a.Retryable() && !strings.Contains(a.Body, "outcome_unknown") {
			t.Fatalf("saving %s: %d %s", object, a.Status, a.Body)
		}
		return a.Status == http.StatusOK
	})
}

// AwaitSource waits until every running member has the given version of an object.
func (c *Cluster) AwaitSource(t *testing.T, object, text string, version uint64) time.Duration {
	t.Helper()
	return testenv.Until(t, fmt.Sprintf("version %d of %s is on all stations", version, object), func() bool {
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
		testenv.Until(t, home.ID+" runs "+object, func() bool {
			return c.Request(http.MethodPost, home, "/objects/"+object, "").Status == http.StatusOK
		})
	}
}

// FreeAddress returns an unused loopback address; see testenv.FreePort.
func FreeAddress(t *testing.T) string {
	t.Helper()
	port, err := testenv.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint("127.0.0.1:", port)
}
