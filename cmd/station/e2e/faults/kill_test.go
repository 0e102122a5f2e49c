package faults_test

import (
	"context"
	"maps"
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

// TestServe is the first command of the README, but for the port, the folders and a
// station.hcl that may lie in the checkout: three processes answer, and what they count
// survives them.
func TestServe(t *testing.T) {
	work, _ := stationtest.WorkDir(t)
	file := filepath.Join(work, "station.hcl")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	goRun := func() *exec.Cmd {
		cmd := exec.Command("go", "run", "./cmd/station", "serve", "--config", file, "--listen", "127.0.0.1:0")
		cmd.Dir = stationtest.Root
		return cmd
	}
	s := stationtest.Launch(t, goRun())
	// Go run is the parent of the kernel, and passes no signal on.
	kernel := kernelOf(t, s.Cmd.Process.Pid)
	plugins := stationtest.PluginsOf(t, kernel)
	if got := slices.Sorted(maps.Keys(plugins)); !slices.Equal(got, []string{"storage-tsv", "transport-http"}) {
		t.Errorf("the kernel runs the plugins %v; want storage-tsv and transport-http", got)
	}
	c := stationtest.NewClient(t)
	for want := 1; want <= 3; want++ {
		if a := stationtest.Get(t.Context(), c, s.URL+stationtest.CounterPath); a.Status != http.StatusOK || a.Count != want {
			t.Fatalf("call %d gave %d %s", want, a.Status, a.Body)
		}
	}
	if err := syscall.Kill(kernel, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	<-s.Done
	for name, pid := range plugins {
		stationtest.Until(t, name+" ends", func() bool { return stationtest.Exited(pid) })
	}

	again := stationtest.Launch(t, goRun())
	if a := stationtest.Get(t.Context(), c, again.URL+stationtest.CounterPath); a.Status != http.StatusOK || a.Count != 4 {
		t.Errorf("after a restart the counter gives %d %s, want 4", a.Status, a.Body)
	}
	if err := syscall.Kill(kernelOf(t, again.Cmd.Process.Pid), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	<-again.Done
}

// TestIncrements counts from many connections at once: no increment is lost
// and none is answered twice.
func TestIncrements(t *testing.T) { countIncrements(t, nil) }

func countIncrements(t *testing.T, flags []string) {
	s := stationtest.Start(t, t.TempDir(), flags...)
	var n atomic.Int64
	began := time.Now()
	all := runLoad(s, func() bool { return n.Add(1) <= int64(increments) })
	t.Logf("%d increments over %d connections in %v", len(all), stationtest.Connections, time.Since(began).Round(time.Millisecond))
	seen := map[int]bool{}
	for _, a := range all {
		if a.Status != http.StatusOK || seen[a.Count] {
			t.Fatalf("answer %d %s; every one must be a 200 with a count of its own", a.Status, a.Body)
		}
		seen[a.Count] = true
	}
	if got := s.StoredCount(); got != increments || len(all) != increments {
		t.Errorf("%d answers, and the count is %d; want %d", len(all), got, increments)
	}
	s.Shutdown()
}

// TestKernelKilled kills the kernel under load: whatever was answered with a
// 200 is in the state and in the log afterwards, and no plugin outlives it.
func TestKernelKilled(t *testing.T) { killKernel(t, nil) }

func killKernel(t *testing.T, flags []string) {
	data := t.TempDir()
	acknowledged := map[int]bool{}
	for kill := 1; kill <= kernelKills; kill++ {
		s := stationtest.Start(t, data, flags...)
		plugins := s.Plugins()
		if len(plugins) != 2 {
			t.Fatalf("the plugins are %v", plugins)
		}
		time.AfterFunc(time.Duration(100+50*kill)*time.Millisecond, s.Kill)
		for _, a := range runLoad(s, func() bool { return true }) {
			switch {
			case a.Status == 0:
			case strings.Contains(a.Body, `"code":"outcome_unknown"`): // by a transport that outlived its kernel for a moment
			case a.Status != http.StatusOK || acknowledged[a.Count]:
				t.Fatalf("kill %d: answer %d %s; want a 200 with a count of its own", kill, a.Status, a.Body)
			default:
				acknowledged[a.Count] = true
			}
		}
		<-s.Done
		for name, pid := range plugins {
			stationtest.Within(t, name+" ends after its kernel", stationtest.Until(t, name+" ends", func() bool { return stationtest.Exited(pid) }), time.Second)
		}
		began := time.Now()
		s = stationtest.Start(t, data, flags...)
		stationtest.Within(t, "the next start", time.Since(began), 2*time.Second)
		checkCounter(s, acknowledged, len(acknowledged), -1)
		s.Shutdown()
	}
}

// TestStorageKilled kills the storage plugin under load. Answers are a 200, a 503 where
// nothing was changed, or a 504 where that is not known, and the count is what the log says.
func TestStorageKilled(t *testing.T) {
	t.Parallel()
	killStorage(t, "storage-tsv", nil)
}

func killStorage(t *testing.T, program string, flags []string) {
	s := stationtest.Start(t, t.TempDir(), flags...)
	var stop atomic.Bool
	answers := make(chan []stationtest.Result)
	var asked atomic.Int64 // increments, answered or not
	go func() { answers <- runLoad(s, func() bool { asked.Add(1); return !stop.Load() }) }()
	probe := stationtest.NewClient(t)
	up, before := time.Now(), int64(0)
	for kill := 1; kill <= storageKills; kill++ {
		// A plugin that died within a second of its start would meet back-off.
		stationtest.Until(t, "the plugin has served under load for a while", func() bool {
			return time.Since(up) > 1200*time.Millisecond && asked.Load() > before+1000
		})
		before = asked.Load()
		pid := s.Plugins()[program]
		if pid == 0 {
			t.Fatal("the storage plugin does not run")
		}
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		stationtest.Until(t, "another storage plugin runs", func() bool { p := s.Plugins()[program]; return p != 0 && p != pid })
		// The log is read from storage; state that is warm is answered without it.
		stationtest.Until(t, "the counter's log answers", func() bool {
			return stationtest.Get(t.Context(), probe, s.URL+"/api"+stationtest.CounterPath+"/logs?limit=1").Status == http.StatusOK
		})
		stationtest.Within(t, "answering again after a kill", time.Since(began), 2*time.Second)
		up = time.Now()
	}
	stop.Store(true)
	acknowledged, refused, unknown := map[int]bool{}, 0, 0
	for _, a := range <-answers {
		switch {
		case a.Status == http.StatusGatewayTimeout && strings.Contains(a.Body, `"code":"outcome_unknown"`):
			unknown++
		case a.Status == http.StatusServiceUnavailable:
			refused++
		case a.Status != http.StatusOK || acknowledged[a.Count]:
			t.Fatalf("answer %d %s; want a 503, a 504, or a 200 with a count of its own", a.Status, a.Body)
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

// TestStorageKilledInACommit: nobody knows then whether the change is stored. The answer
// must be no 503, which clients repeat. It is tried again where the machine was so busy that
// the change had not been sent yet.
func TestStorageKilledInACommit(t *testing.T) {
	s := stationtest.Start(t, t.TempDir())
	c := stationtest.NewClient(t)
	for range 5 {
		stationtest.Until(t, "the station takes changes", func() bool {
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
	t.Error("five times no change was on its way when the storage was killed")
}

// TestStopDrains sends the signal to the kernel's whole process group, as a
// terminal or a service manager may: a call in flight is answered, everything ends
// in order, and then all three processes are gone. It does so again where the machine was
// so busy that the call may have ended before the signal.
func TestStopDrains(t *testing.T) {
	t.Parallel()
	for range 5 {
		if inTime := stopInACall(t); inTime || t.Failed() {
			return
		}
	}
	t.Fatal("five times a call of 1 s had ended before the signal")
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
	answers := make(chan stationtest.Result, 1)
	go func() { answers <- stationtest.Get(t.Context(), stationtest.NewClient(t), s.URL+"/objects/slow") }()
	stationtest.Until(t, "the call runs, or has ended", func() bool { return s.HasRunningCall("slow") || len(answers) > 0 })
	if err := syscall.Kill(-s.Cmd.Process.Pid, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	inTime = len(answers) == 0
	if a := <-answers; a.Status != http.StatusOK || a.Count != 1 {
		t.Errorf("the call in flight gave %d %s", a.Status, a.Body)
	}
	<-s.Done
	if code := s.Cmd.ProcessState.ExitCode(); code != 0 {
		t.Errorf("the station exited with %d", code)
	}
	if log := s.Logs.String(); strings.Contains(log, "level=WARN") || strings.Contains(log, "level=ERROR") {
		t.Errorf("the station did not end in order:\n%s", log)
	}
	for name, pid := range plugins {
		stationtest.Until(t, name+" ends", func() bool { return stationtest.Exited(pid) })
	}
	return inTime
}

// checkCounter compares the bundled counter with what was answered, see checkCounterAt.
func checkCounter(s *stationtest.Station, acknowledged map[int]bool, least, most int) {
	s.T.Helper()
	s.CheckCounterAt(stationtest.CounterPath, acknowledged, least, most)
}

var (
	increments   = testenv.Size(300, 10_000)
	kernelKills  = testenv.Size(1, 10)
	storageKills = testenv.Size(1, 5)
)

// kernelOf gives the station that a go run started, 0 while there is none.
func kernelOf(t *testing.T, parent int) int {
	t.Helper()
	all, err := stationtest.Children(parent)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range all {
		if len(p.Args) > 1 && p.Args[1] == "serve" {
			return p.PID
		}
	}
	return 0
}

// runLoad sends GETs of the counter from many connections while more says so. A
// worker whose request gets no answer stops.
func runLoad(s *stationtest.Station, more func() bool) []stationtest.Result {
	var mu sync.Mutex
	var all []stationtest.Result
	var wg sync.WaitGroup
	c := stationtest.NewClient(s.T)
	for range stationtest.Connections {
		wg.Go(func() {
			var mine []stationtest.Result
			for more() {
				a := stationtest.Get(context.Background(), c, s.URL+stationtest.CounterPath)
				mine = append(mine, a)
				if a.Status == 0 {
					break
				}
			}
			mu.Lock()
			defer mu.Unlock()
			all = append(all, mine...)
		})
	}
	wg.Wait()
	return all
}
