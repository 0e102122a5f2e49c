//go:build slow || soak

package limits_test

import (
	"bufio"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

var slowConnections = testenv.Size(40, 500) // connections of each kind

// Limits that a station must meet while slow clients are connected.
const (
	slowTimes  = 2                      // factor by which other callers' p99 latency may grow
	slowWorst  = 100 * time.Millisecond // p99 latency in any round, even while responses to slow clients are being sent
	slowMemory = 64 << 20               // allowed memory growth per process, in bytes, with 40 connections of each kind
	slowMore   = 256 << 10              // additional bytes for each further connection
)

// slowest is how long a connection may stay open. If a response fits in the OS buffers, the transport considers the
// connection idle.
const slowest = 2 * time.Minute

// slowKinds lists the ways in which a client can be slow. Each kind of client transfers one byte per second.
var slowKinds = []struct {
	begin string // sent immediately
	read  bool   // the client reads slowly instead of sending slowly
}{ // the second kind also sends halfBody immediately
	{"GET /objects/tutorial_01_hello HTTP/1.1\r\nHost: localhost\r\nX: ", false},
	{"POST /objects/tutorial_03_counter HTTP/1.1\r\nHost: localhost\r\nContent-Type: text/plain\r\nContent-Length: 8000000\r\n\r\n", false},
	{"GET /objects/long HTTP/1.1\r\nHost: localhost\r\n\r\n", true},
}

// halfBody returns the part of the body that a client of the second kind sends immediately. The total over all clients stays within the
// station's capacity.
func halfBody() string { return strings.Repeat("x", min(4_000_000, 800_000_000/slowConnections)) }

// TestSlowConnections checks that slow clients do not delay other clients, and that the station frees their resources afterward. With the
// soak tag, the test waits for the station to close the slow connections. Otherwise, the clients disconnect.
func TestSlowConnections(t *testing.T) {
	t.Parallel()
	work, scripts := stationtest.WorkDir(t)
	const source = `local long = string.rep("x", 1048576 - 64)
function GET()
  crypto.uuid() -- prevents caching, so that each client has a response of its own
  return long
end`
	if err := os.WriteFile(filepath.Join(scripts, "long.lua"), []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	s := stationtest.LaunchIn(t, work)
	c := stationtest.NewClient(t)
	if a := stationtest.Get(t.Context(), c, s.URL+"/objects/long"); a.Status != http.StatusOK || len(a.Body) < 1<<20-64 {
		t.Fatalf("%d with %d bytes", a.Status, len(a.Body))
	}
	before, _ := latency(s, c)
	pids, memory := s.PIDs(), memoryOf(s)
	handles := stationtest.OpenFiles(pids)

	clients, stop := context.WithCancel(t.Context())
	defer stop()
	var all sync.WaitGroup
	var responses atomic.Int64
	for kind := range slowKinds {
		for range slowConnections {
			all.Go(func() {
				if err := runSlowClient(clients, strings.TrimPrefix(s.URL, "http://"), kind, &responses); err != nil {
					t.Error(err)
				}
			})
		}
	}
	if handles != nil {
		testenv.Until(t, "the connections are open", func() bool {
			return stationtest.OpenFiles(pids)["transport-http"] >= handles["transport-http"]+3*slowConnections
		})
	}
	testenv.Until(t, "the slow clients' calls have run", func() bool {
		return stationtest.Get(t.Context(), c, s.URL+"/objects/long").Status == http.StatusOK
	})
	burst := round(s, c, func() bool { return responses.Load() < int64(slowConnections) && !t.Failed() })
	over := time.Now()
	meanwhile, worst := latency(s, c)
	t.Logf("%d slow connections of each kind: other callers' p99 was %v before, %v during, and %v while responses were sent",
		slowConnections, before, meanwhile, burst)
	if stationtest.Strict && meanwhile > slowTimes*before {
		t.Errorf("the p99 of other callers went from %v to %v", before, meanwhile)
	}
	most := 5 * time.Second // a call blocked by a slow client would take 10 seconds
	if stationtest.Strict {
		most = slowWorst
	}
	if worst = max(worst, burst); worst > most {
		t.Errorf("the p99 of other callers was %v in the worst round", worst)
	}
	if stationtest.Strict && handles != nil {
		open := func() bool { return stationtest.OpenFiles(pids)["transport-http"] > handles["transport-http"]+2 }
		for open() && time.Since(over) < 2*slowest {
			time.Sleep(100 * time.Millisecond)
		}
		stationtest.Within(t, "closing all slow connections", time.Since(over), slowest+10*time.Second)
	}
	stop()
	all.Wait()
	for name, bytes := range memoryOf(s) {
		peak := max(highWater(s.PIDs()[name]), bytes)
		t.Logf("%s: %d MiB before, %d MiB peak", name, memory[name]>>20, peak>>20)
		if peak > memory[name]+slowMemory+slowMore*int64(max(0, slowConnections-40)) {
			t.Errorf("%s grew from %d MiB to %d MiB", name, memory[name]>>20, peak>>20)
		}
	}
	for name, n := range handles {
		testenv.Until(t, name+" has released its file descriptors", func() bool { return stationtest.OpenFiles(pids)[name] <= n+2 })
	}
	if n := s.StoredCount(); n != 0 {
		t.Errorf("got count %d, want 0", n)
	}
	s.Shutdown()
}

// runSlowClient acts as a slow client until the station closes the connection or ctx is done. It increments the responses counter when
// the first byte of a response arrives.
func runSlowClient(ctx context.Context, addr string, kind int, responses *atomic.Int64) error {
	k := slowKinds[kind]
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // nothing to do if closing fails
	if err := conn.(*net.TCPConn).SetReadBuffer(4 << 10); err != nil {
		return err
	}
	begin := k.begin
	if kind == 1 {
		begin += halfBody()
	}
	if _, err := io.WriteString(conn, begin); err != nil {
		return err
	}
	closed, piece := make(chan struct{}), make([]byte, 1)
	if k.read {
		if _, err = conn.Read(piece); ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		responses.Add(1)
	} else {
		go func() {
			defer close(closed)
			_, _ = io.Copy(io.Discard, bufio.NewReader(conn)) // returns when the connection ends
		}()
	}
	next := time.NewTimer(rand.N(time.Second)) // jitter, so that clients are not synchronized
	defer next.Stop()
	for {
		select {
		case <-closed:
			return nil
		case <-ctx.Done():
			return nil
		case <-next.C:
			next.Reset(time.Second)
		}
		if k.read {
			_, err = conn.Read(piece)
		} else {
			_, err = conn.Write([]byte("x"))
		}
		if err != nil {
			return nil // the station closed the connection, as it should
		}
	}
}

// latency returns the median and the worst p99 latency of three rounds. With the soak tag, every slow client sends or reads once per round.
func latency(s *stationtest.Station, c *http.Client) (middle, worst time.Duration) {
	s.T.Helper()
	rounds := make([]time.Duration, 3)
	for i := range rounds {
		rounds[i] = round(s, c, func() bool { return false })
	}
	s.T.Logf("p99 of hello in three rounds: %v", rounds)
	return stationtest.Median(rounds), slices.Max(rounds)
}

// round calls the hello object at least 100 times, and continues for as long as more() returns true. With the soak tag, a round also lasts
// at least a second. It returns the p99 latency.
func round(s *stationtest.Station, c *http.Client, more func() bool) time.Duration {
	s.T.Helper()
	var took []time.Duration
	for start := time.Now(); len(took) < 100 || stationtest.Strict && time.Since(start) < time.Second || more(); {
		began := time.Now()
		if a := stationtest.Get(s.T.Context(), c, s.URL+stationtest.Uncached(stationtest.HelloPath)); a.Status != http.StatusOK {
			s.T.Fatalf("hello: %d %s", a.Status, a.Body)
		}
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	return took[len(took)*99/100]
}
