//go:build slow || soak

package faults_test

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// faultyStation is a station with one faulty plugin, and clients that increment a counter.
type faultyStation struct {
	*stationtest.Station // the running station
	t                    *testing.T
	kind                 string // the faulty plugin's kind: storage or transport
	dir                  string // configuration and data
	tmp                  string // the station's temporary folder
	faults               faultFile
	binary               string // path of the station executable
	program              string // path of the faulty plugin's executable
	round                int
	seen                 map[int]bool

	mu           sync.Mutex
	acknowledged map[int]bool
	unknown      int // unacknowledged calls that may have run
	refused      int // responses that report unavailable or slow storage
	slowest      time.Duration
}

// newFaultyStation prepares a station without starting it. If pin is set, the faulty plugin is a copy of the test binary, pinned to
// its checksum.
func newFaultyStation(t *testing.T, kind string, pin bool) *faultyStation {
	t.Helper()
	b := &faultyStation{t: t, kind: kind, dir: t.TempDir(), seen: map[int]bool{}, acknowledged: map[int]bool{}}
	b.faults = faultFile(filepath.Join(b.dir, "fault"))
	var err error
	b.binary, err = stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	b.tmp, err = os.MkdirTemp("/tmp", "sf") // socket paths must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(b.tmp) })
	b.program, err = os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	line := ""
	if pin {
		text, err := os.ReadFile(b.program)
		if err != nil {
			t.Fatal(err)
		}
		b.program = filepath.Join(b.dir, "plugin")
		b.replace(text)
		sum := sha256.Sum256(text)
		line = fmt.Sprintf("sha256 = %q\n", hex.EncodeToString(sum[:]))
	}
	folder, err := stationtest.BundledScripts()
	if err != nil {
		t.Fatal(err)
	}
	faulty := fmt.Sprintf("program = %q\nargs = [\"faulty-plugin\", %q, %q]\n", b.program, kind, b.faults) + line
	blocks := map[string]string{"storage": "", "transport": ""}
	blocks[kind] = faulty
	config := fmt.Sprintf("data = %q\nscripts = %q\nstorage \"tsv\" {\n%s}\ntransport \"http\" {\nlisten = \"127.0.0.1:0\"\n%s}\n",
		filepath.Join(b.dir, "data"), folder, blocks["storage"], blocks["transport"])
	if err := os.WriteFile(filepath.Join(b.dir, "station.hcl"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	return b
}

// replace overwrites the faulty plugin's executable.
func (b *faultyStation) replace(text []byte) {
	b.t.Helper()
	if err := os.WriteFile(b.program+".new", text, 0o700); err != nil {
		b.t.Fatal(err)
	}
	if err := os.Rename(b.program+".new", b.program); err != nil {
		b.t.Fatal(err)
	}
}

func (b *faultyStation) start() {
	b.t.Helper()
	cmd := exec.Command(b.binary, "serve", "--config", filepath.Join(b.dir, "station.hcl"))
	cmd.Env = append(os.Environ(), "TMPDIR="+b.tmp)
	b.Station = stationtest.Launch(b.t, cmd)
	logs := b.Logs
	b.t.Cleanup(func() {
		if strings.Contains(logs.String(), "DATA RACE") {
			b.t.Errorf("data race in the faulty plugin:\n%s", logs)
		}
	})
	b.pluginPIDs()
}

// restart restarts the station gracefully, which resets its supervisors' backoff.
func (b *faultyStation) restart() {
	b.t.Helper()
	b.Shutdown()
	b.start()
}

// pluginPIDs returns the process IDs of the plugins by kind.
func (b *faultyStation) pluginPIDs() map[string]int {
	b.t.Helper()
	all, err := stationtest.Children(b.Cmd.Process.Pid)
	if err != nil {
		b.t.Fatal(err)
	}
	found := map[string]int{}
	for _, p := range all {
		line := strings.Join(p.Args, " ")
		for _, kind := range []string{"storage", "transport"} {
			if strings.Contains(line, "plugin-serve "+kind) || strings.Contains(line, "faulty-plugin "+kind) {
				found[kind] = p.PID
				b.seen[p.PID] = true
			}
		}
	}
	return found
}

// gone reports whether a process has exited and been reaped.
func gone(pid int) bool { return syscall.Kill(pid, 0) != nil }

// awaitNoOrphans waits until all plugin processes seen so far have exited, except those in the given map.
func (b *faultyStation) awaitNoOrphans(but map[string]int) {
	b.t.Helper()
	for pid := range b.seen {
		if !slices.Contains([]int{but["storage"], but["transport"]}, pid) {
			testenv.Until(b.t, fmt.Sprintf("plugin %d is gone", pid), func() bool { return gone(pid) || stationtest.Exited(pid) })
			delete(b.seen, pid)
		}
	}
}

// awaitSteady waits until the plugins have been healthy for one or two health pings.
func (b *faultyStation) awaitSteady() {
	b.t.Helper()
	testenv.Until(b.t, "the plugins have been healthy for a moment", func() bool {
		list := b.plugins()
		return list["storage"].steady() && list["transport"].steady()
	})
}

type pluginState struct {
	Kind        string
	Healthy     bool
	PID         int
	UpSince     time.Time `json:"up_since"`
	Restarts    int
	LastProblem string `json:"last_problem"`
}

func (p pluginState) steady() bool { return p.Healthy && time.Since(p.UpSince) > 1200*time.Millisecond }

// plugins returns the status of the station's plugins by kind.
func (b *faultyStation) plugins() map[string]pluginState {
	b.t.Helper()
	var list struct{ Plugins []pluginState }
	a := stationtest.Get(b.t.Context(), stationtest.OneShotClient(), b.URL+"/api/plugins")
	if err := json.Unmarshal([]byte(a.Body), &list); a.Status != http.StatusOK || err != nil {
		b.t.Fatalf("GET /api/plugins: %d %s (%v)", a.Status, a.Body, err)
	}
	found := map[string]pluginState{}
	for _, p := range list.Plugins {
		found[p.Kind] = p
	}
	return found
}

// victim returns the process ID of the faulty plugin.
func (b *faultyStation) victim() int {
	b.t.Helper()
	pid := b.pluginPIDs()[b.kind]
	if pid == 0 {
		b.t.Fatalf("there is no %s plugin", b.kind)
	}
	return pid
}

func (b *faultyStation) signal(pid int, sig syscall.Signal) {
	b.t.Helper()
	if err := syscall.Kill(pid, sig); err != nil {
		b.t.Fatalf("kill %d: %v", pid, err)
	}
}

const countingClients = 4

// count starts clients that increment the counter, and returns once some calls have succeeded. The returned function stops the
// clients and waits for their outstanding responses.
func (b *faultyStation) count() (stop func()) {
	var stopped atomic.Bool
	var all sync.WaitGroup
	url := b.URL + stationtest.CounterPath
	for range countingClients {
		all.Go(func() {
			c := stationtest.OneShotClient()
			for !stopped.Load() {
				began := time.Now()
				a := stationtest.Get(context.Background(), c, url)
				b.record(a, time.Since(began))
				time.Sleep(20 * time.Millisecond) // so that logs stay short
			}
		})
	}
	already := b.counted()
	testenv.Until(b.t, "the clients' calls succeed", func() bool { return b.counted() > already+20 })
	return func() {
		stopped.Store(true)
		all.Wait()
	}
}

func (b *faultyStation) counted() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.acknowledged)
}

