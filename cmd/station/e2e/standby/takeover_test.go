//go:build external

package standby_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const writers = 16

// ledger sends numbered writes to two stations and records what the stations acknowledged.
type ledger struct {
	t        *testing.T
	machines [2]*machine
	client   *http.Client
	lastID   atomic.Int64
	stop     func() // stops the background clients and waits for them

	mu       sync.Mutex
	statuses map[int64]int // by write ID; 0 if there was no response
	counts   map[int]bool  // the counts that acknowledged writes returned
	highest  int
}

// newLedger starts an active station, a standby, the writers, and one reader for each station.
func newLedger(t *testing.T, database string) *ledger {
	l := &ledger{t: t, client: stationtest.NewClient(t), statuses: map[int64]int{}, counts: map[int]bool{}}
	l.machines[0] = newMachine(t, "a", database, "").start("ledger.lua", ledgerScript).awaitActive()
	l.machines[1] = newMachine(t, "b", database, "").start()
	l.awaitPair()

	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	for range writers {
		clients.Go(func() {
			for i := 0; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
				if !l.write(l.machines[i]) {
					i = 1 - i
					time.Sleep(50 * time.Millisecond)
				}
			}
		})
	}
	for _, m := range l.machines {
		clients.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
				l.read(m)
			}
		})
	}
	l.stop = func() {
		cancel()
		clients.Wait()
	}
	t.Cleanup(func() { // after a failure, a client may be waiting for a frozen station
		l.machines[0].Kill()
		l.machines[1].Kill()
		l.stop()
	})
	return l
}

// count requests the count from a station and returns it along with the HTTP status. It fails the test on a stale read, that is, if the
// count is lower than one that was acknowledged before the request was sent.
func (l *ledger) count(m *machine, method, query string) (count, status int) {
	l.mu.Lock()
	floor := l.highest
	l.mu.Unlock()
	r := send(l.client, method, m.operator+ledgerPath+query)
	switch r.Status {
	case http.StatusOK:
		var body struct{ Count int }
		if err := json.Unmarshal([]byte(r.Body), &body); err != nil || body.Count < floor {
			l.t.Errorf("%s on %s returned %s after the count %d had been acknowledged", method, m.id, r, floor)
		}
		return body.Count, r.Status
	case 0, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
	default:
		l.t.Errorf("%s on %s returned %s", method, m.id, r)
	}
	return 0, r.Status
}

func (l *ledger) read(m *machine) { l.count(m, "GET", "") }

// write sends a new write and reports whether it was acknowledged.
func (l *ledger) write(m *machine) bool {
	id := l.lastID.Add(1)
	count, status := l.count(m, "POST", fmt.Sprint("?id=", id))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.statuses[id] = status
	if status != http.StatusOK {
		return false
	}
	if l.counts[count] {
		l.t.Errorf("two writes were acknowledged with the count %d", count)
	}
	l.counts[count], l.highest = true, max(l.highest, count)
	return true
}

// awaitWrite waits until one of the stations acknowledges a write and returns that station.
func (l *ledger) awaitWrite(among ...*machine) (active *machine) {
	l.t.Helper()
	stationtest.Until(l.t, "a write is acknowledged", func() bool {
		i := slices.IndexFunc(among, l.write)
		if i >= 0 {
			active = among[i]
		}
		return i >= 0
	})
	return active
}

// awaitPair waits until one station acknowledges writes and the other is a standby.
func (l *ledger) awaitPair() (active, standby *machine) {
	l.t.Helper()
	stationtest.Until(l.t, "one station is active and the other is a standby", func() bool {
		active, standby = l.awaitWrite(l.machines[:]...), l.machines[0]
		if active == standby {
			standby = l.machines[1]
		}
		return strings.Contains(send(l.client, "GET", standby.operator+"/health").Body, "is a standby")
	})
	return active, standby
}

// awaitLoad waits until the writers are busy again so that the next fault interrupts them.
func (l *ledger) awaitLoad() {
	l.t.Helper()
	acknowledged := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.counts)
	}
	goal := acknowledged() + 10*writers
	stationtest.Until(l.t, "the writers make progress", func() bool { return acknowledged() >= goal })
}

