//go:build slow || soak

package bench_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// onStationAndWorkerd runs a case on the station, and on workerd if the flag names it. Every call to start uses the same data folder.
func onStationAndWorkerd(t *testing.T, run func(t *testing.T, start func() siteServer)) {
	t.Run("station", func(t *testing.T) {
		work := t.TempDir()
		copySite(t, "station", filepath.Join(work, "scripts"), nil)
		run(t, func() siteServer {
			s := stationtest.LaunchIn(t, work)
			return siteServer{name: "the station", on: subjectOf(s), stop: func() { s.Shutdown() }}
		})
	})
	if *workerdPath == "" {
		return
	}
	t.Run("workerd", func(t *testing.T) {
		work := t.TempDir()
		copySite(t, "workerd", work, peerFiles(t, newSiteData(t), "export { report };"))
		run(t, func() siteServer { return startWorkerd(t, work) })
	})
}

// measureSteps measures n steps, which it spreads over the connections.
func measureSteps(t *testing.T, on *subject, n, connections int, step func(c *caller, i int) error) measured {
	t.Helper()
	took := make([]time.Duration, n)
	before, began := stationtest.CPUTime(on.pids), time.Now()
	var clients errgroup.Group
	for first := range connections {
		clients.Go(func() error {
			c := &caller{addr: strings.TrimPrefix(on.url, "http://")}
			defer c.close()
			for i := first; i < n; i += connections {
				sent := time.Now()
				if err := step(c, i); err != nil {
					return err
				}
				took[i] = time.Since(sent)
			}
			return nil
		})
	}
	if err := clients.Wait(); err != nil {
		t.Fatalf("invalid run: %v", err)
	}
	o := outcome{completed: n, took: time.Since(began)}
	o.p50, o.p99 = percentiles(took)
	return measured{outcome: o, cpu: (stationtest.CPUTime(on.pids) - before) / time.Duration(n)}
}

// many creates many instances, sends them reads and writes, and wakes each of them after a restart.
func (r *report) many(t *testing.T) {
	n := testenv.Size(50, 5000) // workerd runs out of file descriptors with 10,000 instances and a limit of 20,000
	cart := func(method string, i int) request { return request{method, fmt.Sprint("/objects/cart:", i), ""} }
	mixed := traffic{connections: 64, order: mixedOrder(n), unique: true}
	for i := range n {
		mixed.requests = append(mixed.requests, cart(http.MethodPost, i), cart(http.MethodGet, i))
	}
	onStationAndWorkerd(t, func(t *testing.T, start func() siteServer) {
		s := start()
		instances := stationtest.FormatCount(n) + " instances on " + s.name
		callEach := func(method string) []measured {
			return []measured{measureSteps(t, s.on, n, 16, func(c *caller, i int) error {
				body, err := c.fetch(cart(method, i))
				if string(body) == `{"count":0}` {
					return fmt.Errorf("cart %d has lost its count", i)
				}
				return err
			})}
		}
		r.rate(t, "Create "+instances, callEach(http.MethodPost))
		var runs []measured
		for run := range *speedRuns { // counts requests, because workerd can stall for longer than a timed run
			runs = append(runs, measureSteps(t, s.on, n, mixed.connections, func(c *caller, i int) error {
				_, err := c.fetch(mixed.at(run*n + i))
				return err
			}))
		}
		r.rate(t, "80% reads, 20% increments of "+instances+" (Zipf distribution)", runs)
		r.addValue(t, "Memory after those calls", mebibytes(totalPSS(s.on.pids)))
		s.stop()
		s = start()
		r.rate(t, "Wake "+instances+" after a restart", callEach(http.MethodGet))
		s.stop()
	})
}

// fanout measures the time from a request until all WebSockets of a room have received its message.
func (r *report) fanout(t *testing.T) {
	onStationAndWorkerd(t, func(t *testing.T, start func() siteServer) {
		s := start()
		sockets := make([]echoClient, testenv.Size(20, 1000))
		for i := range sockets {
			sockets[i] = connectEcho(t, s.on.url+"/objects/room")
		}
		broadcast := func(c *caller, _ int) error {
			if _, err := c.fetch(request{http.MethodPost, "/objects/room", ""}); err != nil {
				return err
			}
			timeout := time.After(stationtest.Patience)
			for i, socket := range sockets {
				select {
				case message := <-socket.replies:
					if !strings.Contains(message, "said") {
						return fmt.Errorf("socket %d received %q", i, message)
					}
				case <-timeout:
					return fmt.Errorf("socket %d received no message", i)
				}
			}
			return nil
		}
		var runs []measured
		for range *speedRuns {
			runs = append(runs, measureSteps(t, s.on, testenv.Size(3, 100), 1, broadcast))
		}
		r.rate(t, "Broadcast to "+stationtest.FormatCount(len(sockets))+" WebSockets on "+s.name, runs)
		s.stop()
	})
}
