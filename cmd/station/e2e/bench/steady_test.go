//go:build slow || soak

package bench_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// These variables control how long TestSteady runs. CI uses the small values, and "make soak" uses the large ones.
var (
	steadyTime    = testenv.Size(4*time.Second, 10*time.Minute) // duration of the mixed traffic
	steadyKills   = testenv.Size(time.Second, 20*time.Second)   // time between kills
	steadyClients = testenv.Size(4, 16)                         // connections
)

const steadyCounters = 16

// Limits on how much a process's resource usage may grow between the first and the last third of the samples.
const (
	moreThreads = 12
	moreHandles = 16
	moreMemory  = 48 << 20 // with the soak tag
)

// steadyCounter is one of the objects in TestSteady, with the counts that clients have seen.
type steadyCounter struct {
	path string

	mu           sync.Mutex
	acknowledged map[int]bool
	highest      int
	open         int // unacknowledged calls that may have run
}

// endurance is a station whose processes are repeatedly killed while it serves mixed traffic.
type endurance struct {
	*stationtest.Station
	t       *testing.T
	url     atomic.Value // string: the URL of the running station
	objects []*steadyCounter
	sums    []float64
	stopped atomic.Bool

	counted, read, refused atomic.Int64
}

// used is the resource usage of a process.
type used struct {
	threads, handles int
	memory           int64
}

// TestSteady sends mixed traffic while killing the storage plugin, the transport plugin and the kernel in turn. It then keeps sending
// traffic for a while without killing any process. It checks that:
//   - no read returns less than was acknowledged before the read was sent;
//   - every acknowledged increment is stored exactly once;
//   - no process's resource usage grows, either across restarts as data accumulates or during the process's lifetime;
//   - no process exits on its own, which an automatic restart would otherwise hide.
func TestSteady(t *testing.T) {
	t.Parallel()
	scripts, paths := counters(t, "steady", steadyCounters)
	work := stationtest.WorkDirWith(t, scripts...)
	s := &endurance{Station: stationtest.LaunchIn(t, work), t: t, sums: zipf(steadyCounters)}
	s.url.Store(s.Process.URL)
	for _, path := range paths {
		s.objects = append(s.objects, &steadyCounter{path: path, acknowledged: map[int]bool{}})
	}
	var clients sync.WaitGroup
	for i := range steadyClients {
		clients.Go(func() { s.client(rand.New(rand.NewPCG(uint64(i), 7))) })
	}
	kills, killed := 0, []map[string]used(nil)
	members := s.PIDs()
	for end := time.Now().Add(steadyTime); kills < 3 || time.Now().Add(steadyKills).Before(end); kills++ { // at least one kill each
		s.awaitTraffic()
		<-time.After(steadyKills) // run under load until the next kill
		killed = append(killed, s.sample())
		s.checkAlive(members)
		switch victim := []string{"storage-tsv", "transport-http", "kernel"}[kills%3]; victim {
		case "kernel":
			pids := s.Station.Plugins()
			s.Kill()
			for name, pid := range pids {
				testenv.Until(t, name+" exits with the kernel", func() bool { return stationtest.Exited(pid) })
			}
			s.Station = stationtest.LaunchIn(t, work)
			s.url.Store(s.Process.URL)
			members = s.PIDs()
		default:
			pid := s.Station.Plugins()[victim]
			if err := syscall.Kill(pid, syscall.SIGKILL); pid == 0 || err != nil {
				t.Fatalf("%s (%d): %v", victim, pid, err)
			}
			testenv.Until(t, "another "+victim+" runs", func() bool {
				p := s.Station.Plugins()[victim]
				members[victim] = p
				return p != 0 && p != pid
			})
		}
	}
	s.awaitTraffic()
	<-time.After(steadyKills / 2)
	killed = append(killed, s.sample())
	calm := s.sampleWithoutKills()
	s.checkAlive(members)
	s.stopped.Store(true)
	clients.Wait()
	all := 0
	for _, o := range s.objects {
		s.CheckCounterAt(o.path, o.acknowledged, len(o.acknowledged), len(o.acknowledged)+o.open)
		all += len(o.acknowledged)
	}
	t.Logf("%d kills: %d increments acknowledged, %d reads served, %d calls rejected", kills, all, s.read.Load(), s.refused.Load())
	s.checkNoGrowth("across restarts", killed)
	s.checkNoGrowth("without restarts", calm)
	s.Shutdown()
}

// sampleWithoutKills samples the processes without killing them, because leaks per call or over time only show in long-lived processes.
func (s *endurance) sampleWithoutKills() (samples []map[string]used) {
	s.t.Helper()
	const looks = 6
	each := max(steadyTime/4, 2*steadyKills) / (looks + 2)
	<-time.After(2 * each) // let resource usage reach its steady state
	for range looks {
		s.awaitTraffic()
		<-time.After(each)
		samples = append(samples, s.sample())
	}
	return samples
}

