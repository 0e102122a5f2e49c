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

// Limits that a station must meet during and after an attack.
const (
	attackers   = 16                     // concurrent attacks
	attackSlack = time.Second            // allowed time past the deadline
	helloLimit  = 250 * time.Millisecond // p99 latency of the hello object
	peakLimit   = 1 << 30                // total memory of all processes, in bytes
	afterLimit  = 64 << 20               // memory growth that may remain, in bytes
	afterTime   = 30 * time.Second       // when afterLimit is checked, counted from the last attack
)

// TestHostileStation runs hostile scripts, first one by one and then 16 at a time. Each script must fail on time with the error for the
// limit that it exceeded, and must leave its state empty. The hello object must keep responding, and no process may exit.
func TestHostileStation(t *testing.T) {
	attacks, _ := hostileScripts(t)
	scripts := sampleScripts(t, attacks)
	s, before := startWithHostile(t, scripts)
	pids := s.Plugins()
	memory, hello := watchMemory(s), startPulse(s)

	alone := attack(s, scripts, 1)
	alone.report(t, "one by one")
	slow := hello.lap(t, "while scripts attack one by one")
	together := attack(s, scripts, attackers)
	together.report(t, "16 at a time")
	slow = max(slow, hello.lap(t, "while 16 scripts attack at a time"))
	if stationtest.Strict {
		if alone.late+alone.refused > 0 {
			t.Errorf("running one by one, %d attacks timed out before their own limit and %d were denied memory", alone.late, alone.refused)
		}
		if n := alone.unacknowledged + together.unacknowledged; n > 0 {
			t.Errorf("storage did not acknowledge the log entries of %d attacks in time", n)
		}
		<-time.After(afterTime) // afterLimit applies only after this delay
		slow = max(slow, hello.lap(t, "afterwards"))
		if slow > helloLimit {
			t.Errorf("got p99 latency %v for hello, want at most %v", slow, helloLimit)
		}
	}
	hello.end()

	after, peak := memoryOf(s), memory.end()
	t.Logf("total memory: %d MiB before, %d MiB peak, %d MiB at the end %v", before.sum()>>20, peak>>20, after.sum()>>20, after)
	if more := after.sum() - before.sum(); stationtest.Strict && more > afterLimit {
		t.Errorf("%v after the last attack, the station uses %d MiB more than before the first", afterTime, more>>20)
	}
	if stationtest.Strict && peak > peakLimit {
		t.Errorf("the station peaked at %d MiB", peak>>20)
	}
	if got := s.Plugins(); !maps.Equal(got, pids) {
		t.Errorf("the plugin processes changed from %v to %v", pids, got)
	}
	for _, script := range scripts {
		var v struct{ State map[string]any }
		s.GetJSON("/api/objects/"+script.Name+"/state", &v)
		if len(v.State) > 0 {
			t.Errorf("%s left %d keys in its state", script.Name, len(v.State))
		}
	}
	s.Shutdown()
}

// TestScriptsNearLimits checks that scripts that stay just below each limit also succeed on a real station.
func TestScriptsNearLimits(t *testing.T) {
	_, near := hostileScripts(t)
	scripts := sampleScripts(t, near)
	s, _ := startWithHostile(t, scripts)
	var took []time.Duration
	c := stationtest.NewClient(t)
	for _, script := range scripts {
		a := callObject(s, c, script.Name)
		took = append(took, a.took)
		switch {
		case a.status == http.StatusOK:
		case !stationtest.Strict && (a.code == "time_limit" || a.code == "queue_timeout") && a.took >= callTime: // on a busy machine
			t.Logf("%s: %d %s", script.Name, a.status, a.body)
		default:
			t.Errorf("%s: %d %.300s; want 200", script.Name, a.status, a.body)
		}
	}
	t.Logf("%d scripts below their limits, the slowest took %v", len(scripts), slices.Max(took).Round(time.Millisecond))
	s.Shutdown()
}

// sampleScripts returns a fixed selection of the scripts, or all of them in a soak run. The luahost tests always run every script.
func sampleScripts(t *testing.T, all []hostileScript) []hostileScript {
	t.Helper()
	if hostiles == 0 {
		return all
	}
	testenv.Rand(t).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:min(hostiles, len(all))]
}

