//go:build slow || soak

package main_test

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestDev runs "station cluster dev" twice in the same folder. It checks that saving a file creates one new version on every
// station, and that all stations exit with the parent process, even if the parent is killed.
func TestDev(t *testing.T) {
	t.Parallel()
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	work, scripts := stationtest.WorkDir(t)
	for i, end := range []syscall.Signal{syscall.SIGINT, syscall.SIGKILL} {
		cmd := exec.Command(path, "cluster", "dev", "-n", "3", "--data", "here")
		cmd.Dir = work
		d, urls := launchDev(t, cmd, 3)
		text := "function GET() return '" + end.String() + "' end"
		if err := os.WriteFile(filepath.Join(scripts, "shared.lua"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		version := `"version":` + strconv.Itoa(i+1)
		for _, url := range urls {
			testenv.Until(t, "the file is live at "+url, func() bool {
				// Request the source, because a call would be forwarded to the object's home.
				a := stationtest.Get(t.Context(), http.DefaultClient, url+"/api/objects/shared/source")
				return strings.Contains(a.Body, end.String()) && strings.Contains(a.Body, version)
			})
		}
		all, err := stationtest.Children(d.Cmd.Process.Pid)
		if err != nil || len(all) < 3 {
			t.Fatalf("child processes = %v, %v; want at least 3", all, err)
		}
		if err := d.Signal(end); err != nil {
			t.Fatal(err)
		}
		<-d.Done
		if code := d.Cmd.ProcessState.ExitCode(); end == syscall.SIGINT && code != 0 {
			t.Errorf("exit code after an interrupt = %d, want 0", code)
		}
		for _, p := range all {
			testenv.Until(t, "all processes have exited", func() bool { return stationtest.Exited(p.PID) })
		}
	}
}
