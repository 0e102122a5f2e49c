//go:build slow || external || browser || soak

package limits_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const liveScript = `object.access = "public"
function GET() return events.subscribe("count", state.get("count", 0)) end
function POST() events.publish("count", state.incr("count")) end
function PATCH() schedule.after(0, "tick") end
function tick() events.publish("count", state.incr("count")) end
function PUT() return { count = state.get("count", 0) } end`

// startLive starts a station that serves liveScript. It accepts the given number of event listeners, but only 16 other connections.
func startLive(t *testing.T, listeners int) *stationtest.Station {
	t.Helper()
	work := stationtest.WorkDirWith(t, "live", liveScript)
	settings := fmt.Sprintf(`limits { listeners = %d }
transport "http" {
  listen          = "127.0.0.1:0"
  max_connections = 16
}`, listeners)
	if err := stationtest.WriteNew(filepath.Join(work, "station.hcl"), settings); err != nil {
		t.Fatal(err)
	}
	return stationtest.LaunchIn(t, work)
}

// listen opens n streams and returns them once each has received its start event.
func listen(t *testing.T, s *stationtest.Station, n int) (streams []*bufio.Reader) {
	t.Helper()
	for range n {
		conn, err := net.Dial("tcp", strings.TrimPrefix(s.URL, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })                     // the station may have closed it
		_ = conn.SetDeadline(time.Now().Add(stationtest.Patience)) // if this fails, so does the write
		if _, err := io.WriteString(conn, "GET /objects/live HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		response, err := http.ReadResponse(bufio.NewReaderSize(conn, 512), nil) //nolint:bodyclose // the connection is closed instead
		if err != nil {
			t.Fatal(err)
		}
		stream := bufio.NewReaderSize(response.Body, 512)
		awaitLine(t, stream, "data: 0\n")
		streams = append(streams, stream)
	}
	return streams
}

func awaitLine(t *testing.T, stream *bufio.Reader, want string) {
	t.Helper()
	for {
		line, err := stream.ReadString('\n')
		if err != nil {
			t.Fatalf("the stream ended with %q before the line %q: %v", line, want, err)
		}
		if line == want {
			return
		}
	}
}

// TestListenersDoNotLockOutOthers opens more listeners than max_connections allows and checks that other requests are still served. A soak
// run also compares the latency of those requests with the latency on a station without listeners.
func TestListenersDoNotLockOutOthers(t *testing.T) {
	t.Parallel()
	n := testenv.Size(50, 5000)
	s := startLive(t, n)
	s.Fetch("PUT", "/objects/live", nil, http.StatusOK)
	before := residentBytes(s)
	streams := listen(t, s, n)
	t.Logf("memory per listener: %d KiB", (residentBytes(s)-before)/int64(n)>>10)
	if body := s.Fetch("GET", "/objects/live", nil, http.StatusTooManyRequests); !strings.Contains(string(body), "limits.listeners") {
		t.Errorf("one listener too many: got %s", body)
	}
	if stationtest.Strict {
		compareLatency(t, s, startLive(t, n))
	}
	began := time.Now()
	s.Fetch("POST", "/objects/live", nil, http.StatusNoContent)
	for _, stream := range streams {
		awaitLine(t, stream, "data: 1\n")
	}
	t.Logf("one event reached %d listeners in %v", n, time.Since(began))
	s.Shutdown()
	if strings.Contains(s.Logs.String(), "shutdown timed out") {
		t.Error("the open streams delayed the shutdown")
	}
}

// TestJobPublishes checks that jobs can publish events and that the scheduler's own commits do not close an event stream.
func TestJobPublishes(t *testing.T) {
	t.Parallel()
	s := startLive(t, 1)
	stream := listen(t, s, 1)[0]
	for _, want := range []string{"data: 1\n", "data: 2\n"} {
		s.Fetch("PATCH", "/objects/live", nil, http.StatusNoContent)
		awaitLine(t, stream, want)
	}
	s.Shutdown()
}

func residentBytes(s *stationtest.Station) (sum int64) {
	for _, pid := range s.PIDs() {
		sum += stationtest.ResidentBytes(pid)
	}
	return sum
}

// compareLatency times rounds of requests, alternating between the two stations so that other load on the machine affects both equally. The
// rounds last longer than the ping interval.
func compareLatency(t *testing.T, loaded, idle *stationtest.Station) {
	t.Helper()
	client := stationtest.NewClient(t)
	round := func(s *stationtest.Station) float64 {
		began := time.Now()
		for range 500 {
			if r := stationtest.Send(t, client, "PUT", s.URL+"/objects/live", "", nil); r.Status != http.StatusOK {
				t.Fatalf("got %s, want 200", r)
			}
		}
		return time.Since(began).Seconds()
	}
	var ratios []float64
	for began := time.Now(); time.Since(began) < 30*time.Second; {
		ratios = append(ratios, round(loaded)/round(idle))
	}
	ratio := stationtest.Median(ratios)
	t.Logf("with listeners, requests take %.2f times as long (median of %d pairs)", ratio, len(ratios))
	if ratio > 1.2 {
		t.Errorf("with listeners, requests take %.2f times as long, want at most 1.2", ratio)
	}
}
