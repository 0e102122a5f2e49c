//go:build slow || external || browser || soak

package limits_test

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// pulse is an open-loop load that calls hello 10 times per second. Each call starts on schedule, even if earlier calls are still in flight,
// and its latency is measured from the scheduled time.
type pulse struct {
	stop    chan struct{}
	running sync.WaitGroup

	mu   sync.Mutex
	took []time.Duration // latencies since the last lap
	bad  []string        // responses other than 200 since the last lap
}

const pulseInterval = 100 * time.Millisecond

// startPulse starts a pulse.
func startPulse(s *stationtest.Station) *pulse {
	p := &pulse{stop: make(chan struct{})}
	c, began := stationtest.NewClient(s.T), time.Now()
	p.running.Go(func() {
		for n := 0; ; n++ {
			due := began.Add(time.Duration(n) * pulseInterval)
			select {
			case <-p.stop:
				return
			case <-time.After(time.Until(due)):
			}
			p.running.Go(func() {
				a := stationtest.Get(context.Background(), c, s.URL+stationtest.Uncached(stationtest.HelloPath))
				took := time.Since(due)
				p.mu.Lock()
				defer p.mu.Unlock()
				p.took = append(p.took, took)
				if a.Status != http.StatusOK {
					p.bad = append(p.bad, fmt.Sprintf("%d %s", a.Status, a.Body))
				}
			})
		}
	})
	return p
}

// end stops the pulse and waits for the calls in flight.
func (p *pulse) end() {
	close(p.stop)
	p.running.Wait()
}

// lap checks that every call since the last lap returned 200, logs the latencies, and returns their p99.
func (p *pulse) lap(t *testing.T, when string) (p99 time.Duration) {
	t.Helper()
	p.mu.Lock()
	took, bad := p.took, p.bad
	p.took, p.bad = nil, nil
	p.mu.Unlock()
	if len(bad) > 0 {
		t.Errorf("%s: hello returned %d responses other than 200; the first was %s", when, len(bad), bad[0])
	}
	if len(took) == 0 {
		t.Errorf("%s: hello never responded", when)
		return 0
	}
	slices.Sort(took)
	p99 = took[(len(took)*99+99)/100-1]
	t.Logf("%s: %d calls to hello, median %v, p99 %v, slowest %v", when, len(took),
		took[len(took)/2].Round(100*time.Microsecond), p99.Round(100*time.Microsecond), took[len(took)-1].Round(100*time.Microsecond))
	return p99
}

// memoryUsage maps the names of a station's processes to their resident memory in bytes.
type memoryUsage map[string]int64

func (m memoryUsage) sum() (n int64) {
	for _, bytes := range m {
		n += bytes
	}
	return n
}

func (m memoryUsage) String() string {
	var parts []string
	for name, bytes := range m {
		parts = append(parts, fmt.Sprintf("%s %d", name, bytes>>20))
	}
	slices.Sort(parts)
	return "(" + strings.Join(parts, ", ") + ")"
}

// memoryOf returns the current memory use of the station's processes.
func memoryOf(s *stationtest.Station) memoryUsage {
	s.T.Helper()
	m := memoryUsage{}
	for name, pid := range s.PIDs() {
		m[name] = stationtest.ResidentBytes(pid)
		if m[name] == 0 {
			s.T.Fatalf("cannot read the memory use of %s", name)
		}
	}
	return m
}

// memoryWatch samples the memory use of a station's processes.
type memoryWatch struct {
	pids    map[string]int
	stop    chan struct{}
	stopped chan struct{}
	most    int64 // the highest total in any sample
}

func watchMemory(s *stationtest.Station) *memoryWatch {
	s.T.Helper()
	w := &memoryWatch{pids: s.PIDs(), stop: make(chan struct{}), stopped: make(chan struct{})}
	go func() {
		defer close(w.stopped)
		for {
			var now int64
			for _, pid := range w.pids {
				now += stationtest.ResidentBytes(pid)
			}
			w.most = max(w.most, now)
			select {
			case <-w.stop:
				return
			case <-time.After(250 * time.Millisecond):
			}
		}
	}()
	return w
}

// end stops sampling and returns the peak total memory. If the OS tracks the lifetime peak of each process, end returns the sum of those
// peaks, which is an upper bound.
func (w *memoryWatch) end() int64 {
	close(w.stop)
	<-w.stopped
	var most int64
	for _, pid := range w.pids {
		n := highWater(pid)
		if n == 0 {
			return w.most
		}
		most += n
	}
	return most
}

// highWater returns the peak resident memory of a process in bytes, or 0 if the OS does not report it.
func highWater(pid int) int64 {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) == 3 && f[0] == "VmHWM:" {
			kib, _ := strconv.ParseInt(f[1], 10, 64)
			return kib << 10
		}
	}
	return 0
}

// resetPeaks resets the peak memory of the station's processes. The returned function reports the peaks since the reset,
// or nil if the OS does not support resetting them.
func resetPeaks(s *stationtest.Station) (peaks func() memoryUsage) {
	s.T.Helper()
	pids := s.PIDs()
	for name, pid := range pids {
		if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0); err != nil {
			s.T.Logf("the peak of %s cannot be reset: %v", name, err)
			return func() memoryUsage { return nil }
		}
	}
	return func() memoryUsage {
		m := memoryUsage{}
		for name, pid := range pids {
			m[name] = highWater(pid)
		}
		return m
	}
}
