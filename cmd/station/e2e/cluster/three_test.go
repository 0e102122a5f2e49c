//go:build slow || soak

package cluster_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

var clusterIncrements = testenv.Size(300, 3000) // direct increments, and as many through objects.call

// TestClusterOfThree runs each scenario on a new cluster of three stations.
func TestClusterOfThree(t *testing.T) {
	t.Parallel()
	for _, part := range []struct {
		name string
		run  func(*testing.T, *stationtest.Cluster)
	}{
		{"increments", countTogether},
		{"tries", tryEverywhere},
		{"files", saveFiles},
		{"old files", startWithOldFiles},
		{"the leader is killed", loseLeader},
		{"no leader", loseVotes},
		{"a cloned machine", startCloned},
		{"forgotten votes", forgetVotes},
		{"forgotten changes", forgetChanges},
		{"other addresses", changeAddresses},
	} {
		t.Run(part.name, func(t *testing.T) {
			t.Parallel()
			part.run(t, stationtest.NewCluster(t, 3))
		})
	}
}

// countTogether has many clients count through all stations in turns, and through scripts that
// call an object of another station.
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

// countAt has 16 clients call objects in turns, each of which counts with the counter: the answers
// are the numbers from first on.
func countAt(c *stationtest.Cluster, t *testing.T, counter string, objects []string, first int) {
	t.Helper()
	began := time.Now()
	answers := make([]int, clusterIncrements)
	var next atomic.Int64
	var all sync.WaitGroup
	for range 16 {
		all.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(answers); i = int(next.Add(1)) - 1 {
				a := post(c, i, objects[i%len(objects)])
				if answers[i] = a.Count; a.Status != http.StatusOK {
					t.Errorf("an increment gives %d %s", a.Status, a.Body)
				}
			}
		})
	}
	all.Wait()
	t.Logf("%d increments took %v", len(answers), time.Since(began).Round(time.Millisecond))
	slices.Sort(answers)
	for i, n := range answers {
		if n != first+i {
			t.Fatalf("answer %d is %d, not %d", i+1, n, first+i)
		}
	}
	if a := post(c, 0, counter); a.Count != first+len(answers) {
		t.Errorf("after %d increments the counter says %d", first+len(answers)-1, a.Count)
	}
}

// saveFiles saves files on one station, and the same ones on all.
func saveFiles(t *testing.T, c *stationtest.Cluster) {
	text := "function GET() return 'saved' end"
	writeScript(c.Members[2], t, "saved.lua", text)
	stationtest.Within(t, "a file is live on all stations", c.AwaitSource(t, "saved", text, 1), time.Second)

	user := "local m = require('shared')\nfunction GET() return m.text end"
	for _, text := range []string{"return { text = 'one' }", "return { text = 'two' }"} {
		for _, m := range c.Members {
			writeScript(m, t, "lib/shared.lua", text)
			writeScript(m, t, "user.lua", user)
		}
		want := strings.Fields(text)[4]
		stationtest.Until(t, "all stations answer "+want, func() bool {
			return !slices.ContainsFunc(c.Members, func(m *stationtest.Member) bool {
				return !strings.Contains(want, c.Request(http.MethodGet, m, "/objects/user", "").Body)
			})
		})
	}
	awaitQuiet(c, t)
	c.AwaitSource(t, "lib_shared", "return { text = 'two' }", 2)
	c.AwaitSource(t, "user", user, 2)
}

// awaitQuiet waits until each station has taken in all files that were written before.
func awaitQuiet(c *stationtest.Cluster, t *testing.T) {
	t.Helper()
	for _, m := range c.Running() {
		text := fmt.Sprintf("function GET() return %d end", time.Now().UnixNano())
		writeScript(m, t, "quiet/"+m.ID+".lua", text)
		stationtest.Until(t, "the last file is on all stations", func() bool {
			return !slices.ContainsFunc(c.Running(), func(at *stationtest.Member) bool {
				got, _ := c.Source(at, "quiet_"+m.ID)
				return got != text
			})
		})
	}
}

