package main_test

import (
	"flag"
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

	"github.com/dbbasic/station/sdk/testenv"
)

var clusterIncrements = flag.Int("cluster-increments", 300, "increments of TestClusterOfThree, and as many through objects.call")

// TestClusterOfThree lets three stations live through much of what happens to a cluster. Each part
// begins with all of them running.
func TestClusterOfThree(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := newCluster(t, 3)
	for _, part := range []struct {
		name string
		run  func(*testing.T, *members)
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
		if !t.Run(part.name, func(t *testing.T) {
			c.awaitWhole(t)
			part.run(t, c)
		}) {
			return
		}
	}
}

// countTogether has many clients count through all stations in turns, and through scripts that
// call an object of another station.
func countTogether(t *testing.T, c *members) {
	counter := c.objectAt(t, c.all[0], "counter")
	first := c.post(0, counter).count + 1
	callers := []string{counter, counter}
	c.count(t, counter, callers, first)
	for i, m := range c.all[1:] {
		callers[i] = c.objectAt(t, m, "caller"+m.id)
		text := fmt.Sprintf(`function POST() return objects.call(%q, "POST") end`, counter)
		c.save(t, c.all[0], callers[i], text)
		c.awaitSource(t, callers[i], text, 2)
	}
	c.count(t, counter, callers, first+*clusterIncrements+1)
}

