package main_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestClusterLogLimit checks that replicas trim their logs, and that one catches up after the home has trimmed past its position.
func TestClusterLogLimit(t *testing.T) {
	testenv.Long(t)
	t.Setenv("STATION_MAX_LOG_SIZE", "65536")
	const source = `function POST()
		for _ = 1, 10 do log.info(("x"):rep(1000), { call = tostring(state.incr("entries")) }) end
	end`
	c := newCluster(t, 3)
	home, replica := c.all[0], c.all[2]
	c.save(t, home, "noisy", source)
	c.awaitSource(t, "noisy", source, 1)
	c.move(t, "noisy", home)

	entries := 0
	flood := func() {
		for range 20 {
			a := c.post(0, "noisy")
			if a.status != http.StatusNoContent {
				t.Fatalf("POST: %d %s", a.status, a.body)
			}
			entries += 10
		}
	}
	awaitTrimmed := func() {
		for _, m := range c.up() {
			until(t, m.id+" has only the newest entries", func() bool {
				export, err := c.read(m, "noisy") // fails if an entry occurs twice
				if err != nil || len(export.calls) > 65 {
					return false
				}
				for n := entries - 40; n <= entries; n++ {
					if !export.calls[fmt.Sprint(n)] {
						return false
					}
				}
				return true
			})
		}
	}
	flood()
	awaitTrimmed()
	replica.kill()
	flood()
	awaitTrimmed()
	home.kill() // drops the queued commits, so that the replica has to catch up from the log
	c.awaitWhole(t)
	awaitTrimmed()
}
