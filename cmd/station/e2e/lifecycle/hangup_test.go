//go:build slow || external || browser || soak

package lifecycle_test

import (
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const slowScript = `function GET() local began = time.now() while time.now() - began < 0.5 do end return "done" end`

// TestHangup checks that a station shuts down cleanly when its terminal closes. In that case, the station receives two signals:
// one from the OS and one from the shell.
func TestHangup(t *testing.T) {
	t.Parallel()
	work, scripts := stationtest.WorkDir(t)
	if err := stationtest.WriteNew(scripts+"/slow.lua", slowScript); err != nil {
		t.Fatal(err)
	}
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP) // otherwise, if the tests run under nohup, the station would ignore SIGHUP too
	defer signal.Stop(hangups)
	s := stationtest.LaunchIn(t, work)
	results := make(chan stationtest.Result, 1)
	go func() { results <- stationtest.Get(t.Context(), stationtest.NewClient(t), s.URL+"/objects/slow") }()
	testenv.Until(t, "the call has started", func() bool { return s.HasRunningCall("slow") || len(results) > 0 })
	if err := s.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "the station logs its shutdown", func() bool { return strings.Contains(s.Logs.String(), "station is stopping") })
	if err := s.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	if a := <-results; a.Status != http.StatusOK {
		t.Errorf("the call in flight returned %d %s", a.Status, a.Body)
	}
	<-s.Done
	if s.Cmd.ProcessState.ExitCode() != 0 {
		t.Errorf("the station exited with %v", s.Cmd.ProcessState)
	}
}

// TestNohup checks that a station started with nohup outlives its terminal.
func TestNohup(t *testing.T) {
	t.Parallel()
	work, scripts := stationtest.WorkDir(t)
	if err := stationtest.WriteNew(scripts+"/slow.lua", slowScript); err != nil {
		t.Fatal(err)
	}
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("nohup", path, "serve", "--listen", "127.0.0.1:0")
	cmd.Dir = work
	s := stationtest.Launch(t, cmd)
	if err := s.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	for range 2 { // a station that is shutting down would reject the second call
		if a := stationtest.Get(t.Context(), stationtest.OneShotClient(), s.URL+"/objects/slow"); a.Status != http.StatusOK {
			t.Errorf("call after a hangup: %d %s", a.Status, a.Body)
		}
	}
	s.Shutdown()
}
