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

// speedSizes is how large what TestSpeed measures is.
type speedSizes struct {
	keys, entries int // of the large counters
	mixed         int // objects of mixed traffic
	objects       int // loaded
	pairs         int
	rest          time.Duration // before the memory of an idle station is measured
}

func sizes() speedSizes {
	if testenv.Soak {
		return speedSizes{keys: 10_000, entries: 1_000_000, mixed: 1_000, objects: 10_000, pairs: 10, rest: 30 * time.Second}
	}
	return speedSizes{keys: 300, entries: 600, mixed: 20, objects: 50, pairs: 1}
}

// counterText is the source of the bundled counter.
func counterText(t *testing.T) string {
	t.Helper()
	text, err := scripts.Files.ReadFile("tutorial/03_counter.lua")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// counters gives so many copies of the counter, as speedStation takes them, and their paths.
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

// countsOf gives what counters have counted together.
func countsOf(s *stationtest.Station, paths []string) (sum int) {
	s.T.Helper()
	for _, path := range paths {
		sum += s.CountOf(path)
	}
	return sum
}

func (r *report) reads(t *testing.T) {
	s := stationtest.StartWithScripts(t)
	for _, what := range []struct{ name, path string }{{"state", "/api" + stationtest.CounterPath + "/state"}, {"source", "/api" + stationtest.HelloPath + "/source"}} {
		t.Run(what.name, func(t *testing.T) {
			r.measure(t, trial{what: "read of an object's " + what.name, on: subjectOf(s), traffic: only(what.path, 64)})
		})
	}
	s.Shutdown()
}

// mixed reads the state of objects four times for each time that it counts.
func (r *report) mixed(t *testing.T) {
	n := sizes().mixed
	scripts, paths := counters(t, "mixed", n)
	s := stationtest.StartWithScripts(t, scripts...)
	w := traffic{connections: 64}
	for _, path := range paths {
		w.requests = append(w.requests, request{http.MethodGet, path, ""}, request{http.MethodGet, "/api" + path + "/state", ""})
	}
	rnd, sums := rand.New(rand.NewPCG(1, 2)), zipf(n)
	for i := range 20_000 {
		read := min(i%5, 1)
		w.order = append(w.order, 2*draw(rnd, sums)+read)
	}
	rnd.Shuffle(len(w.order), func(i, j int) { w.order[i], w.order[j] = w.order[j], w.order[i] })
	r.measure(t, trial{what: fmt.Sprintf("4 reads for each count, over %s counters by Zipf", stationtest.FormatCount(n)), on: subjectOf(s), traffic: w})
	counted := rests(t, func() int { return countsOf(s, paths) })
	if called := called(s, "."); counted != called || counted == 0 {
		t.Errorf("void: %d calls of the counters went well, and they counted %d", called, counted)
	}
	s.Shutdown()
}

// zipf gives the sums of 1, 1/2, 1/3 and so on: how often the first objects are meant.
func zipf(n int) (sums []float64) {
	sum := 0.0
	for i := range n {
		sum += 1 / float64(i+1)
		sums = append(sums, sum)
	}
	return sums
}

// draw draws an object.
func draw(rnd *rand.Rand, sums []float64) int {
	return min(sort.SearchFloat64s(sums, rnd.Float64()*sums[len(sums)-1]), len(sums)-1)
}

// called asks a station how many GETs of the objects of a class went well.
func called(s *stationtest.Station, class string) (n int) {
	s.T.Helper()
	a := stationtest.Get(s.T.Context(), stationtest.NewClient(s.T), s.URL+"/metrics")
	_, rest, ok := strings.Cut(a.Body, fmt.Sprintf(`station_calls_total{class=%q,method="GET",outcome="ok"} `, class))
	if _, err := fmt.Sscan(rest, &n); !ok || err != nil {
		s.T.Fatalf("/metrics has no calls of the class %q: %v", class, err)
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
	r.measure(t, trial{what: "GETs of 16 counters", on: subjectOf(s), traffic: w, counts: func() int { return countsOf(s, paths) }})
	s.Shutdown()
}

// largeSeeds are put behind the counter to make it large.
var largeSeeds = map[string]string{
	"keys": `
function PATCH(request)
  for i = request.from, request.to do state.set(("key%06d"):format(i), { visits = i, name = "somebody" }) end
  return { status = "ok" }
end`,
	"entries": `
function PATCH(request)
  for i = request.from, request.to do log.info("An entry of before", { n = i, user = "somebody" }) end
  return { status = "ok" }
end`,
}

// large counts with a counter that has many keys or entries and with an empty one,
// in turns, and then reads the log of the former.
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
			i = (i + pair) % 2 // so that neither always comes first
			path := "/objects/" + objects[i]
			rates[i] = r.run(t, trial{what: objects[i], on: subjectOf(s), traffic: only(path, 64), counts: func() int { return s.CountOf(path) }, brief: true}).rate()
		}
		ratios = append(ratios, rates[1]/rates[0])
	}
	r.fact(t, fmt.Sprintf("rate of a counter with %s %s, over an empty one", stationtest.FormatCount(n), what), times(stationtest.Median(ratios)))
	if what == "entries" {
		r.measure(t, trial{what: fmt.Sprintf("read of the newest 100 of %s log entries", stationtest.FormatCount(n)), on: subjectOf(s), traffic: only("/api/objects/large/logs?limit=100", 16)})
	}
	s.Shutdown()
}

