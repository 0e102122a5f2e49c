//go:build slow || soak

package cluster_test

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

var clusterIncrements = testenv.Size(300, 3000) // number of direct increments; the test makes just as many through objects.call

// TestClusterOfThree runs each scenario on a new cluster of three stations.
func TestClusterOfThree(t *testing.T) {
	t.Parallel()
	for _, part := range []struct {
		name string
		run  func(*testing.T, *stationtest.Cluster)
	}{
		{"increments", countTogether},
		{"dry runs", dryRunEverywhere},
		{"saves", saveEverywhere},
		{"old files", startWithOldFiles},
		{"the leader is killed", loseLeader},
		{"no leader", loseQuorum},
		{"a cloned machine", startCloned},
		{"a restored voter", restoreOldVoter},
		{"a restored home", restoreOldHome},
		{"new addresses", changeAddresses},
	} {
		t.Run(part.name, func(t *testing.T) {
			t.Parallel()
			part.run(t, stationtest.NewCluster(t, 3))
		})
	}
}

// countTogether has many clients increment a counter through all stations in turn, first directly and then through scripts on other
// stations.
func countTogether(t *testing.T, c *stationtest.Cluster) {
	counter := c.CreateCounterAt(t, c.Members[0], "counter")
	first := post(c, 0, counter).Count + 1
	callers := []string{counter, counter}
	countAt(c, t, counter, callers, first)
	for i, m := range c.Members[1:] {
		callers[i] = c.CreateCounterAt(t, m, "caller"+m.ID)
		text := fmt.Sprintf(`function POST() return objects.call(%q, "POST") end`, counter)
		c.SaveSource(t, c.Members[0], callers[i], text)
		c.AwaitSource(t, callers[i], text, 2)
	}
	countAt(c, t, counter, callers, first+clusterIncrements+1)
}

// countAt has 16 clients call objects in turn. Every call increments the same counter, so the responses must be consecutive
// numbers that start at the value of first.
func countAt(c *stationtest.Cluster, t *testing.T, counter string, objects []string, first int) {
	t.Helper()
	began := time.Now()
	counts := make([]int, clusterIncrements)
	var next atomic.Int64
	var all sync.WaitGroup
	for range 16 {
		all.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(counts); i = int(next.Add(1)) - 1 {
				a := post(c, i, objects[i%len(objects)])
				counts[i] = a.Count
				if a.Status != http.StatusOK {
					t.Errorf("increment: %d %s", a.Status, a.Body)
				}
			}
		})
	}
	all.Wait()
	t.Logf("%d increments took %v", len(counts), time.Since(began).Round(time.Millisecond))
	slices.Sort(counts)
	for i, n := range counts {
		if n != first+i {
			t.Fatalf("response %d: got count %d, want %d", i+1, n, first+i)
		}
	}
	if a := post(c, 0, counter); a.Count != first+len(counts) {
		t.Errorf("after %d increments, the next call returned %d", first+len(counts)-1, a.Count)
	}
}

// saveEverywhere saves a script through one station, and then identical scripts through all stations.
func saveEverywhere(t *testing.T, c *stationtest.Cluster) {
	text := "function GET() return 'saved' end"
	c.SaveSource(t, c.Members[2], "saved", text)
	stationtest.Within(t, "spreading a script to all stations", c.AwaitSource(t, "saved", text, 1), time.Second)

	user := "local m = require('shared')\nfunction GET() return m.text end"
	for _, text := range []string{"return { text = 'one' }", "return { text = 'two' }"} {
		for _, m := range c.Members {
			c.SaveSource(t, m, "lib_shared", text)
			c.SaveSource(t, m, "user", user)
		}
		want := strings.Fields(text)[4]
		testenv.Until(t, "all stations return "+want, func() bool {
			return !slices.ContainsFunc(c.Members, func(m *stationtest.Member) bool {
				return !strings.Contains(want, c.Request(http.MethodGet, m, "/objects/user", "").Body)
			})
		})
	}
	c.AwaitSource(t, "lib_shared", "return { text = 'two' }", 2)
	c.AwaitSource(t, "user", user, 2)
}

// startWithOldFiles restarts a station with outdated script files, one of which belongs to a deleted object.
func startWithOldFiles(t *testing.T, c *stationtest.Cluster) {
	old, now := "function GET() return 'old' end", "function GET() return 'now' end"
	for _, object := range []string{"aged", "deleted"} {
		c.SaveSource(t, c.Members[0], object, old)
		c.AwaitSource(t, object, old, 1)
	}
	if err := c.Members[2].Stop(); err != nil {
		t.Fatal(err)
	}
	c.SaveSource(t, c.Members[0], "aged", now)
	if a := c.Request(http.MethodDelete, c.Members[0], "/api/objects/deleted", ""); a.Status != http.StatusOK {
		t.Fatalf("DELETE: %d %s", a.Status, a.Body)
	}
	image := fstest.MapFS{"aged.lua": {Data: []byte(old)}, "deleted.lua": {Data: []byte(old)}} // as in an older container image
	if err := os.CopyFS(c.Members[2].Scripts(), image); err != nil {
		t.Fatal(err)
	}
	c.AwaitAllVoting(t)
	c.AwaitSource(t, "aged", now, 2)
	c.AwaitSource(t, "deleted", "", 0)
}

