//go:build slow || external || browser || soak

package faults_test

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestIncrements increments a counter from many connections at once. No increment may be lost, and no count may be returned twice.
func TestIncrements(t *testing.T) { countIncrements(t, nil) }

func countIncrements(t *testing.T, flags []string) {
	s := stationtest.Start(t, t.TempDir(), flags...)
	var n atomic.Int64
	began := time.Now()
	all := s.LoadCounter(func() bool { return n.Add(1) <= int64(increments) })
	t.Logf("%d increments over %d connections in %v", len(all), stationtest.Connections, time.Since(began).Round(time.Millisecond))
	seen := map[int]bool{}
	for _, a := range all {
		if a.Status != http.StatusOK || seen[a.Count] {
			t.Fatalf("got %d %s, want a 200 with a unique count", a.Status, a.Body)
		}
		seen[a.Count] = true
	}
	if got := s.StoredCount(); got != increments || len(all) != increments {
		t.Errorf("got %d responses and count %d, want %d", len(all), got, increments)
	}
	s.Shutdown()
}

// TestStorageKilled kills the storage plugin under load. Each response must be a 200, a 503 if nothing changed, or a 504 if the outcome is
// unknown. The count must match the log.
func TestStorageKilled(t *testing.T) {
	t.Parallel()
	killStorage(t, "storage-tsv", nil)
}

func killStorage(t *testing.T, program string, flags []string) {
	s := stationtest.Start(t, t.TempDir(), flags...)
	var stop atomic.Bool
	results := make(chan []stationtest.Result)
	var sent atomic.Int64 // increments attempted
	go func() { results <- s.LoadCounter(func() bool { sent.Add(1); return !stop.Load() }) }()
	probe := stationtest.NewClient(t)
	up, before := time.Now(), int64(0)
	for kill := 1; kill <= storageKills; kill++ {
		// A plugin that dies within a second of starting is restarted with backoff.
		testenv.Until(t, "the plugin has served under load for a while", func() bool {
			return time.Since(up) > 1200*time.Millisecond && sent.Load() > before+1000
		})
		before = sent.Load()
		pid := s.Plugins()[program]
		if pid == 0 {
			t.Fatal("the storage plugin is not running")
		}
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		testenv.Until(t, "another storage plugin runs", func() bool { p := s.Plugins()[program]; return p != 0 && p != pid })
		// Request the log, because it is read from the storage plugin. Warm state is served from memory.
		testenv.Until(t, "the counter's log is readable", func() bool {
			return stationtest.Get(t.Context(), probe, s.URL+"/api"+stationtest.CounterPath+"/logs?limit=1").Status == http.StatusOK
		})
		stationtest.Within(t, "recovery after a kill", time.Since(began), 2*time.Second)
		up = time.Now()
	}
	stop.Store(true)
	acknowledged, refused, unknown := map[int]bool{}, 0, 0
	for _, a := range <-results {
		switch {
		case a.Status == http.StatusGatewayTimeout && strings.Contains(a.Body, `"code":"outcome_unknown"`):
			unknown++
		case a.Status == http.StatusServiceUnavailable:
			refused++
		case a.Status != http.StatusOK || acknowledged[a.Count]:
			t.Fatalf("got %d %s, want a 503, a 504, or a 200 with a unique count", a.Status, a.Body)
		default:
			acknowledged[a.Count] = true
		}
	}
	if len(acknowledged) == 0 {
		t.Fatal("no increment was acknowledged")
	}
	// Only a change whose outcome is unknown may have been stored without a 200.
	checkCounter(s, acknowledged, len(acknowledged), len(acknowledged)+unknown)
	t.Logf("%d acknowledged, %d refused, %d unknown", len(acknowledged), refused, unknown)
	s.Shutdown()
}

// TestStorageKilledInACommit kills the storage plugin in mid-commit, so the outcome is unknown. The response must not be a 503, because
// clients retry after a 503. The test tries again if the machine was so busy that the commit had not been sent yet.
func TestStorageKilledInACommit(t *testing.T) {
	s := stationtest.Start(t, t.TempDir())
	c := stationtest.NewClient(t)
	for range 5 {
		testenv.Until(t, "the station accepts writes", func() bool {
			return stationtest.Get(t.Context(), c, s.URL+stationtest.CounterPath).Status == http.StatusOK
		})
		pid := s.Plugins()["storage-tsv"]
		if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Second/2, func() { _ = syscall.Kill(pid, syscall.SIGKILL) })
		a := stationtest.Get(t.Context(), c, s.URL+stationtest.CounterPath)
		if !strings.Contains(a.Body, `"code":"outcome_unknown"`) {
			t.Logf("got %d %s", a.Status, a.Body)
			continue
		}
		if a.Status != http.StatusGatewayTimeout {
			t.Errorf("got %d %s, want a 504", a.Status, a.Body)
		}
		s.Shutdown()
		return
	}
	t.Error("in five attempts, no commit was in flight when the storage plugin was killed")
}

// TestStopDrains signals the kernel's whole process group, as a terminal or service manager might. A call in flight must complete, and all
// three processes must exit cleanly. The test retries if the machine was so busy that the call might have finished before the signal.
func TestStopDrains(t *testing.T) {
	t.Parallel()
	for range 5 {
		if inTime := stopInACall(t); inTime || t.Failed() {
			return
		}
	}
	t.Fatal("in five attempts, the 1-second call always finished before the signal")
}

func stopInACall(t *testing.T) (inTime bool) {
	scripts, data := t.TempDir(), t.TempDir()
	slow := `function GET() local began = time.now() while time.now() - began < 1 do end return { count = state.incr("done") } end`
	if err := os.WriteFile(filepath.Join(scripts, "slow.lua"), []byte(slow), 0o600); err != nil {
		t.Fatal(err)
	}
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	s := stationtest.Launch(t, exec.Command(path, "serve", "--data", data, "--scripts", scripts, "--listen", "127.0.0.1:0"))
	plugins := s.Plugins()
	results := make(chan stationtest.Result, 1)
	go func() { results <- stationtest.Get(t.Context(), stationtest.NewClient(t), s.URL+"/objects/slow") }()
	testenv.Until(t, "the call has started", func() bool { return s.HasRunningCall("slow") || len(results) > 0 })
	if err := syscall.Kill(-s.Cmd.Process.Pid, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	inTime = len(results) == 0
	if a := <-results; a.Status != http.StatusOK || a.Count != 1 {
		t.Errorf("the call in flight returned %d %s", a.Status, a.Body)
	}
	<-s.Done
	if code := s.Cmd.ProcessState.ExitCode(); code != 0 {
		t.Errorf("the station exited with %d", code)
	}
	if log := s.Logs.String(); strings.Contains(log, "level=WARN") || strings.Contains(log, "level=ERROR") {
		t.Errorf("the station did not shut down cleanly:\n%s", log)
	}
	for name, pid := range plugins {
		testenv.Until(t, name+" exits", func() bool { return stationtest.Exited(pid) })
	}
	return inTime
}

// checkCounter runs CheckCounterAt on the bundled counter.
func checkCounter(s *stationtest.Station, acknowledged map[int]bool, least, most int) {
	s.T.Helper()
	s.CheckCounterAt(stationtest.CounterPath, acknowledged, least, most)
}

var (
	increments   = testenv.Size(300, 10_000)
	storageKills = testenv.Size(1, 5)
)
