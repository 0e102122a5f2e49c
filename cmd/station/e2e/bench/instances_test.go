//go:build slow || soak

package bench_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const cartScript = `object.instances = { max = 1000000 } function POST() return state.incr('n') end`

// carts is a station with instances of cartScript, named by their numbers.
type carts struct {
	*stationtest.Station
	scripts, data string
	client        *http.Client
}

func launchCarts(t *testing.T, n int) *carts {
	s := &carts{scripts: t.TempDir(), data: t.TempDir(), client: stationtest.NewClient(t)}
	if err := stationtest.WriteNew(filepath.Join(s.scripts, "cart.lua"), cartScript); err != nil {
		t.Fatal(err)
	}
	s.Station = stationtest.Launch(t, stationtest.ServeCommand(t, s.scripts, s.data))
	var clients sync.WaitGroup
	for c := range stationtest.Connections {
		clients.Go(func() {
			for i := c; i < n; i += stationtest.Connections {
				s.write(i)
			}
		})
	}
	clients.Wait()
	s.restart()
	return s
}

// restart leaves the station with no loaded instances and no unfinished writes.
func (s *carts) restart() {
	s.Shutdown()
	s.Station = stationtest.Launch(s.T, stationtest.ServeCommand(s.T, s.scripts, s.data))
}

func (s *carts) write(i int) {
	if r := stationtest.Send(s.T, s.client, "POST", fmt.Sprint(s.URL, "/objects/cart:", i), "", nil); r.Status != http.StatusOK {
		s.T.Errorf("cart %d: %s", i, r)
	}
}

// cpuPerWrite writes to n instances with one client. It includes the work that storage does shortly afterward.
func (s *carts) cpuPerWrite(n int, instance func(i int) int) float64 {
	before := stationtest.CPUTime(s.PIDs())
	for i := range n {
		s.write(instance(i))
	}
	time.Sleep(testenv.Size(0, 3*time.Second))
	return float64((stationtest.CPUTime(s.PIDs()) - before).Microseconds()) / float64(n)
}

// TestInstanceCosts compares the CPU time for creating and waking an instance with that of a durable write.
func TestInstanceCosts(t *testing.T) {
	n := testenv.Size(100, 3000)
	s := launchCarts(t, 1)
	var creating, waking []float64
	for turn := range testenv.Size(1, 5) {
		own := func(i int) int { return 1 + turn*n + i }
		write := s.cpuPerWrite(n, func(int) int { return 0 })
		creating = append(creating, s.cpuPerWrite(n, own)/write)
		s.restart()
		waking = append(waking, s.cpuPerWrite(n, own)/write)
		s.restart()
		t.Logf("a write takes %.0f µs of CPU time", write)
	}
	create, wake := stationtest.Median(creating), stationtest.Median(waking)
	t.Logf("creating an instance costs %.2f writes, and waking one %.2f", create, wake)
	if stationtest.Strict && max(create, wake) > 4 {
		t.Error("the limit is 4 writes")
	}
	s.Shutdown()
}

// TestSaveWithManyInstances checks that the time until a new version is live does not depend on the number of instances.
func TestSaveWithManyInstances(t *testing.T) {
	size := testenv.Size(500, 100_000)
	few, many := launchCarts(t, testenv.Size(10, 1000)), launchCarts(t, size)
	save := func(s *carts, version int) float64 {
		start := time.Now()
		body := fmt.Sprintf(`{"code": "%s -- %d"}`, cartScript, version)
		s.Fetch("PUT", "/api/objects/cart/source", strings.NewReader(body), http.StatusOK)
		s.write(version)
		return time.Since(start).Seconds()
	}
	var ratios []float64
	for version := range 9 {
		ratios = append(ratios, save(many, version)/save(few, version))
	}
	ratio := stationtest.Median(ratios)
	t.Logf("a save takes %.2f times as long with %d instances", ratio, size)
	if stationtest.Strict && ratio > 2 {
		t.Error("the limit is 2")
	}
	few.Shutdown()
	many.Shutdown()
}