// checkAlive checks that the same processes are still running, which shows that none has exited on its own.
func (s *endurance) checkAlive(members map[string]int) {
	s.t.Helper()
	if now := s.PIDs(); !maps.Equal(now, members) {
		s.t.Fatalf("got processes %v, want %v: one exited by itself", now, members)
	}
}

// awaitTraffic waits until new increments and reads have succeeded.
func (s *endurance) awaitTraffic() {
	s.t.Helper()
	counted, read := s.counted.Load(), s.read.Load()
	testenv.Until(s.t, "traffic is flowing", func() bool { return s.counted.Load() > counted+5 && s.read.Load() > read+20 })
}

// client sends reads and increments until the test stops it.
func (s *endurance) client(rnd *rand.Rand) {
	c := &caller{}
	defer c.close()
	for !s.stopped.Load() {
		if addr := strings.TrimPrefix(s.url.Load().(string), "http://"); c.addr != addr {
			c.close()
			c.addr = addr
		}
		o := s.objects[draw(rnd, s.sums)]
		var ok bool
		switch rnd.IntN(10) {
		case 0, 1:
			ok = s.count(c, o)
		case 2:
			ok = s.get(c, request{http.MethodGet, stationtest.Uncached(stationtest.HelloPath), ""}, nil)
		case 3:
			ok = s.get(c, request{http.MethodGet, "/api" + o.path + "/logs?limit=10", ""}, nil)
		default:
			ok = s.get(c, request{http.MethodGet, "/api" + o.path + "/state", ""}, o)
		}
		if !ok {
			time.Sleep(2 * time.Millisecond) // back off after a failure
		}
	}
}

// count increments a counter, and reports whether the call succeeded.
func (s *endurance) count(c *caller, o *steadyCounter) bool {
	status, body, err := c.call(request{http.MethodGet, o.path, ""})
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case err != nil && !c.sent: // the connection was refused
	case err != nil, status == http.StatusGatewayTimeout && strings.Contains(string(body), `"code":"outcome_unknown"`):
		o.open++
	case status == http.StatusServiceUnavailable:
		s.refused.Add(1)
	default:
		var v struct{ Count int }
		if err := json.Unmarshal(body, &v); err != nil || status != http.StatusOK || o.acknowledged[v.Count] {
			s.t.Errorf("%s: %d %.300s; want a 503, or a 200 with a unique count", o.path, status, body)
			return false
		}
		o.acknowledged[v.Count], o.highest = true, max(o.highest, v.Count)
		s.counted.Add(1)
		return true
	}
	return false
}

// get sends a read, and reports whether it succeeded. A counter's state must include all increments acknowledged before the read.
func (s *endurance) get(c *caller, r request, o *steadyCounter) bool {
	least := 0
	if o != nil {
		o.mu.Lock()
		least = o.highest
		o.mu.Unlock()
	}
	status, body, err := c.call(r)
	switch {
	case err != nil:
		return false
	case status == http.StatusServiceUnavailable:
		s.refused.Add(1)
		return false
	case status != http.StatusOK:
		s.t.Errorf("%s: %d %.300s; want 200 or 503", r.path, status, body)
		return false
	}
	var v struct{ State struct{ Count int } }
	if err := json.Unmarshal(body, &v); err != nil || o != nil && v.State.Count < least {
		s.t.Errorf("%s: %.300s (%v); want a count of at least %d", r.path, body, err, least)
	}
	s.read.Add(1)
	return true
}

// sample returns the resource usage of each process.
func (s *endurance) sample() map[string]used {
	s.t.Helper()
	pids := s.PIDs()
	handles := stationtest.OpenFiles(pids)
	now := map[string]used{}
	for name, pid := range pids {
		u := used{handles: handles[name], memory: stationtest.ResidentBytes(pid)}
		line := firstLine(fmt.Sprintf("/proc/%d/status", pid), "Threads:")
		_, _ = fmt.Sscanf(line, "Threads: %d", &u.threads) // stays 0 if the OS does not report it
		now[name] = u
	}
	return now
}

// checkNoGrowth checks that resource usage in the last samples is not much higher than in the first.
func (s *endurance) checkNoGrowth(when string, samples []map[string]used) {
	s.t.Helper()
	third := max(1, len(samples)/3)
	first, last := samples[:third], samples[len(samples)-third:]
	for name := range samples[0] {
		a, b := most(first, name), most(last, name)
		s.t.Logf("%s, %s: from %d threads, %d handles and %d MiB to %d, %d and %d",
			name, when, a.threads, a.handles, a.memory>>20, b.threads, b.handles, b.memory>>20)
		if b.threads > a.threads+moreThreads || b.handles > a.handles+moreHandles || stationtest.Strict && b.memory > a.memory+moreMemory {
			s.t.Errorf("%s, %s, grew from %+v to %+v", name, when, a, b)
		}
	}
}

// most returns the peak usage of a process over the samples.
func most(samples []map[string]used, name string) (m used) {
	for _, sample := range samples {
		u := sample[name]
		m = used{max(m.threads, u.threads), max(m.handles, u.handles), max(m.memory, u.memory)}
	}
	return m
}
