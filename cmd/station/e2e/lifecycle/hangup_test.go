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
)

const lingering = `function GET() local began = time.now() while time.now() - began < 0.5 do end return "done" end`

// TestHangup: a station whose terminal is closed ends in order. It gets two signals then, from the system and the shell.
func TestHangup(t *testing.T) {
	t.Parallel()
	work, scripts := stationtest.WorkDir(t)
	if err := stationtest.WriteNew(scripts+"/slow.lua", lingering); err != nil {
		t.Fatal(err)
	}
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP) // else nohup, which may have started the tests, would have started the station
	defer signal.Stop(hangups)
	s := stationtest.LaunchIn(t, work)
	answers := make(chan stationtest.Result, 1)
	go func() { answers <- stationtest.Get(t.Context(), stationtest.NewClient(t), s.URL+"/objects/slow") }()
	stationtest.Until(t, "the call runs, or has ended", func() bool { return s.HasRunningCall("slow") || len(answers) > 0 })
	if err := s.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	stationtest.Until(t, "the station says that it ends", func() bool { return strings.Contains(s.Logs.String(), "station is stopping") })
	if err := s.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	if a := <-answers; a.Status != http.StatusOK {
		t.Errorf("the open call was answered with %d %s", a.Status, a.Body)
	}
	if <-s.Done; s.Cmd.ProcessState.ExitCode() != 0 {
		t.Errorf("the station ended with %v", s.Cmd.ProcessState)
	}
}

// TestNohup: a station that nohup has started outlives its terminal.
func TestNohup(t *testing.T) {
	t.Parallel()
	work, scripts := stationtest.WorkDir(t)
	if err := stationtest.WriteNew(scripts+"/slow.lua", lingering); err != nil {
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
	for range 2 { // one that ended would not take the second call
		if a := stationtest.Get(t.Context(), stationtest.OneShotClient(), s.URL+"/objects/slow"); a.Status != http.StatusOK {
			t.Errorf("after a hangup a call is answered with %d %s", a.Status, a.Body)
		}
	}
	s.Shutdown()
}