// callAll repeatedly calls each station's object through all of the given stations, until stop is called.
func callAll(c *stationtest.Cluster, t *testing.T, stations []*stationtest.Member, objects map[*stationtest.Member]string) (stop func()) {
	stopped := make(chan struct{})
	var all sync.WaitGroup
	for _, at := range stations {
		for _, home := range stations {
			all.Go(func() {
				for calls := 0; ; calls++ {
					a := c.Request(http.MethodPost, at, "/objects/"+objects[home], "")
					if a.Status != http.StatusOK {
						t.Errorf("call %d through %s to an object on %s: %d %s", calls, at.ID, home.ID, a.Status, a.Body)
						return
					}
					select {
					case <-stopped:
						return
					case <-time.After(50 * time.Millisecond):
					}
				}
			})
		}
	}
	return sync.OnceFunc(func() {
		close(stopped)
		all.Wait()
	})
}

// loseLeader kills the leader.
func loseLeader(t *testing.T, c *stationtest.Cluster) {
	objects := map[*stationtest.Member]string{}
	for _, m := range c.Members {
		objects[m] = c.CreateCounterAt(t, m, "of"+m.ID)
		c.AwaitServing(t, m, objects[m])
	}
	leader := c.Leader(t)
	others := slices.DeleteFunc(slices.Clone(c.Members), func(m *stationtest.Member) bool { return m == leader })
	stop := callAll(c, t, others, objects)
	defer stop()
	leader.Kill()
	stationtest.Within(t, "the first save after the leader died", c.SaveSource(t, others[0], "after", "function GET() end"), 15*time.Second)
	c.AwaitSeen(t)
	stop()
	a := c.Request(http.MethodPost, others[0], "/objects/"+objects[leader], "")
	if a.Status != http.StatusServiceUnavailable || !strings.Contains(a.Body, leader.ID) {
		t.Errorf("calling an object on the dead station: got %d %s, want 503", a.Status, a.Body)
	}
}

// loseQuorum kills two of three stations. The third must keep serving calls, and reject saves until there is a leader again.
func loseQuorum(t *testing.T, c *stationtest.Cluster) {
	left := c.Members[1]
	object, edited := c.CreateCounterAt(t, left, "left"), c.CreateCounterAt(t, left, "edited")
	c.AwaitServing(t, left, object, edited)
	stop := callAll(c, t, []*stationtest.Member{left}, map[*stationtest.Member]string{left: object})
	defer stop()
	c.Members[0].Kill()
	c.Members[2].Kill()
	c.AwaitSeen(t)

	edit := "function POST() return 'edited' end"
	var saves sync.WaitGroup
	saves.Go(func() {
		if a := c.PutSource(left, object, edit); a.Status != http.StatusServiceUnavailable {
			t.Errorf("save without a leader: got %d %s, want 503", a.Status, a.Body)
		}
	})
	saves.Go(func() {
		s := &stationtest.Station{Process: left.Process, T: t}
		out, err := stationtest.RunCommands(t, s, left.Dir, "echo 'function GET() end' | station save refused -")
		if err == nil || !strings.Contains(out, "The cluster has no leader") {
			t.Errorf("station save without a leader: %s %v", out, err)
		}
	})
	saves.Wait()
	if got, version := c.Source(left, object); got != stationtest.CounterScript || version != 1 {
		t.Errorf("a rejected save left version %d: %s", version, got)
	}
	c.Start(t, c.Members[0])
	c.SaveSource(t, left, edited, edit)
	c.AwaitSource(t, edited, edit, 2)
	c.AwaitSource(t, "refused", "", 0)
}

// changeAddresses restarts all stations on new addresses, and passes the first station's new address to the other stations.
func changeAddresses(t *testing.T, c *stationtest.Cluster) {
	objects := map[*stationtest.Member]string{}
	for _, m := range c.Members {
		objects[m] = c.CreateCounterAt(t, m, "moved"+m.ID)
	}
	for _, m := range c.Members {
		if err := m.Stop(); err != nil {
			t.Fatal(err)
		}
	}
	began := time.Now()
	for i, m := range c.Members {
		m.Address = stationtest.FreeAddress(t)
		m.Advertised = m.Address
		if i > 0 {
			m.Join = c.Members[0].Advertised
		}
		c.Start(t, m)
	}
	c.SaveSource(t, c.Members[2], "moved", "function GET() end")
	c.AwaitSource(t, "moved", "function GET() end", 1)
	for i, m := range c.Members {
		if a := post(c, i+1, objects[m]); a.Status != http.StatusOK {
			t.Errorf("calling an object on %s after the address change: %d %s", m.ID, a.Status, a.Body)
		}
	}
	stationtest.Within(t, "recovering on new addresses", time.Since(began), 15*time.Second)
}
