//go:build slow || soak

package limits_test

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/testenv"
)

var hostiles = testenv.Size(6, 0) // scripts per test; 0 means all

// What a station promises while scripts attack it, and afterwards.
const (
	attackers   = 16                     // at a time
	attackSlack = time.Second            // beyond the deadline
	helloLimit  = 250 * time.Millisecond // of hello's p99
	peakLimit   = 1 << 30                // bytes of all processes
	afterLimit  = 64 << 20               // bytes of them, more than before the first attack
	afterTime   = 30 * time.Second       // after the last one
)

// TestHostileStation has scripts attack a station, first one by one, then 16 at a
// time. Each ends in time, with the error of the limit that it broke, and leaves
// nothing in its state; hello is answered meanwhile, and no process ends.
func TestHostileStation(t *testing.T) {
	attacks, _ := hostileScripts(t)
	scripts := drawn(t, attacks)
	s, before := startAmong(t, scripts)
	pids := s.Plugins()
	memory, hello := watchMemory(s), sayHello(s)

	alone := attack(s, scripts, 1)
	alone.report(t, "one by one")
	slow := hello.lap(t, "while scripts attack one by one")
	together := attack(s, scripts, attackers)
	together.report(t, "16 at a time")
	slow = max(slow, hello.lap(t, "while 16 scripts attack at a time"))
	if stationtest.Strict {
		if alone.late+alone.refused > 0 {
			t.Errorf("of the attacks that were alone %d found no time and %d no memory", alone.late, alone.refused)
		}
		if n := alone.unheard + together.unheard; n > 0 {
			t.Errorf("of %d attacks storage did not acknowledge the log entry in time", n)
		}
		<-time.After(afterTime) // the limit is one of that moment
		slow = max(slow, hello.lap(t, "afterwards"))
		if slow > helloLimit {
			t.Errorf("hello has a p99 of %v, more than %v", slow, helloLimit)
		}
	}
	hello.end()

	after, peak := memoryOf(s), memory.end()
	t.Logf("memory of all processes: %d MiB before, %d MiB at most, %d MiB at the end %v", before.sum()>>20, peak>>20, after.sum()>>20, after)
	if more := after.sum() - before.sum(); stationtest.Strict && more > afterLimit {
		t.Errorf("%v after the last attack the station takes %d MiB more than before the first", afterTime, more>>20)
	}
	if stationtest.Strict && peak > peakLimit {
		t.Errorf("the station took %d MiB", peak>>20)
	}
	if got := s.Plugins(); !maps.Equal(got, pids) {
		t.Errorf("the plugins were %v and are %v", pids, got)
	}
	for _, script := range scripts {
		var v struct{ State map[string]any }
		if s.GetJSON("/api/objects/"+script.Name+"/state", &v); len(v.State) > 0 {
			t.Errorf("%s left %d keys in its state", script.Name, len(v.State))
		}
	}
	s.Shutdown()
}

// TestNearStation: what stays just below each limit succeeds through a station too.
func TestNearStation(t *testing.T) {
	_, near := hostileScripts(t)
	scripts := drawn(t, near)
	s, _ := startAmong(t, scripts)
	var took []time.Duration
	c := stationtest.NewClient(t)
	for _, script := range scripts {
		a := askObject(s, c, script.Name)
		took = append(took, a.took)
		switch {
		case a.status == http.StatusOK:
		case !stationtest.Strict && a.code == "time_limit" && a.took >= callTime: // on a busy machine
			t.Logf("%s: %d %s", script.Name, a.status, a.body)
		default:
			t.Errorf("%s: %d %.300s; want 200", script.Name, a.status, a.body)
		}
	}
	t.Logf("%d scripts below their limits, the slowest took %v", len(scripts), slices.Max(took).Round(time.Millisecond))
	s.Shutdown()
}

// drawn returns a fixed selection of the scripts, or all of them in a soak run. The tests of luahost always run all.
func drawn(t *testing.T, all []hostileScript) []hostileScript {
	t.Helper()
	if hostiles == 0 {
		return all
	}
	testenv.Rand(t).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:min(hostiles, len(all))]
}

