//go:build slow || soak

package cluster_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestClusterLogLimit checks that replicas trim their logs, and that a replica catches up even after the home has trimmed entries
// that the replica never received.
func TestClusterLogLimit(t *testing.T) {
	t.Parallel()
	const source = `function POST()
		for _ = 1, 10 do log.info(("x"):rep(1000), { call = tostring(state.incr("entries")) }) end
	end`
	c := stationtest.NewCluster(t, 3, "STATION_MAX_LOG_SIZE=65536")
	home, replica := c.Members[0], c.Members[2]
	c.SaveSource(t, home, "noisy", source)
	c.AwaitSource(t, "noisy", source, 1)
	c.Move(t, "noisy", home)

	entries := 0
	flood := func() {
		for range 20 {
			a := post(c, 0, "noisy")
			if a.Status != http.StatusNoContent {
				t.Fatalf("POST: %d %s", a.Status, a.Body)
			}
			entries += 10
		}
	}
	awaitTrimmed := func() {
		for _, m := range c.Running() {
			testenv.Until(t, m.ID+" has only the newest entries", func() bool {
				replica, err := readContents(c, m, "noisy") // fails if an entry occurs twice
				if err != nil || len(replica.calls) > 65 {
					return false
				}
				for n := entries - 40; n <= entries; n++ {
					if !replica.calls[fmt.Sprint(n)] {
						return false
					}
				}
				return true
			})
		}
	}
	flood()
	awaitTrimmed()
	replica.Kill()
	flood()
	awaitTrimmed()
	home.Kill() // drops the queued commits, so that the replica has to catch up from the log
	c.AwaitAllVoting(t)
	awaitTrimmed()
}
