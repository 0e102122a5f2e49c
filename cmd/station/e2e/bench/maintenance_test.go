//go:build soak

package bench_test

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const (
	maintainedInstances = 10_000
	maintenanceWriters  = 10
	maintenanceRate     = 50               // writes per second, in total
	maxMaintenanceGap   = 12 * time.Second // between two successful writes of one writer
)

// TestMaintenanceGap grows a cluster from one station to three and then replaces the home, under constant writes. Each
// writer is also a probe: it retries a tenant until that responds, and records the time since its last success.
func TestMaintenanceGap(t *testing.T) {
	c := stationtest.NewCluster(t, 1)
	first := c.Members[0]
	c.SaveSource(t, first, "cart", cartScript+` function GET() return state.get('n') end`)
	s := &carts{Station: &stationtest.Station{Process: first.Process, T: t}, client: stationtest.NewClient(t)}
	s.writeAll(maintainedInstances)

	var via atomic.Pointer[stationtest.Member]
	via.Store(first)
	var done atomic.Bool
	var mu sync.Mutex
	var longest time.Duration
	acknowledged := map[int]int{} // the last count that each instance has returned
	var writers sync.WaitGroup
	defer writers.Wait()
	defer done.Store(true)
	for writer := range maintenanceWriters {
		writers.Go(func() {
			ticks := time.NewTicker(time.Second * maintenanceWriters / maintenanceRate)
			defer ticks.Stop()
			for cart, last := writer, time.Now(); !done.Load(); <-ticks.C {
				r := c.Request("POST", via.Load(), fmt.Sprint("/objects/cart:", cart), "")
				count, _ := strconv.Atoi(strings.TrimSpace(r.Body))
				mu.Lock()
				longest = max(longest, time.Since(last))
				if r.Status == http.StatusOK {
					acknowledged[cart] = count
					cart = (cart + maintenanceWriters) % maintainedInstances
					last = time.Now()
				}
				mu.Unlock()
			}
		})
	}
	phase := func(name string, do func()) {
		began := time.Now()
		do()
		mu.Lock()
		defer mu.Unlock()
		t.Logf("%s: %.0f s, longest gap %.1f s", name, time.Since(began).Seconds(), longest.Seconds())
		if longest > maxMaintenanceGap {
			t.Errorf("%s: a tenant was unavailable for %v, want at most %v", name, longest, maxMaintenanceGap)
		}
		longest = 0
	}
	phase("growing to three stations", func() {
		for _, m := range []*stationtest.Member{c.Add(t), c.Add(t)} {
			testenv.Until(t, m.ID+" is ready", func() bool { return c.Request("GET", m, "/health/ready", "").Status == http.StatusOK })
		}
	})
	via.Store(c.Members[1])
	phase("replacing the home", func() {
		fresh := c.Add(t)
		on := &stationtest.Station{Process: fresh.Process, T: t}
		if out, err := stationtest.RunCommands(t, on, t.TempDir(), "station cluster remove "+first.ID); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		first.Kill()
		time.Sleep(5 * time.Second) // the probes must also see a gap that begins with the kill
	})
	done.Store(true)
	writers.Wait()

	for cart := range maintainedInstances {
		r := c.Request("GET", via.Load(), fmt.Sprint("/objects/cart:", cart), "")
		if count, _ := strconv.Atoi(strings.TrimSpace(r.Body)); r.Status != http.StatusOK || count < max(acknowledged[cart], 1) {
			t.Fatalf("cart:%d: got %d %s, want at least %d", cart, r.Status, r.Body, max(acknowledged[cart], 1))
		}
	}
	t.Logf("all writes are present; %d instances were written meanwhile", len(acknowledged))
}
