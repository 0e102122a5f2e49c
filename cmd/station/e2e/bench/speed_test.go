//go:build slow || soak

package bench_test

import (
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// What TestSpeed measures, and for how long. CI runs the defaults, which show that
// each case works and that its counts are right; make bench runs more.
var (
	speedTime = flag.Duration("speed-time", testenv.Size(100*time.Millisecond, 10*time.Second), "how long TestSpeed measures each time")
	speedWarm = flag.Duration("speed-warm", testenv.Size(30*time.Millisecond, 5*time.Second), "how long TestSpeed sends the same before it measures")
	speedRuns = flag.Int("speed-runs", testenv.Size(1, 5), "how often TestSpeed measures each case")
	speedFile = flag.String("speed-file", "", "a Markdown file whose last section, Figures, TestSpeed writes")
)

// TestSpeed measures a station in its default configuration, each case on one of
// its own. An answer other than 200 or a count that is not what was answered is a
// failure, and nothing is said of that case.
func TestSpeed(t *testing.T) {
	r := &report{}
	plain := startBare(t)
	t.Run("hello", func(t *testing.T) {
		s := stationtest.StartWithScripts(t)
		r.measure(t, trial{what: "GET of an object that says hello", on: subjectOf(s), beside: plain, traffic: only(stationtest.HelloPath, 64)})
		s.Shutdown()
	})
	for _, n := range []int{1, 16, 64} {
		t.Run(fmt.Sprintf("counter-%d", n), func(t *testing.T) {
			s := stationtest.StartWithScripts(t)
			r.measure(t, trial{what: "the same of one that counts, over " + linked(n), on: subjectOf(s), traffic: only(stationtest.CounterPath, n), counts: s.StoredCount})
			s.Shutdown()
		})
	}
	t.Run("reads", r.reads)
	t.Run("mixed", r.mixed)
	t.Run("sixteen", r.sixteen)
	t.Run("keys", func(t *testing.T) { r.large(t, "keys", sizes().keys) })
	t.Run("entries", func(t *testing.T) { r.large(t, "entries", sizes().entries) })
	t.Run("post", r.post)
	t.Run("nested", r.nested)
	t.Run("forwarded", r.forwarded)
	t.Run("replicated", r.replicated)
	t.Run("start", r.start)
	t.Run("objects", r.objects)
	t.Run("memory", r.memory)
	r.end(t)
}

func linked(n int) string {
	if n == 1 {
		return "1 connection"
	}
	return fmt.Sprintf("%d connections", n)
}

// subject is what is measured: an address, and the processes behind it.
type subject struct {
	url      string
	pids     map[string]int         // by what they are
	answered func() (good, bad int) // requests with a status of 2xx, and others; nil where nothing counts them
}

func subjectOf(s *stationtest.Station) *subject {
	s.T.Helper()
	return &subject{url: s.URL, answered: func() (int, int) { return answered(s) }, pids: s.PIDs()}
}

// answered asks the station what its transport has answered, but for the question.
func answered(s *stationtest.Station) (good, bad int) {
	s.T.Helper()
	a := stationtest.Get(s.T.Context(), stationtest.NewClient(s.T), s.URL+"/metrics")
	const name = `station_transport_requests_total{plugin="http",status="`
	for line := range strings.Lines(a.Body) {
		rest, ok := strings.CutPrefix(line, name)
		if !ok {
			continue
		}
		class, value, _ := strings.Cut(rest, `xx"} `)
		n, err := strconv.ParseFloat(strings.TrimSpace(value), 64)
		if err != nil {
			s.T.Fatalf("/metrics: %v in %s", err, line)
		}
		if class == "2" {
			good = int(n)
		} else {
			bad += int(n)
		}
	}
	if good == 0 {
		s.T.Fatalf("/metrics has no %s: %d %.300s", name, a.Status, a.Body)
	}
	return good, bad
}

// launchHelper runs this test binary as something else that serves HTTP.
func launchHelper(t *testing.T, args ...string) *stationtest.Station {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return stationtest.Launch(t, exec.Command(self, args...))
}

// alone is what is one process.
func alone(s *stationtest.Station) *subject {
	return &subject{url: s.URL, pids: map[string]int{"all": s.Cmd.Process.Pid}}
}

// startBare starts what a station is compared with: net/http and a handler that
// answers as hello does.
func startBare(t *testing.T) *subject { return alone(launchHelper(t, "bare-hello")) }

func bareHello() error {
	const body = `{"message":"Hello from tutorial_01_hello on station1","status":"ok"}`
	return serveAlone("bare-hello", func(ln net.Listener) error {
		return http.Serve(ln, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_, _ = w.Write([]byte(body)) // the client is gone
		}))
	})
}

