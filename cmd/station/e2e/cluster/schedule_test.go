//go:build slow || soak

package cluster_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// ticking writes into its log when it acts.
const ticking = `object = { schedules = { { every = 1, run = "tick" } } }
function tick(_, call) log.info("tick", { key = call.job.key, station = call.station }) end`

// tick is a run of ticking.
type tick struct {
	Message, Key, Station string
	At                    time.Time `json:"timestamp"`
}

// ticks gives the runs that a station knows of, in their order.
func ticks(c *stationtest.Cluster, t *testing.T, m *stationtest.Member, object string) (all []tick) {
	t.Helper()
	for cursor := ""; ; {
		var page struct {
			Logs []tick
			Next string `json:"next_cursor"`
		}
		a := c.Request(http.MethodGet, m, "/api/objects/"+object+"/logs?order=asc&limit=1000&cursor="+cursor, "")
		if a.Status != http.StatusOK {
			return nil // it is being started
		}
		if err := json.Unmarshal([]byte(a.Body), &page); err != nil {
			t.Fatal(err)
		}
		for _, e := range page.Logs {
			if e.Message == "tick" {
				all = append(all, e)
			}
		}
		if cursor = page.Next; cursor == "" {
			return all
		}
	}
}

// TestScheduleGoesOn kills the home of an object that acts each second, and freezes the next one until others have taken over
// and it wakes up. Only what ran last there may run again, under the same key.
func TestScheduleGoesOn(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 3)
	object := "ticking"
	c.SaveSource(t, c.Members[0], object, ticking)
	c.AwaitSource(t, object, ticking, 1)
	for _, trouble := range []struct {
		name     string
		home     *stationtest.Member
		run, end func(m *stationtest.Member)
	}{
		{"killed", c.Members[2], (*stationtest.Member).Kill, func(m *stationtest.Member) { c.Start(t, m) }},
		{"frozen", c.Members[1], func(m *stationtest.Member) { _ = syscall.Kill(-m.Cmd.Process.Pid, syscall.SIGSTOP) }, func(m *stationtest.Member) { _ = syscall.Kill(-m.Cmd.Process.Pid, syscall.SIGCONT) }},
	} {
		t.Run(trouble.name, func(t *testing.T) {
			c.AwaitAllVoting(t)
			home, other := trouble.home, c.Members[0]
			c.Move(t, object, home)
			runs := func(at, by *stationtest.Member, more int) func() bool {
				before := len(ticks(c, t, at, object))
				return func() bool {
					all := ticks(c, t, at, object)
					return len(all) >= before+more && (all[len(all)-1].Station == home.ID) == (by == home)
				}
			}
			stationtest.Until(t, "its home runs the schedule", runs(other, home, 3))
			last := ticks(c, t, other, object)
			trouble.run(home)
			began := time.Now()
			stationtest.Until(t, "another station runs it", runs(other, other, 1))
			stationtest.Within(t, "the schedule goes on elsewhere", time.Since(began), 15*time.Second)
			trouble.end(home)
			stationtest.Until(t, "it goes on for a while", runs(other, other, 5))
			c.AwaitAllVoting(t)
			c.AwaitEqual(t, object)
			all := ticks(c, t, home, object)
			ran := map[string][]tick{}
			for _, r := range all {
				ran[r.Key] = append(ran[r.Key], r)
			}
			twice := 0
			for key, runs := range ran {
				if len(runs) == 1 {
					continue
				}
				if twice++; len(runs) > 2 || runs[0].At.Before(last[len(last)-1].At) {
					t.Errorf("%s ran %d times: %+v", key, len(runs), runs)
				}
			}
			t.Logf("of %d times %d ran twice", len(ran), twice)
			if twice > 1 {
				t.Errorf("%d ran twice: %s", twice, fmt.Sprint(ran))
			}
		})
	}
}
