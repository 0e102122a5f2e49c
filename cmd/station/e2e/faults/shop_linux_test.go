//go:build slow || external || soak

package faults_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/testenv"
)

// These values are also in testdata/shop.
const (
	initialStock = 200
	cartExpiry   = 2 * time.Second
	chatExpiry   = time.Second
)

const shopDiskSize = 128 << 20

// shopRun drives the application in testdata/shop through faults, and records what its clients were told. Releases with migrations and
// backups run all the time, so the faults interrupt them too.
type shopRun struct {
	t      *testing.T
	random *rand.Rand
	*stationtest.Cluster

	// longestFault bounds the duration of a fault. It decides whether other stations take over.
	longestFault time.Duration
	// lossy is set if Raft stations fail over, which can turn acknowledged writes into conflicts.
	lossy  bool
	killed map[*stationtest.Process]bool
	disks  map[string]bool // the folders that have a file system of their own

	provider string // the URL of the server that answers long requests

	stopClients, stopReleases func()

	lastID, responses atomic.Int64
	// attempted is the newest release that was sent to a station, and live the newest that was acknowledged.
	attempted, live atomic.Int64

	mu       sync.Mutex
	shops    []string // only those whose creation was acknowledged
	writes   []shopWrite
	edits    []shopWrite // of the kinds "open", "release" and pageKinds; count is the release or the revision
	backups  []shopBackup
	provided map[string]providedQuestion // by ID
	seen     map[string]int              // see note
}

// outcome is what a client knows about its request.
type outcome string

const (
	applied outcome = "applied"
	refused outcome = "refused"
	unknown outcome = "unknown"
	lost    outcome = "lost" // the station was recovered to a time before the request
)

// shopWrite is a request that changes a shop.
type shopWrite struct {
	kind     string // "orders", "transfers", "checkout" or "questions"
	id, shop string
	outcome  outcome
	count    int // the number in the response

	began, ended time.Time
}

// byMessage reports whether the write reaches its shop only after it has been acknowledged.
func (w shopWrite) byMessage() bool { return w.kind == "checkout" || w.kind == "questions" }

// shopFault disrupts a station or its database until end is called. end may be nil. A station that it kills is restarted afterward.
type shopFault func(victim *stationtest.Member) (end func())

// eachSeed runs a test with one seed, or with 20 in a soak test. The seed fixes the faults and the mix of requests, but not their timing.
func eachSeed(t *testing.T, test func(s *shopRun)) {
	t.Parallel()
	first := testenv.Seed(t)
	for i := range testenv.Size[uint64](1, 20) {
		t.Run(fmt.Sprint("seed=", first+i), func(t *testing.T) {
			t.Parallel()
			c := &stationtest.Cluster{T: t, Client: stationtest.OneShotClient()}
			c.Client.Timeout = 20 * time.Second // a fault must not wait for a station that another fault has frozen
			s := &shopRun{
				t:            t,
				random:       testenv.RandFrom(first + i),
				Cluster:      c,
				longestFault: 2 * time.Second,
				killed:       map[*stationtest.Process]bool{},
				disks:        map[string]bool{},
				provided:     map[string]providedQuestion{},
				seen:         map[string]int{},
			}
			provider := httptest.NewServer(http.HandlerFunc(s.provide))
			t.Cleanup(provider.Close)
			s.provider = provider.URL
			c.Env = []string{"STATION_OUTGOING=" + provider.Listener.Addr().String()}
			c.NewDir = func() string { return s.mountDisk(t.TempDir()) }
			test(s)
		})
	}
}

// mountDisk mounts a file system that the test can fill at dir, and returns dir. That requires root, so other users get no full disks.
func (s *shopRun) mountDisk(dir string) string {
	err := mountDisk(s.t, dir, shopDiskSize)
	if err != nil {
		s.t.Logf("the disk will not fill up: %v", err)
	}
	s.disks[dir] = err == nil
	return dir
}