// serveAlone serves on a free port, says where, and ends with the test.
func serveAlone(name string, serve func(net.Listener) error) error {
	parent := os.Getppid()
	go func() {
		for os.Getppid() == parent {
			time.Sleep(time.Second)
		}
		os.Exit(1)
	}()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Printf("%s is ready at http://%s\n", name, ln.Addr())
	return serve(ln)
}

// trial is one case: traffic, and how its answers are checked.
type trial struct {
	what    string
	on      *subject
	beside  *subject // measured in turns with it, where it is not nil
	traffic traffic
	counts  func() int // what was counted so far, one for each request; nil where nothing counts
	brief   bool       // half as long, after a fifth of the time: one of many measurements in turns
}

// measure makes the runs of a case.
func (r *report) measure(t *testing.T, c trial) {
	t.Helper()
	var runs, beside []measured
	for range *speedRuns {
		runs = append(runs, r.run(t, c))
		if c.beside != nil {
			beside = append(beside, r.run(t, trial{what: "net/http", on: c.beside, traffic: only("/", c.traffic.connections)}))
		}
	}
	r.rate(t, c.what, runs)
	if c.beside != nil {
		r.rate(t, "the same of a program with Go's net/http and nothing else", beside)
	}
}

// measured is an outcome with what it cost.
type measured struct {
	outcome
	cpu time.Duration // of all processes for each request; 0 where the system does not say
}

// run measures once, and checks what was answered.
func (r *report) run(t *testing.T, c trial) measured {
	t.Helper()
	warm, lasts := *speedWarm, *speedTime
	if c.brief {
		warm, lasts = warm/5, lasts/2
	}
	if _, err := drive(t, c.on.url, c.traffic, warm); err != nil {
		t.Fatalf("void: %s, before it was measured: %v", c.what, err)
	}
	var counted, good, bad int
	if c.counts != nil {
		counted = rests(t, c.counts)
	}
	if c.on.answered != nil {
		good, bad = c.on.answered()
	}
	before := stationtest.CPUTime(c.on.pids)
	o, err := drive(t, c.on.url, c.traffic, lasts)
	after := stationtest.CPUTime(c.on.pids)
	if err != nil {
		t.Fatalf("void: %s: %v", c.what, err)
	}
	if c.counts != nil {
		if n := rests(t, c.counts) - counted; n < o.answered || n > o.answered+o.open {
			t.Fatalf("void: %s: %d requests were answered with 200, and %d were counted", c.what, o.answered, n)
		}
	}
	if c.on.answered != nil {
		goodNow, badNow := c.on.answered()
		if goodNow-good < o.answered || badNow > bad {
			t.Fatalf("void: %s: of %d answers %d were of 2xx and %d were not", c.what, o.answered, goodNow-good, badNow-bad)
		}
	}
	m := measured{outcome: o, cpu: (after - before) / time.Duration(o.answered)}
	t.Logf("%s: %.0f/s, p50 %v, p99 %v, %s of CPU a request", c.what, o.rate(), o.p50, o.p99, brief(m.cpu))
	return m
}

// rests gives a count once requests that nobody waits for have ended.
func rests(t *testing.T, counts func() int) (n int) {
	t.Helper()
	n = counts()
	stationtest.Until(t, "the count rests", func() bool {
		time.Sleep(20 * time.Millisecond) // a request in flight takes less
		before := n
		n = counts()
		return n == before
	})
	return n
}
