//go:build external

package shared_test

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// counterScript records the count that each write has produced, and how often the write's job has run. PUT returns both.
const counterScript = `object.instances = { max = 1000 }
function POST(request)
  local count = state.incr("count")
  state.set("write " .. request.id, { count = count, jobs = 0 })
  schedule.after(0, "confirm", { id = request.id })
  return { count = count }
end
function confirm(job)
  local write = state.get("write " .. job.id)
  state.set("write " .. job.id, { count = write.count, jobs = write.jobs + 1 })
  state.incr("jobs")
end
function GET() return { count = state.get("count", 0) } end
function PUT()
  local writes = { none = { count = 0 } }
  for _, key in ipairs(state.keys("write ")) do writes[key:sub(7)] = state.get(key) end
  return { count = state.get("count", 0), settled = state.get("jobs", 0) >= state.get("count", 0), writes = writes }
end`

// relayScript writes to a counter with a nested call.
const relayScript = `object.instances = { max = 1000 }
function POST(request) return objects.call(request.to, "POST", { id = request.id }) end`

const counters = 24

// operation is a request to a counter. id is empty for a read.
type operation struct {
	id            string
	status, count int // the status is 0 if there was no response
	began, ended  time.Duration
}

// workload sends reads, writes and transfers to three stations, and records the responses.
type workload struct {
	t        *testing.T
	machines []*machine
	random   *rand.Rand
	client   *http.Client
	bank     stationtest.Bank
	began    time.Time
	stop     func()
	// strict makes every failed request an error, and adds nested calls. A station then gets requests only while its lock is free.
	strict bool
	listed [3]sync.RWMutex

	lastID, acknowledged atomic.Int64

	mu      sync.Mutex
	history [counters][]operation
}

// start starts a station for each URL at the same time, and then the clients.
func (w *workload) start(t *testing.T, settings string, urls ...string) {
	w.t, w.random, w.client, w.began = t, testenv.Rand(t), stationtest.NewClient(t), time.Now()
	for i, url := range urls {
		w.machines = append(w.machines, newMachine(t, string(rune('a'+i)), url, settings).start("counter.lua", counterScript,
			"relay.lua", relayScript, "account.lua", "object.instances = { max = 1000 }\n"+stationtest.AccountScript))
	}
	awaitOwners(w.machines...)
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	for i := range 12 {
		clients.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(40 * time.Millisecond) {
				w.listed[i%3].RLock()
				w.request(w.machines[i%3], w.random.IntN(counters), i%2 == 0)
				w.listed[i%3].RUnlock()
			}
		})
	}
	for i := range 8 {
		w.bank.Accounts = append(w.bank.Accounts, fmt.Sprint("account:", i))
	}
	w.bank.Request = func(method, path, body string) stationtest.Result {
		if method == "POST" {
			time.Sleep(200 * time.Millisecond) // leaves CPU time for the counters
		}
		r := send(w.client, method, w.machines[w.random.IntN(len(w.machines))].operator+path, body)
		return stationtest.Result{Status: r.Status, Body: r.Body}
	}
	stopTransfers := w.bank.Transfer(t, w.random, w.bank.Accounts)
	w.stop = func() {
		cancel()
		clients.Wait()
		stopTransfers()
	}
	t.Cleanup(func() { // after a failure, a client may be waiting for a frozen station
		for _, m := range w.machines {
			m.Kill()
		}
		w.stop()
	})
}

// request reads or increments a counter, and reports whether that succeeded.
func (w *workload) request(m *machine, counter int, writes bool) bool {
	op := operation{began: time.Since(w.began)}
	method, path := "GET", fmt.Sprint("/objects/counter:", counter)
	if writes {
		op.id = fmt.Sprint("w", w.lastID.Add(1))
		if w.strict && w.random.IntN(2) == 0 {
			path = fmt.Sprint("/objects/relay:", w.random.IntN(counters))
		}
		method, path = "POST", fmt.Sprintf("%s?id=%s&to=counter:%d", path, op.id, counter)
	}
	r := send(w.client, method, m.operator+path)
	var body struct{ Count int }
	ok := r.Status == http.StatusOK && json.Unmarshal([]byte(r.Body), &body) == nil
	if !ok && (w.strict || !slices.Contains([]int{0, 429, 503, 504}, r.Status)) {
		w.t.Errorf("%s %s on %s returned %s", method, path, m.id, r)
	}
	op.status, op.count, op.ended = r.Status, body.Count, time.Since(w.began)
	w.acknowledged.Add(int64(stationtest.BoolToInt(ok && writes)))
	w.mu.Lock()
	defer w.mu.Unlock()
	w.history[counter] = append(w.history[counter], op)
	return ok
}