// run applies the common faults and the given ones once per round, in random order and sometimes two at once. It then checks the result.
func (s *shopRun) run(rounds int, faults ...shopFault) {
	faults = append(faults, s.kill, s.killPlugin, s.freeze, s.restart)
	plan := testenv.RandFrom(s.random.Uint64()) // not shared with the clients, whose timing would change the faults
	s.openShops()
	s.startClients()
	for range rounds {
		s.round(plan, faults)
	}
	s.awaitResponses(100)
	s.stopReleases() // each ends all live queries, which may leave them no time on a busy machine
	s.awaitCoverage()
	s.stopClients()
	for _, m := range s.Members { // only stored data counts
		s.kill(m)
	}
	s.startKilled()
	s.awaitSeen("answer interrupted")
	s.verify()
}

// round applies each fault once, in random order.
func (s *shopRun) round(plan *rand.Rand, faults []shopFault) {
	plan.Shuffle(len(faults), func(a, b int) { faults[a], faults[b] = faults[b], faults[a] })
	for left := faults; len(left) > 0; {
		together := min(len(left), len(s.Members), 1+plan.IntN(3)/2)
		s.disrupt(plan, left[:together])
		left = left[together:]
	}
}

// disrupt applies faults to different stations for a random time.
func (s *shopRun) disrupt(plan *rand.Rand, faults []shopFault) {
	s.awaitResponses(100)
	victims := plan.Perm(len(s.Members))
	var ends []func()
	for i, fault := range faults {
		if end := fault(s.Members[victims[i]]); end != nil {
			ends = append(ends, end)
		}
	}
	time.Sleep(time.Duration(plan.Int64N(int64(s.longestFault))))
	var ending sync.WaitGroup // a station that is stopping may wait for the end of the other fault
	for _, end := range ends {
		ending.Go(end)
	}
	ending.Wait()
	s.startKilled()
}

func (s *shopRun) startKilled() {
	for _, m := range s.Members {
		if m.IsUp() {
			continue
		}
		if !s.killed[m.Process] {
			s.t.Errorf("%s exited by itself", m.ID)
		}
		s.Start(s.t, m)
	}
}

func (s *shopRun) awaitResponses(n int64) {
	s.t.Helper()
	goal := s.responses.Load() + n
	took := testenv.Until(s.t, "the shops serve requests", func() bool { return s.responses.Load() >= goal })
	s.t.Logf("%d responses took %v", n, took.Round(time.Millisecond))
}

// note counts a situation that puts an invariant to the test.
func (s *shopRun) note(situation string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seen[situation]++
}

func (s *shopRun) awaitSeen(situations ...string) {
	for _, situation := range situations {
		testenv.Until(s.t, situation, func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.seen[situation] > 0 || s.t.Failed()
		})
	}
}

// awaitCoverage waits until the clients have exercised every feature, so that no check passes for lack of data.
func (s *shopRun) awaitCoverage() {
	s.awaitSeen("guest refused", "watcher banned", "question declined", "answer broken", "consistent backup under load")
	for _, kind := range pageKinds {
		s.awaitSeen(kind + " page updated")
	}
	testenv.Until(s.t, "a cached page is served", func() bool { return slices.ContainsFunc(s.Members, s.hasCacheHits) })
	testenv.Until(s.t, "an answer is complete", s.hasCompleteAnswer)
}

func (s *shopRun) kill(victim *stationtest.Member) func() {
	s.t.Logf("killing %s", victim.ID)
	s.killed[victim.Process] = true
	victim.Kill()
	return nil
}

func (s *shopRun) restart(victim *stationtest.Member) func() {
	s.t.Logf("stopping %s", victim.ID)
	s.killed[victim.Process] = true
	stopped := make(chan error, 1)
	go func() { stopped <- victim.Stop() }() // it may have to wait until another fault has ended
	return func() {
		if err := <-stopped; err != nil {
			s.t.Errorf("%s: %v", victim.ID, err)
		}
	}
}

func (s *shopRun) killPlugin(victim *stationtest.Member) func() {
	plugins := stationtest.PluginsOf(s.t, victim.Cmd.Process.Pid)
	if len(plugins) > 0 { // a station that has lost its lease restarts all of them
		name := slices.Sorted(maps.Keys(plugins))[s.random.IntN(len(plugins))]
		s.t.Logf("killing %s on %s", name, victim.ID)
		_ = syscall.Kill(plugins[name], syscall.SIGKILL) // it may have exited
	}
	return nil
}