// startWithHostile starts a station with the bundled scripts and the given ones. It also returns the memory use of a station with only the
// bundled scripts.
func startWithHostile(t *testing.T, scripts []hostileScript) (*stationtest.Station, memoryUsage) {
	t.Helper()
	work, folder := stationtest.WorkDir(t)
	s := stationtest.LaunchIn(t, work)
	if a := stationtest.Get(t.Context(), stationtest.NewClient(t), s.URL+stationtest.HelloPath); a.Status != http.StatusOK {
		t.Fatalf("hello: %d %s", a.Status, a.Body)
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

// callResult is the outcome of a call.
type callResult struct {
	status     int    // 0 if there was no response
	code       string // the error code, if any
	retryAfter string
	body       string
	took       time.Duration
}

// callObject calls an object's GET.
func callObject(s *stationtest.Station, c *http.Client, object string) callResult {
	req, err := http.NewRequestWithContext(s.T.Context(), http.MethodGet, s.URL+"/objects/"+object, nil)
	if err != nil {
		return callResult{body: err.Error()}
	}
	began := time.Now()
	resp, err := c.Do(req)
	if err != nil {
		return callResult{body: err.Error(), took: time.Since(began)}
	}
	defer func() { _ = resp.Body.Close() }() // nothing to do if closing fails
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return callResult{body: err.Error(), took: time.Since(began)}
	}
	a := callResult{status: resp.StatusCode, retryAfter: resp.Header.Get("Retry-After"), body: string(body), took: time.Since(began)}
	var v struct{ Code string }
	if a.status >= http.StatusBadRequest && json.Unmarshal(body, &v) == nil {
		a.code = v.Code
	}
	return a
}

// A station's default time limits.
var (
	callTime = kernel.DefaultLimits().Time
	loadTime = luahost.LoadTime
	gateTime = time.Second // time allowed for storing a failed call's log entry
)

// attacks summarizes a series of attacks.
type attacks struct {
	took           []time.Duration // duration of each finished attack
	slowest        string
	late           int // timed out before exceeding the intended limit
	refused        int // denied memory by the station, and retried
	unacknowledged int // ended on time, but the storage plugin took over a second to acknowledge the log entry
	all            time.Duration
}

// attack calls all scripts, up to atATime at once, and checks that each fails with one of its expected error codes. Under contention, a
// script may instead use up its time before it exceeds the intended limit, or be denied memory (station_memory). A denied script is
// retried until it fails with its own error.
func attack(s *stationtest.Station, scripts []hostileScript, atATime int) *attacks {
	s.T.Helper()
	type outcome struct {
		hostileScript
		callResult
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
				outcomes <- outcome{script, callObject(s, c, script.Name)}
			}
		})
	}
	for left := len(scripts); left > 0; {
		o := <-outcomes
		if o.code == "station_memory" && o.status == http.StatusTooManyRequests && o.retryAfter != "" {
			result.refused++
			if result.refused > 10*len(scripts) {
				s.T.Fatalf("%s was denied memory too many times", o.Name)
			}
			queue <- o.hostileScript
			continue
		}
		left--
		result.add(s.T, o.hostileScript, o.callResult)
	}
	close(queue)
	workers.Wait()
	result.all = time.Since(began)
	return result
}

func (r *attacks) add(t *testing.T, script hostileScript, a callResult) {
	t.Helper()
	r.took = append(r.took, a.took)
	if a.took == slices.Max(r.took) {
		r.slowest = script.Name
	}
	status, time := http.StatusInternalServerError, callTime
	switch {
	case strings.HasPrefix(script.Name, "load_"):
		status, time = http.StatusUnprocessableEntity, loadTime
	case a.code == "time_limit":
		status = http.StatusGatewayTimeout
	case a.code == "no":
		status = http.StatusBadRequest // set by the script
	}
	switch {
	case script.wants(a.code):
	case a.code == "time_limit" && a.took >= time:
		r.late++
	case a.code == "queue_timeout" && a.took >= time:
		r.late++
		return
	case a.code == "unavailable" && a.status == http.StatusServiceUnavailable && a.took >= gateTime &&
		strings.Contains(a.body, "storage took too long to save its log entries"):
		r.unacknowledged++ // disk speed on a busy machine is not under test
		return
	default:
		t.Errorf("%s ended with %d %.300s after %v, want %s", script.Name, a.status, a.body, a.took, strings.Join(script.Codes, " or "))
		return
	}
	if a.status != status {
		t.Errorf("%s: error %s: got status %d, want %d", script.Name, a.code, a.status, status)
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
	t.Logf("%d attacks %s in %v, slowest %v (%s); %d timed out early, %d memory denials, %d log entries acknowledged late",
		len(r.took), how, r.all.Round(time.Second), slices.Max(r.took).Round(time.Millisecond), r.slowest,
		r.late, r.refused, r.unacknowledged)
}
