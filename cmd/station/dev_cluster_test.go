//go:build slow || soak

package main_test

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestDev runs a cluster in one terminal, twice in one folder. A file that is saved is one new
// version on all of its stations, and all end with the process, also if that is killed.
func TestDev(t *testing.T) {
	t.Parallel()
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	work, scripts := stationtest.WorkDir(t)
	for _, end := range []syscall.Signal{syscall.SIGINT, syscall.SIGKILL} {
		cmd := exec.Command(path, "dev", "-n", "3", "--data", "here")
		cmd.Dir = work
		d, urls := launchDev(t, cmd, 3)
		text := "function GET() return '" + end.String() + "' end"
		if err := os.WriteFile(filepath.Join(scripts, "shared.lua"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		version := map[syscall.Signal]string{syscall.SIGINT: `"version":1`, syscall.SIGKILL: `"version":2`}[end]
		for _, url := range urls {
			stationtest.Until(t, "the file is live at "+url, func() bool {
				a := stationtest.Get(t.Context(), http.DefaultClient, url+"/api/objects/shared/source") // a call is answered by one of them for all
				return strings.Contains(a.Body, end.String()) && strings.Contains(a.Body, version)
			})
		}
		all, err := stationtest.Children(d.Cmd.Process.Pid)
		if err != nil || len(all) < 3 {
			t.Fatalf("there are the processes %v, %v", all, err)
		}
		if err := d.Signal(end); err != nil {
			t.Fatal(err)
		}
		<-d.Done
		if code := d.Cmd.ProcessState.ExitCode(); end == syscall.SIGINT && code != 0 {
			t.Errorf("an interrupt gives the exit code %d", code)
		}
		for _, p := range all {
			stationtest.Until(t, "all processes have ended", func() bool { return stationtest.Exited(p.PID) })
		}
	}
}