// startWithOldFiles starts a station with scripts of last month, one of which was deleted since.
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
		t.Fatalf("a deletion gives %d %s", a.Status, a.Body)
	}
	for _, name := range []string{"aged.lua", "deleted.lua"} { // as an older image has them
		writeScript(c.Members[2], t, name, old)
	}
	c.AwaitAllVoting(t)
	awaitQuiet(c, t)
	c.AwaitSource(t, "aged", now, 2)
	c.AwaitSource(t, "deleted", "", 0)
	stationtest.Until(t, "the files are up to date", func() bool {
		aged, err := os.ReadFile(filepath.Join(c.Members[2].Scripts(), "aged.lua"))
		_, gone := os.Stat(filepath.Join(c.Members[2].Scripts(), "deleted.lua"))
		return err == nil && string(aged) == now && os.IsNotExist(gone)
	})
}

// callAll calls the objects of some stations at each of them, until the function that it gives is
// called.
func callAll(c *stationtest.Cluster, t *testing.T, stations []*stationtest.Member, objects map[*stationtest.Member]string) (stop func()) {
	stopped := make(chan struct{})
	var all sync.WaitGroup
	for _, at := range stations {
		for _, home := range stations {
			all.Go(func() {
				for calls := 0; ; calls++ {
					a := c.Request(http.MethodPost, at, "/objects/"+objects[home], "")
					if a.Status != http.StatusOK {
						t.Errorf("call %d at %s of an object of %s gives %d %s", calls, at.ID, home.ID, a.Status, a.Body)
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

// loseLeader kills the station that leads.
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
	stationtest.Within(t, "a save works again", c.SaveSource(t, others[0], "after", "function GET() end"), 15*time.Second)
	c.AwaitSeen(t)
	stop()
	if a := c.Request(http.MethodPost, others[0], "/objects/"+objects[leader], ""); a.Status != http.StatusServiceUnavailable || !strings.Contains(a.Body, leader.ID) {
		t.Errorf("an object of the dead station gives %d %s", a.Status, a.Body)
	}
}

// loseVotes kills two stations of three. What is changed at the third one is refused, or waits if
// it is a file, and its calls go on.
func loseVotes(t *testing.T, c *stationtest.Cluster) {
	left := c.Members[1]
	object, edited := c.CreateCounterAt(t, left, "left"), c.CreateCounterAt(t, left, "edited")
	c.AwaitServing(t, left, object, edited)
	stop := callAll(c, t, []*stationtest.Member{left}, map[*stationtest.Member]string{left: object})
	defer stop()
	c.Members[0].Kill()
	c.Members[2].Kill()
	c.AwaitSeen(t)

	edit := "function POST() return 'edited' end"
	writeScript(left, t, edited+".lua", edit)
	var saves sync.WaitGroup
	saves.Go(func() {
		if a := c.PutSource(left, object, edit); a.Status != http.StatusServiceUnavailable {
			t.Errorf("without a leader a save gives %d %s", a.Status, a.Body)
		}
	})
	saves.Go(func() {
		out, err := stationtest.RunCommands(t, &stationtest.Station{Process: left.Process, T: t}, left.Dir, "echo 'function GET() end' | station save refused -")
		if err == nil || !strings.Contains(out, "No station leads the cluster") {
			t.Errorf("without a leader station save says %s %v", out, err)
		}
	})
	saves.Wait()
	if got, version := c.Source(left, object); got != stationtest.CounterScript || version != 1 {
		t.Errorf("a save that was refused has left version %d: %s", version, got)
	}
	stationtest.Until(t, "the file is pending", func() bool {
		return strings.Contains(c.Request(http.MethodGet, left, "/api/objects/"+edited+"", "").Body, `"pending"`)
	})
	if a := c.Request(http.MethodPost, left, "/objects/"+edited, ""); a.Count == 0 {
		t.Errorf("beside a file that is pending a call gives %d %s", a.Status, a.Body)
	}
	c.Start(t, c.Members[0])
	c.AwaitSource(t, edited, edit, 2)
	c.AwaitSource(t, "refused", "", 0)
}

// changeAddresses starts all stations at other addresses. The others are told that of the first one.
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
		if m.Advertised = m.Address; i > 0 {
			m.Join = c.Members[0].Advertised
		}
		c.Start(t, m)
	}
	c.SaveSource(t, c.Members[2], "moved", "function GET() end")
	c.AwaitSource(t, "moved", "function GET() end", 1)
	for i, m := range c.Members {
		if a := post(c, i+1, objects[m]); a.Status != http.StatusOK {
			t.Errorf("after the move an object of %s gives %d %s", m.ID, a.Status, a.Body)
		}
	}
	stationtest.Within(t, "all works at other addresses", time.Since(began), 15*time.Second)
}