// awaitService waits until every counter has acknowledged a write through a station. In a soak test, that must take less than limit.
func (w *workload) awaitService(m *machine, after string, limit time.Duration) {
	w.t.Helper()
	began := time.Now()
	for counter := range counters {
		testenv.Until(w.t, "a write succeeds after "+after, func() bool { return w.request(m, counter, true) })
	}
	stationtest.Within(w.t, "recovery after "+after, time.Since(began), limit)
}

// awaitLoad waits until the writers are busy again, so that the next fault interrupts them.
func (w *workload) awaitLoad() {
	w.t.Helper()
	goal := w.acknowledged.Load() + 100
	testenv.Until(w.t, "the writers make progress", func() bool { return w.acknowledged.Load() >= goal })
}

// counterModel specifies a counter. The input says whether the operation writes, and the output is the count.
var counterModel = porcupine.Model{
	Init: func() any { return 0 },
	Step: func(state, writes, count any) (bool, any) {
		return count == state.(int)+stationtest.BoolToInt(writes.(bool)), count
	},
}

// verify stops the clients and checks their histories. It reads through a new station, which has only what is in the database.
func (w *workload) verify() {
	t := w.t
	w.awaitLoad()
	w.stop()
	for _, m := range w.machines {
		must(t, m.Stop())
	}
	w.machines = []*machine{newMachine(t, "reader", w.machines[0].database, longLease).start()}
	totals := map[string]int{}
	for counter, ops := range w.history {
		var stored struct {
			Count  int
			Writes map[string]struct{ Count, Jobs int }
		}
		body := w.machines[0].await("PUT", fmt.Sprint("/objects/counter:", counter), 200, `"settled":true`)
		must(t, json.Unmarshal([]byte(body), &stored))
		now := time.Since(w.began)
		history := []porcupine.Operation{{Input: false, Output: stored.Count, Call: int64(now), Return: int64(now)}}
		for _, op := range ops {
			write, applied := stored.Writes[op.id]
			totals[fmt.Sprintf("write=%v/%d", op.id != "", op.status)]++
			if applied && (op.status == 0 || op.status == http.StatusGatewayTimeout) { // it may have run at any later time
				op.status, op.count, op.ended = http.StatusOK, write.Count, now
			}
			if op.id != "" && (applied != (op.status == http.StatusOK) || applied && write.Jobs != 1) {
				t.Errorf("counter %d: %+v was stored as %+v", counter, op, write)
			}
			if op.status == http.StatusOK {
				history = append(history,
					porcupine.Operation{Input: op.id != "", Output: op.count, Call: int64(op.began), Return: int64(op.ended)})
			}
		}
		if !porcupine.CheckOperations(counterModel, history) {
			t.Errorf("the history of counter %d is not linearizable", counter)
		}
	}
	t.Logf("requests by status (0 is no response): %v", totals)
	if sum := w.bank.Audit(t); int64(sum.Sent) < w.bank.Acknowledged.Load() || sum.Sent == 0 {
		t.Errorf("only %d transfers were stored", sum.Sent)
	}
}

// fault disrupts a station or the database, waits until another station serves all objects, and ends the disruption.
type fault func(victim, other *machine)

// run applies n faults in random order. No fault is repeated before all have been applied.
func (w *workload) run(n int, faults ...fault) {
	for i := range n {
		if i%len(faults) == 0 {
			w.random.Shuffle(len(faults), func(a, b int) { faults[a], faults[b] = faults[b], faults[a] })
		}
		w.awaitLoad()
		victim := w.random.IntN(3)
		faults[i%len(faults)](w.machines[victim], w.machines[(victim+1)%3])
		for _, m := range w.machines {
			if strings.Count(m.Logs.String(), "lost the lease") >= 3 { // it would take no shards for a minute
				must(w.t, m.Stop())
				m.start()
			}
		}
		awaitOwners(w.machines...)
	}
	w.verify()
}