func (s *shopRun) freeze(victim *stationtest.Member) func() {
	s.t.Logf("freezing %s", victim.ID)
	return victim.Freeze(s.t, s.random.IntN(2) == 0)
}

func (s *shopRun) fillDisk(victim *stationtest.Member) func() {
	s.t.Logf("filling the disk of %s", victim.ID)
	return s.fill(victim.Dir)
}

// fill fills a file system from mountDisk until end is called. As on a real disk, a station can still use the space that it frees.
func (s *shopRun) fill(dir string) (end func()) {
	if !s.disks[dir] {
		return nil
	}
	filler := leaveFree(s.t, dir, 0)
	return func() {
		if err := os.Remove(filler); err != nil {
			s.t.Error(err)
		}
	}
}

// repeat calls each function over and over, in a goroutine of its own, until stop is called or the test ends.
func (s *shopRun) repeat(steps ...func()) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	for _, step := range steps {
		running.Go(func() {
			for ctx.Err() == nil {
				step()
			}
		})
	}
	s.t.Cleanup(running.Wait)
	return func() {
		cancel()
		running.Wait()
	}
}

// openShops deploys the first release and opens two shops.
func (s *shopRun) openShops() {
	testenv.Until(s.t, "the shop is open", func() bool {
		if s.live.Load() == 0 {
			s.deploy()
		} else {
			s.open()
		}
		return len(s.shops) == 2
	})
}

// startClients starts new clients, and the releases.
func (s *shopRun) startClients() {
	order := s.every(50*time.Millisecond, func() { s.write("orders") })
	transfer := s.every(50*time.Millisecond, func() { s.write("transfers") })
	s.stopClients = s.repeat(order, order, order, transfer, transfer, transfer, s.shopper(), s.shopper(),
		s.every(200*time.Millisecond, s.editor()), s.every(400*time.Millisecond, s.chat),
		s.every(2*time.Second, s.paced(s.open)), s.every(1500*time.Millisecond, s.backUp))
	s.stopReleases = s.repeat(s.every(1500*time.Millisecond, s.paced(s.deploy)))
}

// every adds a random pause before a step.
func (s *shopRun) every(average time.Duration, step func()) func() {
	return func() {
		time.Sleep(time.Duration(s.random.Int64N(int64(2 * average))))
		step()
	}
}

// paced skips a step unless the shops have served some writes since its last run. A slow machine would otherwise get more shops and
// more migrations, and become slower still.
func (s *shopRun) paced(step func()) func() {
	var next int64
	return func() {
		if served := s.responses.Load(); served >= next {
			next = served + 50
			step()
		}
	}
}

// shopRefusals lists the expected error codes. A deployment is refused if an interrupted one finishes while it is being checked.
var shopRefusals = []string{"sold_out", "empty", "banned", "plan_changed"}

// newRequest returns a request to any station, with a JSON body unless body is nil.
func (s *shopRun) newRequest(method, path string, body any) *http.Request {
	text, err := json.Marshal(body)
	if err != nil {
		panic(err)
	}
	if body == nil {
		text = nil
	}
	request, err := http.NewRequest(method, s.anyStation()+path, bytes.NewReader(text))
	if err != nil {
		panic(err)
	}
	return request
}

func (s *shopRun) send(method, path string, body any) (stationtest.Result, outcome) {
	return s.do(s.newRequest(method, path, body))
}

// do sends a request, and classifies the response as a client would.
func (s *shopRun) do(request *http.Request) (stationtest.Result, outcome) {
	r := s.Send(request)
	var failure struct{ Code string }
	_ = json.Unmarshal([]byte(r.Body), &failure) // the code stays empty in other responses
	switch {
	case r.Status == http.StatusOK || r.Status == http.StatusCreated || r.Status == http.StatusNoContent:
		return r, applied
	case r.Retryable() || r.Status == http.StatusTooManyRequests || slices.Contains(shopRefusals, failure.Code):
		return r, refused
	case r.Status == 0 || r.Status == http.StatusGatewayTimeout:
		return r, unknown
	case r.Status == http.StatusNotFound && s.lossy: // the shop's creation is missing after a failover
		return r, refused
	}
	s.t.Errorf("%s %s%s returned %d %s", request.Method, request.Host, request.URL.Path, r.Status, r.Body)
	return r, unknown
}