// startAmong starts a station with the bundled scripts and these, and gives what
// a station with the bundled ones alone takes.
func startAmong(t *testing.T, scripts []hostileScript) (*stationtest.Station, memories) {
	t.Helper()
	work, folder := stationtest.WorkDir(t)
	s := stationtest.LaunchIn(t, work)
	if a := stationtest.Get(t.Context(), stationtest.NewClient(t), s.URL+stationtest.HelloPath); a.Status != http.StatusOK {
		t.Fatalf("hello gave %d %s", a.Status, a.Body)
	}
	before := memoryOf(s)
	s.Shutdown()
	for _, script := range scripts {
		if err := os.WriteFile(filepath.Join(folder, script.Name+".lua"), []byte(script.Source), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return stationtest.LaunchIn(t, work), before
}

// asked is how a call was answered.
type asked struct {
	status     int    // 0 where no answer came
	code       string // of its error; empty where there is none
	retryAfter string
	body       string
	took       time.Duration
}

// askObject calls an object's GET.
func askObject(s *stationtest.Station, c *http.Client, object string) asked {
	req, err := http.NewRequestWithContext(s.T.Context(), http.MethodGet, s.URL+"/objects/"+object, nil)
	if err != nil {
		return asked{body: err.Error()}
	}
	began := time.Now()
	resp, err := c.Do(req)
	if err != nil {
		return asked{body: err.Error(), took: time.Since(began)}
	}
	defer func() { _ = resp.Body.Close() }() // it was read to its end, or the connection is lost
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return asked{body: err.Error(), took: time.Since(began)}
	}
	a := asked{status: resp.StatusCode, retryAfter: resp.Header.Get("Retry-After"), body: string(body), took: time.Since(began)}
	var v struct{ Code string }
	if a.status >= http.StatusBadRequest && json.Unmarshal(body, &v) == nil {
		a.code = v.Code
	}
	return a
}

// The times of a station that is not configured otherwise.
var (
	callTime = kernel.DefaultLimits().Time
	loadTime = luahost.LoadTime
	gateTime = time.Second // for the log entry of a call that failed
)

// attacks is how a number of attacks went.
type attacks struct {
	took    []time.Duration // of each that ended
	slowest string
	late    int // had no time left to break another limit
	refused int // had no memory left for that, and were repeated
	unheard int // ended in time, but storage did not acknowledge their log entry within a second
	all     time.Duration
}

// attack calls all scripts, so many at a time, and checks how each call ends. A
// script ends with an error of its table; but where it shares the processors with
// others, its time may end before it has broken another limit (it then took all of
// it), and where it shares the memory, it may be refused that (station_memory). A
// refused script is called again until it ends with an error of its own.
func attack(s *stationtest.Station, scripts []hostileScript, atATime int) *attacks {
	s.T.Helper()
	type outcome struct {
		hostileScript
		asked
	}
	began, result := time.Now(), &attacks{}
	queue, outcomes := make(chan hostileScript, len(scripts)), make(chan outcome)
	for _, script := range scripts {
		queue <- script
	}
	c := stationtest.NewClient(s.T)
	var workers sync.WaitGroup
	for range atATime {
		workers.Go(func() {
			for script := range queue {
				outcomes <- outcome{script, askObject(s, c, script.Name)}
			}
		})
	}
	for left := len(scripts); left > 0; {
		o := <-outcomes
		if o.code == "station_memory" && o.status == http.StatusTooManyRequests && o.retryAfter != "" {
			if result.refused++; result.refused > 10*len(scripts) {
				s.T.Fatalf("%s was refused memory again and again", o.Name)
			}
			queue <- o.hostileScript
			continue
		}
		left--
		result.add(s.T, o.hostileScript, o.asked)
	}
	close(queue)
	workers.Wait()
	result.all = time.Since(began)
	return result
}

func (r *attacks) add(t *testing.T, script hostileScript, a asked) {
	t.Helper()
	if r.took = append(r.took, a.took); a.took == slices.Max(r.took) {
		r.slowest = script.Name
	}
	status, time := http.StatusInternalServerError, callTime
	switch {
	case strings.HasPrefix(script.Name, "load_"):
		status, time = http.StatusUnprocessableEntity, loadTime
	case a.code == "time_limit":
		status = http.StatusGatewayTimeout
	case a.code == "no":
		status = http.StatusBadRequest // as its script says
	}
	switch {
	case script.wants(a.code):
	case a.code == "time_limit" && a.took >= time:
		r.late++
	case a.code == "unavailable" && a.status == http.StatusServiceUnavailable && a.took >= gateTime && strings.Contains(a.body, "what it logged was not acknowledged in time"):
		r.unheard++ // how fast a disk is on a busy machine is not asked here
		return
	default:
		t.Errorf("%s ended with %d %.300s after %v, want %s", script.Name, a.status, a.body, a.took, strings.Join(script.Codes, " or "))
		return
	}
	if a.status != status {
		t.Errorf("%s: the status of %s is %d, want %d", script.Name, a.code, a.status, status)
	}
	slack := attackSlack
	if !stationtest.Strict {
		slack *= 20 // on a busy machine
	}
	if a.took > callTime+slack {
		t.Errorf("%s took %v", script.Name, a.took)
	}
}

func (r *attacks) report(t *testing.T, how string) {
	t.Helper()
	t.Logf("%d attacks %s in %v, the slowest %v (%s); %d had no time to break another limit, %d times one was refused memory, %d log entries were not acknowledged in time",
		len(r.took), how, r.all.Round(time.Second), slices.Max(r.took).Round(time.Millisecond), r.slowest, r.late, r.refused, r.unheard)
}
