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
	"github.com/dbbasic/station/sdk/testenv"
)

// ticking logs each run of its schedule.
const ticking = `object = { schedules = { { every = 1, run = "tick" } } }
function tick(_, call) log.info("tick", { key = call.job.key, station = call.station }) end`

// tick is the log entry for one scheduled run.
type tick struct {
	Message, Key, Station string
	At                    time.Time `json:"timestamp"`
}

// ticks returns the runs in a station's log, oldest first.
func ticks(c *stationtest.Cluster, t *testing.T, m *stationtest.Member, object string) (all []tick) {
	t.Helper()
	for cursor := ""; ; {
		var page struct {
			Logs []tick
			Next string `json:"next_cursor"`
		}
		a := c.Request(http.MethodGet, m, "/api/objects/"+object+"/logs?order=asc&limit=1000&cursor="+cursor, "")
		if a.Status != http.StatusOK {
			return nil // the station is still starting
		}
		if err := json.Unmarshal([]byte(a.Body), &page); err != nil {
			t.Fatal(err)
		}
		for _, e := range page.Logs {
			if e.Message == "tick" {
				all = append(all, e)
			}
		}
		cursor = page.Next
		if cursor == "" {
			return all
		}
	}
}

// TestScheduleSurvivesTakeover checks that a schedule continues when the object's home is killed, or is frozen until another
// station has taken over. Only the last run on the old home may be repeated, and the repeated run must have the same job key.
func TestScheduleSurvivesTakeover(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 3)
	object := "ticking"
	c.SaveSource(t, c.Members[0], object, ticking)
	c.AwaitSource(t, object, ticking, 1)
	signal := func(sig syscall.Signal) func(*stationtest.Member) {
		return func(m *stationtest.Member) { _ = syscall.Kill(-m.Cmd.Process.Pid, sig) }
	}
	for _, fault := range []struct {
		name     string
		home     *stationtest.Member
		run, end func(m *stationtest.Member)
	}{
		{"killed", c.Members[2], (*stationtest.Member).Kill, func(m *stationtest.Member) { c.Start(t, m) }},
		{"frozen", c.Members[1], signal(syscall.SIGSTOP), signal(syscall.SIGCONT)},
	} {
		t.Run(fault.name, func(t *testing.T) {
			c.AwaitAllVoting(t)
			home, other := fault.home, c.Members[0]
			c.Move(t, object, home)
			runs := func(at, by *stationtest.Member, more int) func() bool {
				before := len(ticks(c, t, at, object))
				return func() bool {
					all := ticks(c, t, at, object)
					return len(all) >= before+more && (all[len(all)-1].Station == home.ID) == (by == home)
				}
			}
			testenv.Until(t, "its home runs the schedule", runs(other, home, 3))
			last := ticks(c, t, other, object)
			fault.run(home)
			began := time.Now()
			testenv.Until(t, "another station runs it", runs(other, other, 1))
			stationtest.Within(t, "resuming the schedule on another station", time.Since(began), 15*time.Second)
			fault.end(home)
			testenv.Until(t, "the schedule runs five more times", runs(other, other, 5))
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
				twice++
				if len(runs) > 2 || runs[0].At.Before(last[len(last)-1].At) {
					t.Errorf("%s ran %d times: %+v", key, len(runs), runs)
				}
			}
			t.Logf("%d of %d jobs ran twice", twice, len(ran))
			if twice > 1 {
				t.Errorf("%d jobs ran twice, want at most 1: %s", twice, fmt.Sprint(ran))
			}
		})
	}
}