func (s *shopRun) anyShop() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.shops[s.random.IntN(len(s.shops))]
}

// newWrite returns a write that is about to be sent.
func (s *shopRun) newWrite(kind, shop string) shopWrite {
	return shopWrite{kind: kind, id: fmt.Sprint("w", s.lastID.Add(1)), shop: shop, began: time.Now()}
}

func (s *shopRun) record(w shopWrite) {
	w.ended = time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes = append(s.writes, w)
}

func (s *shopRun) recordEdit(w shopWrite) {
	w.ended = time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.edits = append(s.edits, w)
}

func (s *shopRun) open() {
	name := fmt.Sprint("shop:s", s.lastID.Add(1))
	if _, result := s.send("POST", "/objects/ledger", map[string]any{"to": name}); result == applied {
		s.recordEdit(shopWrite{kind: "open", shop: name, outcome: applied})
		s.mu.Lock()
		defer s.mu.Unlock()
		s.shops = append(s.shops, name)
	}
}

func (s *shopRun) write(kind string) {
	w := s.newWrite(kind, s.anyShop())
	r, result := s.send("POST", "/objects/"+w.shop+"/"+kind, map[string]any{"id": w.id, "to": s.anyShop(), "count": 1 + s.random.IntN(5)})
	w.outcome, w.count = result, r.Count
	s.record(w)
	if result == applied || r.Status == http.StatusConflict {
		s.responses.Add(1)
	}
}

// shopper returns the step of a client that fills a cart, sometimes leaves it until it expires, and checks out. The cart must hold what
// the client has put into it, and may be empty only after cartExpiry.
func (s *shopRun) shopper() func() {
	cart := fmt.Sprint("cart:c", s.lastID.Add(1))
	var items int
	var changed time.Time // when the last write began
	return func() {
		pause := 50 * time.Millisecond
		if s.random.IntN(30) == 0 {
			pause = cartExpiry + time.Duration(s.random.Int64N(int64(time.Second)))
		}
		time.Sleep(pause)
		w := s.newWrite("items", s.anyShop())
		if s.random.IntN(3) == 0 {
			w.kind = "checkout"
		}
		r, result := s.send("POST", "/objects/"+cart+"/"+w.kind, map[string]any{"id": w.id, "to": w.shop})
		found, left := r.Count-1, r.Count
		if w.kind == "checkout" {
			found, left = r.Count, 0
			w.outcome = result
			s.record(w)
		}
		switch {
		case result == unknown: // it may also run later, so the rest of the test uses another cart
			cart, items = "cart:"+w.id, 0
		case result == applied || r.Status == http.StatusConflict:
			expired := found == 0 && time.Since(changed) >= cartExpiry
			if found != items && !expired && !s.lossy {
				s.t.Errorf("%s had %d items, want %d; it was changed %v ago", cart, found, items, time.Since(changed))
			}
			items, changed = left, w.began
		}
	}
}

func (s *shopRun) deploy() {
	n := s.attempted.Add(1)
	files := map[string]string{"lib/release.lua": fmt.Sprint("return ", n)}
	for _, name := range []string{"shop.lua", "cart.lua", "chat.lua", "ledger.lua"} {
		text, err := os.ReadFile(filepath.Join("testdata", "shop", name))
		if err != nil {
			s.t.Error(err)
		}
		files[name] = string(text)
	}
	if _, result := s.send("POST", "/api/deployments", apitypes.DeployRequest{Files: files}); result == applied {
		s.recordEdit(shopWrite{kind: "release", count: int(n), outcome: applied})
		s.live.Store(n)
	}
}

func (s *shopRun) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}