// verify stops the clients and compares the stored writes with the responses that the clients received. It reads the writes through a newly
// started third station, which can only have gotten them from the database.
func (l *ledger) verify() {
	l.t.Helper()
	l.stop()
	for _, m := range l.machines {
		must(l.t, m.Stop())
	}
	m := newMachine(l.t, "c", l.machines[0].database, "").start()
	var applied string
	for last := l.lastID.Load(); int64(len(applied)) < last; {
		from := int64(len(applied)) + 1
		var r stationtest.Response
		stationtest.Until(l.t, "the writes can be read", func() bool {
			r = send(l.client, "PUT", fmt.Sprintf("%s%s?from=%d&to=%d", m.operator, ledgerPath, from, min(from+999, last)))
			return r.Status == http.StatusOK
		})
		applied += r.Body
	}
	allowed := map[int]string{http.StatusOK: "1", http.StatusServiceUnavailable: "0", http.StatusGatewayTimeout: "01", 0: "01"}
	totals := map[int]int{}
	for id, status := range l.statuses {
		totals[status]++
		if times := applied[id-1 : id]; !strings.Contains(allowed[status], times) {
			l.t.Errorf("write %d got the status %d, and was applied %s times", id, status, times)
		}
	}
	m.await("GET", ledgerPath, http.StatusOK, fmt.Sprintf(`"count":%d`, strings.Count(applied, "1")))
	l.t.Logf("writes by status (0 is no response): %v", totals)
}

// TestFaults checks that no station or database fault causes a lost write, a duplicate write or a stale read.
func TestFaults(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	l := newLedger(t, server.Database(t))

	// takeover measures the time from a fault to the standby's first acknowledged write.
	takeover := func(what string, standby *machine, limit time.Duration, fault func()) {
		began := time.Now()
		fault()
		l.awaitWrite(standby)
		stationtest.Within(t, "takeover after "+what, time.Since(began), limit)
	}
	freeze := func(what string, plugins bool) func(active, standby *machine) {
		return func(active, standby *machine) {
			var thaw func()
			takeover(what, standby, 10*time.Second, func() { thaw = active.freeze(plugins) })
			var late sync.WaitGroup // these requests wait in the frozen station, whose memory is now stale
			for range 4 {
				late.Go(func() { l.read(active) })
				late.Go(func() { l.write(active) })
			}
			l.awaitWrite(standby)
			thaw()
			late.Wait()
		}
	}
	recovery := func(what string) {
		began := time.Now()
		l.awaitWrite(l.machines[:]...)
		stationtest.Within(t, "recovery after "+what, time.Since(began), 10*time.Second)
	}
	faults := []func(active, standby *machine){
		func(active, standby *machine) {
			takeover("a kill", standby, 10*time.Second, active.Kill)
			active.start()
		},
		freeze("freezing all processes", true),
		freeze("freezing the kernel", false),
		func(active, standby *machine) {
			stopped := make(chan error, 1) // the standby can take over before the process has exited
			takeover("a clean shutdown", standby, 3*time.Second, func() { go func() { stopped <- active.Stop() }() })
			must(t, <-stopped)
			active.start()
		},
		func(active, _ *machine) {
			var pid int
			stationtest.Until(t, "the storage plugin is killed", func() bool { // there is none between two terms
				pid = stationtest.PluginsOf(t, active.Cmd.Process.Pid)["storage-postgres"]
				return pid != 0 && syscall.Kill(pid, syscall.SIGKILL) == nil
			})
			stationtest.Until(t, "the storage plugin has exited", func() bool { return stationtest.Exited(pid) })
			recovery("killing the storage plugin")
		},
		func(_, _ *machine) {
			server.Kill(t)
			server.Start(t)
			recovery("a crash of the database")
		},
		func(active, _ *machine) {
			server.Stop(t)
			active.await("GET", "/health/ready", http.StatusServiceUnavailable, "waiting for its storage")
			server.Start(t)
			recovery("an outage that ended the lease")
		},
	}
	for range testenv.Size(1, 4) {
		for _, fault := range faults {
			l.awaitLoad()
			fault(l.awaitPair())
		}
	}
	l.awaitPair()
	l.verify()
}

// TestFailover performs the same checks as TestFaults while the database fails over to a synchronous replica. The primary alternates
// between two ports.
func TestFailover(t *testing.T) {
	t.Parallel()
	primary := pgtest.New(t)
	url := primary.Database(t)
	replica := primary.Replica(t, 0)
	l := newLedger(t, strings.Replace(url, primary.Address(), primary.Address()+","+replica.Address(), 1))
	for round := range testenv.Size(2, 20) {
		if round > 0 {
			primary.Close()
			primary, replica = replica, replica.Replica(t, primary.Port)
		}
		l.awaitLoad()
		active, _ := l.awaitPair()
		primary.Kill(t)
		if round%2 == 1 { // the active station was in the same zone
			active.Kill()
			active.start()
		}
		replica.Promote(t)
		began := time.Now()
		l.awaitWrite(l.machines[:]...)
		stationtest.Within(t, fmt.Sprintf("recovery after promotion (station killed: %v)", round%2 == 1), time.Since(began), 10*time.Second)
	}
	l.awaitLoad()
	l.awaitPair()
	l.verify()
}
