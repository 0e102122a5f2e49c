//go:build slow || soak

package bench_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/testenv"
)

const cartScript = `object.instances = { max = 1000000 } function POST() return state.incr('n') end`

// carts is a station with instances of cartScript, named by their numbers.
type carts struct {
	*stationtest.Station
	scripts, data string
	flags         []string
	client        *http.Client
}

func launchCarts(t *testing.T, n int, flags ...string) *carts {
	s := &carts{scripts: t.TempDir(), data: t.TempDir(), flags: flags, client: stationtest.NewClient(t)}
	if err := stationtest.WriteNew(filepath.Join(s.scripts, "cart.lua"), cartScript); err != nil {
		t.Fatal(err)
	}
	s.launch(t)
	began := time.Now()
	s.writeAll(n)
	created := time.Now()
	s.Shutdown()
	stopped := time.Now()
	s.launch(t)
	t.Logf("%d instances: creation %v, shutdown %v, startup %v", n, created.Sub(began), stopped.Sub(created), time.Since(stopped))
	return s
}

// writeAll writes to the first n instances.
func (s *carts) writeAll(n int) {
	var clients sync.WaitGroup
	for c := range stationtest.Connections {
		clients.Go(func() {
			for i := c; i < n; i += stationtest.Connections {
				s.write(i)
			}
		})
	}
	clients.Wait()
}

func (s *carts) launch(t *testing.T, flags ...string) {
	cmd := stationtest.ServeCommand(t, s.scripts, s.data)
	cmd.Args = slices.Concat(cmd.Args, s.flags, flags)
	s.Station = stationtest.Launch(t, cmd)
}

func (s *carts) save(script string) {
	s.Fetch("PUT", "/api/objects/cart/source", strings.NewReader(fmt.Sprintf(`{"code": %q, "force": true}`, script)), http.StatusOK)
}

func (s *carts) status() *apitypes.InstancesStatus {
	var status apitypes.ObjectStatus
	s.GetJSON("/api/objects/cart/status", &status)
	return status.Instances
}

// restart leaves the station with no loaded instances and no unfinished writes.
func (s *carts) restart() {
	s.Shutdown()
	s.launch(s.T)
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

// TestSaveWithManyInstances checks that the time until a new version is live does not depend on the number of instances. It then lets all
// instances expire at once.
func TestSaveWithManyInstances(t *testing.T) {
	few, many := launchCarts(t, testenv.Size(10, 1000)), launchCarts(t, testenv.Size(500, 100_000))
	compareSaves(t, few, many, cartScript)
	for _, s := range []*carts{few, many} {
		began, n := time.Now(), s.status().Count
		s.save(cartScript + " object.instances.expire = 1")
		for left := n; left > 0; left -= n / 10 {
			testenv.Until(t, "another tenth has expired", func() bool { return s.status().Count <= left-n/10 })
		}
		t.Logf("%d instances: expiration %v", n, time.Since(began))
		s.Shutdown()
	}
}

// compareSaves compares the time from saving a script to the first response of the new version.
func compareSaves(t *testing.T, few, many *carts, script string) {
	compareCarts(t, "a save (ms)", few, many, testenv.Size(3, 21), func(s *carts, turn int) float64 {
		start := time.Now()
		s.save(fmt.Sprint(script, " -- ", turn))
		s.write(turn)
		return time.Since(start).Seconds() * 1000
	})
}

// compareCarts measures both stations in turns. The median with many instances must be at most twice that with few.
func compareCarts(t *testing.T, what string, few, many *carts, turns int, measure func(s *carts, turn int) float64) {
	var small, large []float64
	for turn := range turns {
		small = append(small, measure(few, turn))
		large = append(large, measure(many, turn))
	}
	base, got := stationtest.Median(small), stationtest.Median(large)
	t.Logf("%s: %.1f with few instances, %.1f with many (%.2f times)", what, base, got, got/base)
	if stationtest.Strict && got > 2*base {
		t.Errorf("%s: the limit is 2 times", what)
	}
}