// record counts and checks a response. Counts must be unique, and errors must be those expected from a slow or unavailable plugin.
func (b *faultyStation) record(a stationtest.Result, took time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.slowest = max(b.slowest, took)
	switch {
	case a.Status == http.StatusOK && !b.acknowledged[a.Count]:
		b.acknowledged[a.Count] = true
	case a.Status == 0: // the connection was closed, or refused
		if !strings.Contains(a.Body, "connection refused") {
			b.unknown++
		}
	case a.Status == http.StatusGatewayTimeout && strings.Contains(a.Body, `"code":"outcome_unknown"`):
		b.unknown++
		b.refused++
	case a.Status == http.StatusServiceUnavailable:
		b.refused++
	case a.Status == http.StatusInternalServerError && strings.Contains(a.Body, `"code":"internal"`) && b.faults.current() == "":
		b.unknown++ // the call that triggered the panic
	default:
		b.t.Errorf("got %d %s, want a 200 with a unique count, or a 503", a.Status, a.Body)
	}
}

// slowestCall returns the duration of the slowest call since the previous check.
func (b *faultyStation) slowestCall() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	took := b.slowest
	b.slowest = 0
	return took
}

func (b *faultyStation) refusals() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.refused
}

// awaitRecovery waits until increments succeed again, which must happen no later than 2 seconds after the given time.
func (b *faultyStation) awaitRecovery(since time.Time) {
	b.t.Helper()
	c := stationtest.OneShotClient()
	testenv.Until(b.t, "an increment succeeds", func() bool {
		began := time.Now()
		a := stationtest.Get(b.t.Context(), c, b.URL+stationtest.CounterPath)
		b.record(a, time.Since(began))
		return a.Status == http.StatusOK
	})
	stationtest.Within(b.t, "recovery", time.Since(since), 2*time.Second)
}

// check verifies that every acknowledged count is stored exactly once, even after a restart, and that the station leaves no processes or
// sockets behind.
func (b *faultyStation) check() {
	b.t.Helper()
	checkCounter(b.Station, b.acknowledged, len(b.acknowledged), len(b.acknowledged)+b.unknown)
	b.restart()
	checkCounter(b.Station, b.acknowledged, len(b.acknowledged), len(b.acknowledged)+b.unknown)
	b.Shutdown()
	b.awaitNoOrphans(nil)
	if left := b.socketFolders(); len(left) > 0 {
		b.t.Errorf("the station left %v behind", left)
	}
	b.t.Logf("calls: %d acknowledged, %d unknown, %d rejected", len(b.acknowledged), b.unknown, b.refused)
}

func (b *faultyStation) socketFolders() []string {
	b.t.Helper()
	found, err := filepath.Glob(filepath.Join(b.tmp, "station-*"))
	if err != nil {
		b.t.Fatal(err)
	}
	return found
}
