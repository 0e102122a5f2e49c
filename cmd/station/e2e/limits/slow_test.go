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

// What holds while connections are slow.
const (
	slowTimes  = 2                      // the p99 of other callers, times what it was
	slowWorst  = 100 * time.Millisecond // that of any round, also while the answers leave that slow clients asked for
	slowMemory = 64 << 20               // bytes that a process may take more than it took, for 40 connections of each kind
	slowMore   = 256 << 10              // and for each further one
)

// slowest is how long a connection may go on: its answer may lie in the buffers of
// the system, so that the transport takes it for idle.
const slowest = 2 * time.Minute

// slowKinds are the ways in which a client takes its time, a byte a second.
var slowKinds = []struct {
	begin string // what is sent at once
	read  bool   // the client reads slowly, where others send slowly
}{ // of the second, see halfBody
	{"GET /objects/tutorial_01_hello HTTP/1.1\r\nHost: localhost\r\nX: ", false},
	{"POST /objects/tutorial_03_counter HTTP/1.1\r\nHost: localhost\r\nContent-Type: text/plain\r\nContent-Length: 8000000\r\n\r\n", false},
	{"GET /objects/long HTTP/1.1\r\nHost: localhost\r\n\r\n", true},
}

// halfBody is what the clients of the second kind send of their bodies at once. All of them
// together stay below what a station has room for.
func halfBody() string { return strings.Repeat("x", min(4_000_000, 800_000_000/slowConnections)) }

// TestSlowConnections: clients that take their time do not take that of others, and
// all that they held is free afterwards. With the soak tag it waits until the station has
// closed all their connections, else they give up.
func TestSlowConnections(t *testing.T) {
	work, scripts := stationtest.WorkDir(t)
	const source = `local long = string.rep("x", 1048576 - 64)
function GET() return long end`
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
	var answers atomic.Int64
	for kind := range slowKinds {
		for range slowConnections {
			all.Go(func() {
				if err := beSlow(clients, strings.TrimPrefix(s.URL, "http://"), kind, &answers); err != nil {
					t.Error(err)
				}
			})
		}
	}
	if handles != nil {
		stationtest.Until(t, "the connections are open", func() bool {
			return stationtest.OpenFiles(pids)["transport-http"] >= handles["transport-http"]+3*slowConnections
		})
	}
	stationtest.Until(t, "the calls among them are over", func() bool { return stationtest.Get(t.Context(), c, s.URL+"/objects/long").Status == http.StatusOK })
	burst := round(s, c, func() bool { return answers.Load() < int64(slowConnections) && !t.Failed() })
	over := time.Now()
	meanwhile, worst := latency(s, c)
	t.Logf("%d slow connections of each kind: other callers' p99 was %v, is %v, and was %v while answers left", slowConnections, before, meanwhile, burst)
	if stationtest.Strict && meanwhile > slowTimes*before {
		t.Errorf("the p99 of other callers went from %v to %v", before, meanwhile)
	}
	most := 5 * time.Second // whoever waited for a slow client would wait for 10 s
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
		stationtest.Within(t, "until the station has closed all connections", time.Since(over), slowest+10*time.Second)
	}
	stop()
	all.Wait()
	for name, bytes := range memoryOf(s) {
		peak := max(highWater(s.PIDs()[name]), bytes)
		t.Logf("%s: %d MiB before, %d MiB at most", name, memory[name]>>20, peak>>20)
		if peak > memory[name]+slowMemory+slowMore*int64(max(0, slowConnections-40)) {
			t.Errorf("%s grew from %d MiB to %d MiB", name, memory[name]>>20, peak>>20)
		}
	}
	for name, n := range handles {
		stationtest.Until(t, name+" has its handles back", func() bool { return stationtest.OpenFiles(pids)[name] <= n+2 })
	}
	if n := s.StoredCount(); n != 0 {
		t.Errorf("the counter is at %d", n)
	}
	s.Shutdown()
}

// beSlow takes its time until the station closes the connection, or ctx ends. It counts
// an answer when that has begun to come.
func beSlow(ctx context.Context, addr string, kind int, answers *atomic.Int64) error {
	k := slowKinds[kind]
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // it was of no use any more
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
		answers.Add(1)
	} else {
		go func() {
			defer close(closed)
			_, _ = io.Copy(io.Discard, bufio.NewReader(conn)) // to its end, however that comes
		}()
	}
	next := time.NewTimer(rand.N(time.Second)) // so that clients do not keep in step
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
			return nil // the station has closed it, which is what it shall do
		}
	}
}

// latency gives the p99 of three rounds: the middle one and the most. With the soak tag each slow
// client sends or reads once in each.
func latency(s *stationtest.Station, c *http.Client) (middle, worst time.Duration) {
	s.T.Helper()
	rounds := make([]time.Duration, 3)
	for i := range rounds {
		rounds[i] = round(s, c, func() bool { return false })
	}
	s.T.Logf("p99 of hello in three rounds: %v", rounds)
	return stationtest.Median(rounds), slices.Max(rounds)
}

// round calls hello 100 times, with the soak tag for a second, and then as long as more says
// so. It gives the 99th of 100 latencies.
func round(s *stationtest.Station, c *http.Client, more func() bool) time.Duration {
	s.T.Helper()
	var took []time.Duration
	for start := time.Now(); len(took) < 100 || stationtest.Strict && time.Since(start) < time.Second || more(); {
		began := time.Now()
		if a := stationtest.Get(s.T.Context(), c, s.URL+stationtest.HelloPath); a.Status != http.StatusOK {
			s.T.Fatalf("hello gave %d %s", a.Status, a.Body)
		}
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	return took[len(took)*99/100]
}
