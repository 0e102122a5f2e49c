package main_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/testenv"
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
func (c *members) ticks(t *testing.T, m *member, object string) (all []tick) {
	t.Helper()
	for cursor := ""; ; {
		var page struct {
			Logs []tick
			Next string `json:"next_cursor"`
		}
		a := c.ask(http.MethodGet, m, "/objects/"+object+"?logs=true&order=asc&limit=1000&cursor="+cursor, "")
		if a.status != http.StatusOK {
			return nil // it is being started
		}
		if err := json.Unmarshal([]byte(a.body), &page); err != nil {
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
	testenv.Long(t)
	t.Parallel()
	c := newCluster(t, 3)
	object := "ticking"
	c.save(t, c.all[0], object, ticking)
	c.awaitSource(t, object, ticking, 1)
	for _, trouble := range []struct {
		name     string
		home     *member
		run, end func(m *member)
	}{
		{"killed", c.all[2], (*member).kill, func(m *member) { c.start(t, m) }},
		{"frozen", c.all[1], func(m *member) { _ = syscall.Kill(-m.cmd.Process.Pid, syscall.SIGSTOP) }, func(m *member) { _ = syscall.Kill(-m.cmd.Process.Pid, syscall.SIGCONT) }},
	} {
		t.Run(trouble.name, func(t *testing.T) {
			c.awaitWhole(t)
			home, other := trouble.home, c.all[0]
			c.move(t, object, home)
			runs := func(at, by *member, more int) func() bool {
				before := len(c.ticks(t, at, object))
				return func() bool {
					all := c.ticks(t, at, object)
					return len(all) >= before+more && (all[len(all)-1].Station == home.id) == (by == home)
				}
			}
			until(t, "its home runs the schedule", runs(other, home, 3))
			last := c.ticks(t, other, object)
			trouble.run(home)
			began := time.Now()
			until(t, "another station runs it", runs(other, other, 1))
			within(t, "the schedule goes on elsewhere", time.Since(began), 15*time.Second)
			trouble.end(home)
			until(t, "it goes on for a while", runs(other, other, 5))
			c.awaitWhole(t)
			c.awaitEqual(t, object)
			all := c.ticks(t, home, object)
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