// post sends 1 KiB of JSON, of which the object answers what it found in it.
func (r *report) post(t *testing.T) {
	s := stationtest.StartWithScripts(t, "post", `function POST(request) return { items = #request.items, user = request.user.name } end`)
	body := map[string]any{"user": map[string]any{"name": "ada", "age": 36, "admin": false}}
	var items []any
	for i := range 14 {
		items = append(items, map[string]any{"id": i, "title": fmt.Sprintf("item number %02d", i), "price": 9.75, "tags": []string{"sea", "t1"}})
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
		t.Fatalf("POST gave %d %s", a.Code, a.Body)
	}
	r.measure(t, trial{what: "POST of 1 KiB of JSON", on: subjectOf(s), traffic: traffic{
		requests: []request{{http.MethodPost, "/objects/post", string(text)}}, connections: 64,
	}})
	s.Shutdown()
}

func (r *report) nested(t *testing.T) {
	s := stationtest.StartWithScripts(t, "caller", `function GET() return objects.call("tutorial_03_counter", "GET") end`)
	r.measure(t, trial{what: "GET of an object that calls the counter", on: subjectOf(s), traffic: only("/objects/caller", 64), counts: s.StoredCount})
	s.Shutdown()
}

// start measures how long the first answer takes after the program was started.
func (r *report) start(t *testing.T) {
	var first, again []time.Duration
	for range *speedRuns {
		work, _ := stationtest.WorkDir(t)
		for i := range 2 {
			began := time.Now()
			s := stationtest.LaunchIn(t, work)
			if a := stationtest.Get(t.Context(), stationtest.NewClient(t), s.URL+stationtest.HelloPath); a.Status != http.StatusOK {
				t.Fatalf("hello gave %d %s", a.Status, a.Body)
			}
			if took := time.Since(began); i == 0 {
				first = append(first, took)
			} else {
				again = append(again, took)
			}
			s.Shutdown()
		}
	}
	r.fact(t, "first start to the first answer", brief(stationtest.Median(first)))
	r.fact(t, "the next start", brief(stationtest.Median(again)))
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
					t.Errorf("void: %s gave %d %s, want the count 1", path, a.Status, a.Body)
				}
			}
		})
	}
	callers.Wait()
	took := time.Since(began)
	r.fact(t, "first start with "+stationtest.FormatCount(n)+" objects", brief(first))
	r.fact(t, "the next start", brief(again))
	r.fact(t, "memory then", mebibytes(idle))
	r.fact(t, "a call of each", brief(took))
	r.fact(t, "memory then", mebibytes(pss(s)))
	s.Shutdown()
}

// memory measures what the processes hold, idle and under load.
func (r *report) memory(t *testing.T) {
	s := stationtest.StartWithScripts(t)
	if pss(s) == 0 {
		t.Skip("the system does not say what processes share")
	}
	time.Sleep(sizes().rest) // it is the memory at that moment that is asked for
	idle := pss(s)
	on := subjectOf(s)
	over, peak := make(chan struct{}), make(chan int64)
	go func() {
		var most int64
		for {
			var now int64
			for _, pid := range on.pids {
				now += pssOf(pid)
			}
			most = max(most, now)
			select {
			case <-over:
				peak <- most
				return
			case <-time.After(250 * time.Millisecond):
			}
		}
	}()
	r.run(t, trial{what: "counter, while its memory is read", on: on, traffic: only(stationtest.CounterPath, 64), counts: s.StoredCount})
	close(over)
	r.fact(t, "memory of an idle station", mebibytes(idle))
	r.fact(t, "the most while the counter is called", mebibytes(<-peak))
	s.Shutdown()
}

// pss gives the bytes that the station's processes hold together, those that they
// share counted once; 0 where the system does not say.
func pss(s *stationtest.Station) (sum int64) {
	s.T.Helper()
	for _, pid := range s.PIDs() {
		sum += pssOf(pid)
	}
	return sum
}

func pssOf(pid int) int64 {
	var kib int64
	_, _ = fmt.Sscanf(firstLine(fmt.Sprintf("/proc/%d/smaps_rollup", pid), "Pss:"), "Pss: %d kB", &kib) // 0 where there is none
	return kib << 10
}

func mebibytes(n int64) string { return fmt.Sprintf("%.0f MiB", float64(n)/(1<<20)) }
