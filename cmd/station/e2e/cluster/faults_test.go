//go:build slow || soak

package cluster_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

var clusterFaultCount = testenv.Size(2, 30) // faults to inject

// TestClusterRandomFaults kills, freezes and restarts stations at random while clients increment counters and save scripts. No count may
// be duplicated or lost, and all stations must end up with the same scripts.
func TestClusterRandomFaults(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 3)
	var counters []string
	for _, m := range c.Members {
		counters = append(counters, c.CreateCounterAt(t, m, "of"+m.ID))
	}
	var tallies []*tally
	var all sync.WaitGroup
	stop := make(chan struct{})
	for _, object := range counters {
		y := &tally{t: t, cluster: c, object: object, saves: "saved_by_" + object, stop: stop}
		tallies = append(tallies, y)
		all.Go(y.count)
		all.Go(y.save)
	}
	end := sync.OnceFunc(func() {
		close(stop)
		all.Wait()
	})
	defer end()
	r := testenv.Rand(t)
	for range clusterFaultCount {
		injectFault(t, c, r)
		if r.IntN(2) == 0 {
			c.AwaitAllVoting(t)
		}
	}
	end()
	c.AwaitAllVoting(t)
	for _, y := range tallies {
		y.check()
	}
}

// injectFault injects a random fault into a random station.
func injectFault(t *testing.T, c *stationtest.Cluster, r *rand.Rand) {
	t.Helper()
	fault := clusterFaults[r.IntN(len(clusterFaults))]
	m := c.Members[r.IntN(len(c.Members))]
	t.Logf("%v %s: %s", time.Now().UTC().Format("15:04:05.000"), m.ID, fault.name)
	fault.run(t, c, m, time.Duration(r.Int64N(int64(5*time.Second))))
}

// clusterFaults lists the faults to inject. Each fault function accepts a duration, and the station is running again when it returns.
var clusterFaults = []struct {
	name string
	run  func(t *testing.T, c *stationtest.Cluster, m *stationtest.Member, time time.Duration)
}{
	{"killed", func(t *testing.T, c *stationtest.Cluster, m *stationtest.Member, pause time.Duration) {
		m.Kill()
		time.Sleep(pause)
		c.Start(t, m)
	}},
	{"stopped", func(t *testing.T, c *stationtest.Cluster, m *stationtest.Member, _ time.Duration) {
		if err := m.Stop(); err != nil {
			t.Error(err)
		}
		c.Start(t, m)
	}},
	{"frozen", func(t *testing.T, _ *stationtest.Cluster, m *stationtest.Member, pause time.Duration) {
		freeze(t, m.Cmd.Process.Pid, 2*pause)
	}},
	{"its cluster plugin is frozen", func(t *testing.T, _ *stationtest.Cluster, m *stationtest.Member, pause time.Duration) {
		freeze(t, stationtest.PluginsOf(t, m.Cmd.Process.Pid)["cluster-raft"], pause)
	}},
	{"its cluster plugin is killed", func(t *testing.T, _ *stationtest.Cluster, m *stationtest.Member, _ time.Duration) {
		if pid := stationtest.PluginsOf(t, m.Cmd.Process.Pid)["cluster-raft"]; pid != 0 { // 0 while the plugin is restarting
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}},
	{"all are killed", func(t *testing.T, c *stationtest.Cluster, _ *stationtest.Member, _ time.Duration) {
		for _, m := range c.Members {
			m.Kill()
		}
		for _, m := range c.Members {
			c.Start(t, m)
		}
	}},
}

// freeze stops a process for a while.
func freeze(t *testing.T, pid int, pause time.Duration) {
	t.Helper()
	if pid == 0 {
		return // the process is restarting
	}
	_ = syscall.Kill(pid, syscall.SIGSTOP)
	time.Sleep(pause)
	_ = syscall.Kill(pid, syscall.SIGCONT)
}

// tally increments one object, saves another object's script, and records the responses.
type tally struct {
	t             *testing.T
	cluster       *stationtest.Cluster
	object, saves string
	stop          chan struct{}

	counts  []int // from successful responses
	unknown int   // calls that may have run

	saved map[int]string // saved sources by version
}

func (y *tally) stopped() bool {
	select {
	case <-y.stop:
		return true
	case <-time.After(5 * time.Millisecond):
		return false
	}
}

func (y *tally) count() {
	for turn := 0; !y.stopped(); turn++ {
		a := y.cluster.Request(http.MethodPost, y.cluster.Members[turn%len(y.cluster.Members)], "/objects/"+y.object, "")
		switch {
		case a.Status == http.StatusOK:
			y.counts = append(y.counts, a.Count)
		case a.Status == 0 || strings.Contains(a.Body, `"outcome_unknown"`):
			y.unknown++
		case !a.Retryable():
			y.t.Errorf("%s call: %d %s", time.Now().UTC().Format("15:04:05.000"), a.Status, a.Body)
		}
	}
}

func (y *tally) save() {
	y.saved = map[int]string{}
	for turn := 0; !y.stopped(); turn++ {
		text := fmt.Sprintf("function GET() return %d end", turn)
		a := y.cluster.PutSource(y.cluster.Members[turn%len(y.cluster.Members)], y.saves, text)
		var done struct {
			Version int `json:"version_id"`
		}
		switch {
		case a.Status == http.StatusOK && json.Unmarshal([]byte(a.Body), &done) == nil:
			if other, taken := y.saved[done.Version]; taken {
				y.t.Errorf("version %d of %s is both %q and %q", done.Version, y.saves, other, text)
			}
			y.saved[done.Version] = text
		case a.Status != 0 && a.Status != http.StatusConflict && !a.Retryable() && !strings.Contains(a.Body, `"outcome_unknown"`):
			y.t.Errorf("%s save: %d %s", time.Now().UTC().Format("15:04:05.000"), a.Status, a.Body)
		}
	}
}

// check compares the recorded responses with the data on the stations.
func (y *tally) check() {
	y.t.Helper()
	y.checkCounts()
	y.checkSources()
}

func (y *tally) checkCounts() {
	y.t.Helper()
	slices.Sort(y.counts)
	if n := len(slices.Compact(slices.Clone(y.counts))); n != len(y.counts) {
		y.t.Errorf("%s: %d of %d counts are duplicates", y.object, len(y.counts)-n, len(y.counts))
	}
	total := post(y.cluster, 0, y.object).Count - 1 // excludes this call
	if total < len(y.counts) || total > len(y.counts)+y.unknown {
		y.t.Errorf("%s: got count %d after %d successful calls and %d that may have run", y.object, total, len(y.counts), y.unknown)
	}
}

func (y *tally) checkSources() {
	y.t.Helper()
	var text string
	var version uint64
	testenv.Until(y.t, "all stations have the same source for "+y.saves, func() bool {
		text, version = y.cluster.Source(y.cluster.Members[0], y.saves)
		return version > 0 && !slices.ContainsFunc(y.cluster.Members, func(m *stationtest.Member) bool {
			t, v := y.cluster.Source(m, y.saves)
			return t != text || v != version
		})
	})
	for number, text := range y.saved {
		for _, m := range y.cluster.Members {
			a := y.cluster.Request(http.MethodGet, m, fmt.Sprintf("/api/objects/%s/versions/%d", y.saves, number), "")
			if !strings.Contains(a.Body, text) {
				y.t.Errorf("version %d of %s on %s: got %s, want %s", number, y.saves, m.ID, a.Body, text)
			}
		}
	}
}
