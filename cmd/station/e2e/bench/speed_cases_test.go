//go:build slow || soak

package bench_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sort"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/scripts"
	"github.com/dbbasic/station/sdk/testenv"
)

// speedSizes holds the data sizes for TestSpeed.
type speedSizes struct {
	keys, entries int // number of keys and log entries in the large counters
	mixed         int // objects in the "mixed" case
	objects       int // objects in the "objects" case
	pairs         int
	idle          time.Duration // idle time before memory is measured
}

func sizes() speedSizes {
	if testenv.Soak {
		return speedSizes{keys: 10_000, entries: 1_000_000, mixed: 1_000, objects: 10_000, pairs: 10, idle: 30 * time.Second}
	}
	return speedSizes{keys: 300, entries: 600, mixed: 20, objects: 50, pairs: 1}
}

// counterText returns the source of the bundled counter.
func counterText(t *testing.T) string {
	t.Helper()
	text, err := scripts.Files.ReadFile("tutorial/03_counter.lua")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// counters returns n instances of the counter script, as pairs of name and source, and their URL paths.
func counters(t *testing.T, name string, n int) (scripts, paths []string) {
	t.Helper()
	text := counterText(t)
	for i := range n {
		object := fmt.Sprintf("%s_%05d", name, i)
		scripts = append(scripts, object, text)
		paths = append(paths, "/objects/"+object)
	}
	return scripts, paths
}

// countsOf returns the sum of the counters.
func countsOf(s *stationtest.Station, paths []string) (sum int) {
	s.T.Helper()
	for _, path := range paths {
		sum += s.CountOf(path)
	}
	return sum
}

func (r *report) reads(t *testing.T) {
	s := stationtest.StartWithScripts(t)
	for _, what := range []struct{ name, path string }{
		{"state", "/api" + stationtest.CounterPath + "/state"},
		{"source", "/api" + stationtest.HelloPath + "/source"},
	} {
		t.Run(what.name, func(t *testing.T) {
			r.measure(t, benchCase{what: "Read an object's " + what.name, on: subjectOf(s), traffic: only(what.path, 64)})
		})
	}
	s.Shutdown()
}

// mixed sends four state reads for every increment.
func (r *report) mixed(t *testing.T) {
	n := sizes().mixed
	scripts, paths := counters(t, "mixed", n)
	s := stationtest.StartWithScripts(t, scripts...)
	w := traffic{connections: 64, order: mixedOrder(n)}
	for _, path := range paths {
		w.requests = append(w.requests, request{http.MethodGet, path, ""}, request{http.MethodGet, "/api" + path + "/state", ""})
	}
	what := fmt.Sprintf("80%% reads, 20%% increments on %s counters (Zipf distribution)", stationtest.FormatCount(n))
	r.measure(t, benchCase{what: what, on: subjectOf(s), traffic: w})
	counted := stableCount(t, func() int { return countsOf(s, paths) })
	if called := successfulCalls(s, "."); counted != called || counted == 0 {
		t.Errorf("invalid run: %d calls succeeded, but the counters total %d", called, counted)
	}
	s.Shutdown()
}

// mixedOrder returns the order of 80% reads and 20% writes for n objects. The requests must list a write and then a read for each object.
func mixedOrder(n int) (order []int) {
	rnd, sums := rand.New(rand.NewPCG(1, 2)), zipf(n)
	for i := range 20_000 {
		read := min(i%5, 1)
		order = append(order, 2*draw(rnd, sums)+read)
	}
	rnd.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	return order
}

// zipf returns the cumulative weights of a Zipf distribution over n objects: 1, 1+1/2, 1+1/2+1/3 and so on.
func zipf(n int) (sums []float64) {
	sum := 0.0
	for i := range n {
		sum += 1 / float64(i+1)
		sums = append(sums, sum)
	}
	return sums
}

// draw picks a random object index according to the cumulative weights.
func draw(rnd *rand.Rand, sums []float64) int {
	return min(sort.SearchFloat64s(sums, rnd.Float64()*sums[len(sums)-1]), len(sums)-1)
}

// successfulCalls returns the number of successful GET calls in a class of objects, according to /metrics.
func successfulCalls(s *stationtest.Station, class string) (n int) {
	s.T.Helper()
	a := stationtest.Get(s.T.Context(), stationtest.NewClient(s.T), s.URL+"/metrics")
	_, rest, ok := strings.Cut(a.Body, fmt.Sprintf(`station_calls_total{class=%q,method="GET",outcome="ok"} `, class))
	if _, err := fmt.Sscan(rest, &n); !ok || err != nil {
		s.T.Fatalf("/metrics has no calls in class %q: %v", class, err)
	}
	return n
}

func (r *report) sixteen(t *testing.T) {
	scripts, paths := counters(t, "counter", 16)
	s := stationtest.StartWithScripts(t, scripts...)
	w := traffic{connections: 64}
	for i, path := range paths {
		w.requests, w.order = append(w.requests, request{http.MethodGet, path, ""}), append(w.order, i)
	}
	r.measure(t, benchCase{what: "Increment 16 counters", on: subjectOf(s), traffic: w, counts: func() int { return countsOf(s, paths) }})
	s.Shutdown()
}

// largeSeeds are appended to the counter script to fill it with data.
var largeSeeds = map[string]string{
	"keys": `
function PATCH(request)
  for i = request.from, request.to do state.set(("key%06d"):format(i), { visits = i, name = "somename" }) end
  return { status = "ok" }
end`,
	"entries": `
function PATCH(request)
  for i = request.from, request.to do log.info("An older log entry", { n = i, user = "somename" }) end
  return { status = "ok" }
end`,
}

// large compares the call rates of an empty counter and a counter that has many keys or log entries. In the case of log entries, it also
// measures how fast the log can be read.
func (r *report) large(t *testing.T, what string, n int) {
	s := stationtest.StartWithScripts(t)
	fill(s, "large", "tutorial/03_counter.lua", largeSeeds[what], n)
	var ratios []float64
	for pair := range sizes().pairs {
		empty := fmt.Sprintf("empty_%d", pair)
		fill(s, empty, "tutorial/03_counter.lua", "", 0)
		objects := [2]string{empty, "large"}
		var rates [2]float64
		for i := range objects {
			i = (i + pair) % 2 // alternate which counter goes first
			path := "/objects/" + objects[i]
			counts := func() int { return s.CountOf(path) }
			rates[i] = r.run(t, benchCase{what: objects[i], on: subjectOf(s), traffic: only(path, 64), counts: counts, brief: true}).rate()
		}
		ratios = append(ratios, rates[1]/rates[0])
	}
	size := stationtest.FormatCount(n)
	label := fmt.Sprintf("Throughput of a counter with %s %s, relative to an empty one", size, what)
	r.addValue(t, label, times(stationtest.Median(ratios)))
	if what == "entries" {
		r.measure(t, benchCase{
			what:    "Read the newest 100 of " + size + " log entries",
			on:      subjectOf(s),
			traffic: only("/api/objects/large/logs?limit=100", 16),
		})
	}
	s.Shutdown()
}

// post sends 1 KiB of JSON to an object that responds with two values from that JSON.
func (r *report) post(t *testing.T) {
	s := stationtest.StartWithScripts(t, "post", `function POST(request) return { items = #request.items, user = request.user.name } end`)
	body := map[string]any{"user": map[string]any{"name": "ada", "age": 36, "admin": false}}
	var items []any
	for i := range 14 {
		title := fmt.Sprintf("item number %02d", i)
		items = append(items, map[string]any{"id": i, "title": title, "price": 9.75, "tags": []string{"sea", "t1"}})
	}
	body["items"] = items
	body["pad"] = ""
	text, err := json.Marshal(body)
	if err != nil {
		t.Fatal(err)
	}
	body["pad"] = strings.Repeat("x", 1024-len(text))
	if text, err = json.Marshal(body); err != nil || len(text) != 1024 {
		t.Fatalf("%d bytes, %v", len(text), err)
	}
	if a := s.CallBundled(stationtest.NewClient(t), http.MethodPost, "post", "", string(text)); a.Body != `{"items":14,"user":"ada"}` {
		t.Fatalf("POST: %d %s", a.Code, a.Body)
	}
	r.measure(t, benchCase{what: "POST 1 KiB of JSON", on: subjectOf(s), traffic: traffic{
		requests: []request{{http.MethodPost, "/objects/post", string(text)}}, connections: 64,
	}})
	s.Shutdown()
}

func (r *report) nested(t *testing.T) {
	s := stationtest.StartWithScripts(t, "caller", `function GET() return objects.call("tutorial_03_counter", "GET") end`)
	r.measure(t, benchCase{
		what:    "Call an object that calls the counter",
		on:      subjectOf(s),
		traffic: only("/objects/caller", 64),
		counts:  s.StoredCount,
	})
	s.Shutdown()
}

// start measures the time from the station's launch to its first response.
func (r *report) start(t *testing.T) {
	var first, again []time.Duration
	for range *speedRuns {
		work, _ := stationtest.WorkDir(t)
		for i := range 2 {
			began := time.Now()
			s := stationtest.LaunchIn(t, work)
			if a := stationtest.Get(t.Context(), stationtest.NewClient(t), s.URL+stationtest.HelloPath); a.Status != http.StatusOK {
				t.Fatalf("hello: %d %s", a.Status, a.Body)
			}
			if took := time.Since(began); i == 0 {
				first = append(first, took)
			} else {
				again = append(again, took)
			}
			s.Shutdown()
		}
	}
	r.addValue(t, "Time to first response on the first start", brief(stationtest.Median(first)))
	r.addValue(t, "Time to first response after a restart", brief(stationtest.Median(again)))
}

// objects starts a station with many objects, and calls each once.
func (r *report) objects(t *testing.T) {
	n := sizes().objects
	scripts, paths := counters(t, "many", n)
	work := stationtest.WorkDirWith(t, scripts...)
	began := time.Now()
	s := stationtest.LaunchIn(t, work)
	first := time.Since(began)
	s.Shutdown()
	began = time.Now()
	s = stationtest.LaunchIn(t, work)
	again, idle := time.Since(began), pss(s)

	began = time.Now()
	todo := make(chan string, n)
	for _, path := range paths {
		todo <- path
	}
	close(todo)
	var callers sync.WaitGroup
	for range 16 {
		callers.Go(func() {
			c := stationtest.NewClient(t)
			for path := range todo {
				if a := stationtest.Get(t.Context(), c, s.URL+path); a.Status != http.StatusOK || a.Count != 1 {
					t.Errorf("invalid run: %s: got %d %s, want count 1", path, a.Status, a.Body)
				}
			}
		})
	}
	callers.Wait()
	took := time.Since(began)
	r.addValue(t, "First start with "+stationtest.FormatCount(n)+" objects", brief(first))
	r.addValue(t, "Restart", brief(again))
	r.addValue(t, "Memory after the restart", mebibytes(idle))
	r.addValue(t, "Time to call every object once", brief(took))
	r.addValue(t, "Memory after those calls", mebibytes(pss(s)))
	s.Shutdown()
}

// memory measures the memory use of the station's processes, idle and under load.
func (r *report) memory(t *testing.T) {
	s := stationtest.StartWithScripts(t)
	if pss(s) == 0 {
		t.Skip("the OS does not report shared memory use")
	}
	time.Sleep(sizes().idle) // let the station sit idle before measuring its memory use
	idle := pss(s)
	on := subjectOf(s)
	over, peak := make(chan struct{}), make(chan int64)
	go func() {
		var most int64
		for {
			most = max(most, totalPSS(on.pids))
			select {
			case <-over:
				peak <- most
				return
			case <-time.After(250 * time.Millisecond):
			}
		}
	}()
	r.run(t, benchCase{what: "counter, while memory is sampled", on: on, traffic: only(stationtest.CounterPath, 64), counts: s.StoredCount})
	close(over)
	r.addValue(t, "Memory of an idle station", mebibytes(idle))
	r.addValue(t, "Peak memory with the counter under load", mebibytes(<-peak))
	s.Shutdown()
}

// pss returns the total proportional set size (PSS) of the station's processes in bytes, so shared pages are counted only once.
// It returns 0 if the OS does not report PSS.
func pss(s *stationtest.Station) int64 {
	s.T.Helper()
	return totalPSS(s.PIDs())
}

func totalPSS(pids map[string]int) (sum int64) {
	for _, pid := range pids {
		sum += pssOf(pid)
	}
	return sum
}

func pssOf(pid int) int64 {
	var kib int64
	_, _ = fmt.Sscanf(firstLine(fmt.Sprintf("/proc/%d/smaps_rollup", pid), "Pss:"), "Pss: %d kB", &kib) // stays 0 if missing
	return kib << 10
}

func mebibytes(n int64) string { return fmt.Sprintf("%.0f MiB", float64(n)/(1<<20)) }