func (w *workload) kill(victim, other *machine) {
	victim.Kill()
	w.awaitService(other, "a kill", 10*time.Second)
	victim.start()
}

func (w *workload) restart(victim, _ *machine) {
	must(w.t, victim.Stop())
	victim.start()
}

func (w *workload) freeze(victim, other *machine) {
	thaw := victim.Freeze(w.t, w.random.IntN(2) == 0)
	w.awaitService(other, "a freeze", 10*time.Second)
	var late sync.WaitGroup // these requests wait in the frozen station, whose memory is now stale
	for i := range 2 * counters {
		late.Go(func() { w.request(victim, i%counters, i >= counters) })
	}
	w.request(other, 0, true)
	thaw()
	late.Wait()
}

func (w *workload) killPlugin(victim, _ *machine) {
	name := []string{"storage-postgres", "cluster-postgres"}[w.random.IntN(2)]
	testenv.Until(w.t, name+" is killed", func() bool { // there is none between two terms
		pid := stationtest.PluginsOf(w.t, victim.Cmd.Process.Pid)[name]
		return pid != 0 && syscall.Kill(pid, syscall.SIGKILL) == nil
	})
	w.awaitService(victim, "killing "+name, 10*time.Second)
}

// isolate keeps the other stations from reaching the victim, which still renews its lease.
func (w *workload) isolate(victim, other *machine) {
	victim.peers.Drop(true, true)
	w.awaitService(other, "a partition between stations", 15*time.Second)
	other.await("GET", "/health/summary", http.StatusOK, "cannot reach station "+victim.id)
	victim.peers.Drop(false, false)
}

// TestFaults checks that no station or database fault causes a lost write, a duplicate write or a stale read. The primary alternates
// between two ports.
func TestFaults(t *testing.T) {
	t.Parallel()
	primary := pgtest.New(t)
	url := primary.Database(t)
	replica := primary.Replica(t, 0)
	var urls []string
	var links [][2]*pgtest.Proxy
	for range 3 {
		link := [2]*pgtest.Proxy{pgtest.NewProxy(t, primary), pgtest.NewProxy(t, replica)}
		links, urls = append(links, link), append(urls, strings.Replace(url, primary.Address(), link[0].Address()+","+link[1].Address(), 1))
	}
	w := &workload{}
	w.start(t, "", urls...)
	disconnect := func(victim, other *machine) {
		for _, proxy := range links[slices.Index(w.machines, victim)] {
			proxy.Drop(true, true)
			defer proxy.Drop(false, false)
		}
		w.awaitService(other, "a partition from the database", 10*time.Second)
		var late sync.WaitGroup
		for counter := range counters {
			late.Go(func() { w.request(victim, counter, false) })
		}
		late.Wait()
	}
	failOver := func(_, other *machine) {
		primary.Kill(t)
		replica.Promote(t)
		w.awaitService(other, "a database failover", 10*time.Second)
		primary.Close()
		primary, replica = replica, replica.Replica(t, primary.Port)
	}
	w.run(testenv.Size(7, 40), w.kill, w.freeze, w.restart, w.killPlugin, w.isolate, disconnect, failOver)
}

func TestFaultsThroughPgBouncer(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t)
	url := strings.Replace(server.Database(t), server.Address(), server.PgBouncer(t, 20), 1) + "&default_query_exec_mode=cache_describe"
	w := &workload{}
	w.start(t, "", url, url, url)
	w.run(testenv.Size(2, 10), w.kill, w.freeze)
}

// TestRollingRestart takes each station out of the load balancer and restarts it. No request may fail.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	w := &workload{strict: true}
	w.start(t, longLease, url, url, url)
	for i := range testenv.Size(3, 30) {
		w.awaitLoad()
		func() {
			w.listed[i%3].Lock()
			defer w.listed[i%3].Unlock()
			must(t, w.machines[i%3].Stop())
			w.machines[i%3].start().awaitActive()
		}()
	}
	w.verify()
}
