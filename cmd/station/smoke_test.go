package main_test

// These short tests prove the main promises with real processes. The packages in e2e have the thorough ones.

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestKernelKilled kills the kernel under load. Every acknowledged increment must be in the state and the log afterward, and no plugin may
// outlive the kernel.
func TestKernelKilled(t *testing.T) {
	t.Parallel()
	killKernel(t, nil)
}

func killKernel(t *testing.T, flags []string) {
	data := t.TempDir()
	acknowledged := map[int]bool{}
	for kill := 1; kill <= testenv.Size(1, 10); kill++ {
		s := stationtest.Start(t, data, flags...)
		plugins := s.Plugins()
		if len(plugins) != 2 {
			t.Fatalf("got plugins %v, want 2", plugins)
		}
		var sent atomic.Int64
		killMidway := func() bool {
			if sent.Add(1) == int64(stationtest.Connections+200*kill) { // each connection has one request in flight
				s.Kill()
			}
			return true
		}
		for _, a := range s.LoadCounter(killMidway) {
			switch {
			case a.Status == 0:
			case strings.Contains(a.Body, `"code":"outcome_unknown"`): // from a transport that briefly outlived the kernel
			case a.Status != http.StatusOK || acknowledged[a.Count]:
				t.Fatalf("kill %d: got %d %s, want a 200 with a unique count", kill, a.Status, a.Body)
			default:
				acknowledged[a.Count] = true
			}
		}
		if len(acknowledged) == 0 {
			t.Fatal("no increment was acknowledged")
		}
		for name, pid := range plugins {
			took := testenv.Until(t, name+" exits", func() bool { return stationtest.Exited(pid) })
			stationtest.Within(t, name+" exiting after the kernel", took, time.Second)
		}
		began := time.Now()
		s = stationtest.Start(t, data, flags...)
		stationtest.Within(t, "the next start", time.Since(began), 2*time.Second)
		s.CheckCounterAt(stationtest.CounterPath, acknowledged, len(acknowledged), -1)
		s.Shutdown()
	}
}

// TestThreeStations checks that a Raft cluster replicates an object's state and log, moves it, and fails over.
func TestThreeStations(t *testing.T) {
	t.Parallel()
	const script = `function POST(_, call)
		local count = state.incr("count")
		log.info("call " .. count)
		return { count = count, station = call.station }
	end`
	c := stationtest.NewCluster(t, 3, "STATION_TAKEOVER_SECONDS=5")
	first, second := c.Members[0], c.Members[1]
	c.SaveSource(t, first, "counter", script)
	c.AwaitSource(t, "counter", script, 1)

	// increment calls the counter, and waits until every running station has the new count and its log entry.
	increment := func(want int) (body string) {
		t.Helper()
		r := c.Retry(t, http.MethodPost, first, "/objects/counter", "")
		if r.Count != want {
			t.Fatalf("got %d %s, want the count %d", r.Status, r.Body, want)
		}
		for _, m := range c.Running() {
			testenv.Until(t, fmt.Sprintf("%s has replicated call %d", m.ID, want), func() bool {
				replica := "/api/objects/counter@" + m.ID
				state := c.Request(http.MethodGet, m, replica+"/state", "").Body
				logs := c.Request(http.MethodGet, m, replica+"/logs", "").Body
				hasState := strings.Contains(state, fmt.Sprintf(`{"count":%d}`, want))
				return hasState && strings.Contains(logs, fmt.Sprintf(`"call %d"`, want))
			})
		}
		return r.Body
	}
	for i, home := range []*stationtest.Member{first, second} {
		c.Move(t, "counter", home)
		if body := increment(i + 1); !strings.Contains(body, home.ID) {
			t.Fatalf("got %s, want a response from %s", body, home.ID)
		}
	}

	second.Kill()
	c.AwaitSeen(t) // until then, the outcome of a forwarded call may be unknown
	increment(3)
	c.Start(t, second)
	c.AwaitEqual(t, "counter")
}

// TestExamplePlugins runs a station on a storage plugin and a transport plugin that are not part of its binary.
func TestExamplePlugins(t *testing.T) {
	t.Parallel()
	transport, err := stationtest.Build("./sdk/examples/transport-https")
	if err != nil {
		t.Fatal(err)
	}
	work := stationtest.WorkDirWith(t)
	address := stationtest.FreeAddress(t)
	roots := testenv.WriteCertificate(t, filepath.Join(work, "cert.pem"), filepath.Join(work, "key.pem"), "localhost")
	settings := stationtest.BoltConfig(t) + fmt.Sprintf(`
		transport "http" {}
		transport "https" {
			program = %q
			listen  = %q
		}`, transport, address)
	if err := stationtest.WriteNew(filepath.Join(work, "station.hcl"), settings); err != nil {
		t.Fatal(err)
	}

	for want := 1; want <= 2; want++ { // the count survives a restart
		s := stationtest.LaunchIn(t, work)
		if plugins := s.Plugins(); plugins["storage-bolt"] == 0 {
			t.Errorf("got the plugins %v, want storage-bolt", plugins)
		}
		client := stationtest.TLSClient(t, address, roots)
		if r := stationtest.Get(t.Context(), client, "https://localhost"+stationtest.CounterPath); r.Count != want {
			t.Errorf("got %d %s, want the count %d", r.Status, r.Body, want)
		}
		s.Shutdown()
	}
}