// count has 16 clients call objects in turns, each of which counts with the counter: the answers
// are the numbers from first on.
func (c *members) count(t *testing.T, counter string, objects []string, first int) {
	t.Helper()
	began := time.Now()
	answers := make([]int, *clusterIncrements)
	var next atomic.Int64
	var all sync.WaitGroup
	for range 16 {
		all.Go(func() {
			for i := int(next.Add(1)) - 1; i < len(answers); i = int(next.Add(1)) - 1 {
				a := c.post(i, objects[i%len(objects)])
				if answers[i] = a.count; a.status != http.StatusOK {
					t.Errorf("an increment gives %d %s", a.status, a.body)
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
	if a := c.post(0, counter); a.count != first+len(answers) {
		t.Errorf("after %d increments the counter says %d", first+len(answers)-1, a.count)
	}
}

// saveFiles saves files on one station, and the same ones on all.
func saveFiles(t *testing.T, c *members) {
	text := "function GET() return 'saved' end"
	c.all[2].write(t, "saved.lua", text)
	within(t, "a file is live on all stations", c.awaitSource(t, "saved", text, 1), time.Second)

	user := "local m = require('shared')\nfunction GET() return m.text end"
	for _, text := range []string{"return { text = 'one' }", "return { text = 'two' }"} {
		for _, m := range c.all {
			m.write(t, "lib/shared.lua", text)
			m.write(t, "user.lua", user)
		}
		want := strings.Fields(text)[4]
		until(t, "all stations answer "+want, func() bool {
			return !slices.ContainsFunc(c.all, func(m *member) bool {
				return !strings.Contains(want, c.ask(http.MethodGet, m, "/objects/user", "").body)
			})
		})
	}
	c.awaitQuiet(t)
	c.awaitSource(t, "lib_shared", "return { text = 'two' }", 2)
	c.awaitSource(t, "user", user, 2)
}

// awaitQuiet waits until each station has taken in all files that were written before.
func (c *members) awaitQuiet(t *testing.T) {
	t.Helper()
	for _, m := range c.up() {
		text := fmt.Sprintf("function GET() return %d end", time.Now().UnixNano())
		m.write(t, "quiet/"+m.id+".lua", text)
		until(t, "the last file is on all stations", func() bool {
			return !slices.ContainsFunc(c.up(), func(at *member) bool {
				got, _ := c.source(at, "quiet_"+m.id)
				return got != text
			})
		})
	}
}

// startWithOldFiles starts a station with scripts of last month, one of which was deleted since.
func startWithOldFiles(t *testing.T, c *members) {
	old, now := "function GET() return 'old' end", "function GET() return 'now' end"
	for _, object := range []string{"aged", "deleted"} {
		c.save(t, c.all[0], object, old)
		c.awaitSource(t, object, old, 1)
	}
	if err := c.all[2].stop(); err != nil {
		t.Fatal(err)
	}
	c.save(t, c.all[0], "aged", now)
	if a := c.ask(http.MethodDelete, c.all[0], "/objects/deleted?object=true", ""); a.status != http.StatusOK {
		t.Fatalf("a deletion gives %d %s", a.status, a.body)
	}
	for _, name := range []string{"aged.lua", "deleted.lua"} { // as an older image has them
		c.all[2].write(t, name, old)
	}
	c.awaitWhole(t)
	c.awaitQuiet(t)
	c.awaitSource(t, "aged", now, 2)
	c.awaitSource(t, "deleted", "", 0)
	until(t, "the files are up to date", func() bool {
		aged, err := os.ReadFile(filepath.Join(c.all[2].scripts(), "aged.lua"))
		_, gone := os.Stat(filepath.Join(c.all[2].scripts(), "deleted.lua"))
		return err == nil && string(aged) == now && os.IsNotExist(gone)
	})
}

// callAll calls the objects of some stations at each of them, until the function that it gives is
// called.
func (c *members) callAll(t *testing.T, stations []*member, objects map[*member]string) (stop func()) {
	stopped := make(chan struct{})
	var all sync.WaitGroup
	for _, at := range stations {
		for _, home := range stations {
			all.Go(func() {
				for calls := 0; ; calls++ {
					a := c.ask(http.MethodPost, at, "/objects/"+objects[home], "")
					if a.status != http.StatusOK {
						t.Errorf("call %d at %s of an object of %s gives %d %s", calls, at.id, home.id, a.status, a.body)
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
func loseLeader(t *testing.T, c *members) {
	objects := map[*member]string{}
	for _, m := range c.all {
		objects[m] = c.objectAt(t, m, "of"+m.id)
		c.awaitRun(t, m, objects[m])
	}
	leader := c.leader(t)
	others := slices.DeleteFunc(slices.Clone(c.all), func(m *member) bool { return m == leader })
	stop := c.callAll(t, others, objects)
	defer stop()
	leader.kill()
	within(t, "a save works again", c.save(t, others[0], "after", "function GET() end"), 15*time.Second)
	c.awaitSeen(t)
	stop()
	if a := c.ask(http.MethodPost, others[0], "/objects/"+objects[leader], ""); a.status != http.StatusServiceUnavailable || !strings.Contains(a.body, leader.id) {
		t.Errorf("an object of the dead station gives %d %s", a.status, a.body)
	}
}

// loseVotes kills two stations of three. What is changed at the third one is refused, or waits if
// it is a file, and its calls go on.
func loseVotes(t *testing.T, c *members) {
	left := c.all[1]
	object, edited := c.objectAt(t, left, "left"), c.objectAt(t, left, "edited")
	c.awaitRun(t, left, object, edited)
	stop := c.callAll(t, []*member{left}, map[*member]string{left: object})
	defer stop()
	c.all[0].kill()
	c.all[2].kill()
	c.awaitSeen(t)

	edit := "function POST() return 'edited' end"
	left.write(t, edited+".lua", edit)
	var saves sync.WaitGroup
	saves.Go(func() {
		if a := c.put(left, object, edit); a.status != http.StatusServiceUnavailable {
			t.Errorf("without a leader a save gives %d %s", a.status, a.body)
		}
	})
	saves.Go(func() {
		out, err := sh(t, &station{left.running, t}, left.dir, "echo 'function GET() end' | station save refused -")
		if err == nil || !strings.Contains(out, "No station leads the cluster") {
			t.Errorf("without a leader station save says %s %v", out, err)
		}
	})
	saves.Wait()
	if got, version := c.source(left, object); got != counting || version != 1 {
		t.Errorf("a save that was refused has left version %d: %s", version, got)
	}
	until(t, "the file is pending", func() bool {
		return strings.Contains(c.ask(http.MethodGet, left, "/objects/"+edited+"?metadata=true", "").body, `"pending"`)
	})
	if a := c.ask(http.MethodPost, left, "/objects/"+edited, ""); a.count == 0 {
		t.Errorf("beside a file that is pending a call gives %d %s", a.status, a.body)
	}
	c.start(t, c.all[0])
	c.awaitSource(t, edited, edit, 2)
	c.awaitSource(t, "refused", "", 0)
}

// changeAddresses starts all stations at other addresses. The others are told that of the first one.
func changeAddresses(t *testing.T, c *members) {
	objects := map[*member]string{}
	for _, m := range c.all {
		objects[m] = c.objectAt(t, m, "moved"+m.id)
	}
	for _, m := range c.all {
		if err := m.stop(); err != nil {
			t.Fatal(err)
		}
	}
	began := time.Now()
	for i, m := range c.all {
		m.address = freePort(t)
		if m.reached = m.address; i > 0 {
			m.join = c.all[0].reached
		}
		c.start(t, m)
	}
	c.save(t, c.all[2], "moved", "function GET() end")
	c.awaitSource(t, "moved", "function GET() end", 1)
	for i, m := range c.all {
		if a := c.post(i+1, objects[m]); a.status != http.StatusOK {
			t.Errorf("after the move an object of %s gives %d %s", m.id, a.status, a.body)
		}
	}
	within(t, "all works at other addresses", time.Since(began), 15*time.Second)
}
