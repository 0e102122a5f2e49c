//go:build slow || external || browser || soak

package lifecycle_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestKilledTests checks that a killed test binary leaves no process behind, even a frozen one. The test runs itself in a child process,
// which starts a station without the harness, as some test scripts do.
func TestKilledTests(t *testing.T) {
	const workVariable = "TEST_STATION_KILLED_IN"
	binary, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	if work := os.Getenv(workVariable); work != "" { // the child process
		cmd := exec.Command(binary, "serve", "--listen", "127.0.0.1:0")
		cmd.Dir, cmd.Stdout, cmd.Stderr = work, os.Stdout, os.Stderr
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // otherwise Linux resumes the frozen station when it is orphaned
		t.Fatalf("the station exited: %v", cmd.Run())
	}

	t.Parallel()
	work := t.TempDir()
	if err := os.Mkdir(filepath.Join(work, "scripts"), 0o700); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestKilledTests$")
	cmd.Env = append(os.Environ(), workVariable+"="+work, stationtest.BinaryVariable+"="+binary)
	tests, err := stationtest.Run(cmd)
	if err != nil {
		t.Fatal(err)
	}
	kernel := stationOf(t, cmd.Process.Pid, binary)
	pids := stationtest.PluginsOf(t, kernel)
	pids["kernel"] = kernel
	if err := errors.Join(syscall.Kill(kernel, syscall.SIGSTOP), tests.Signal(syscall.SIGKILL)); err != nil {
		t.Fatal(err)
	}
	for name, pid := range pids {
		testenv.Until(t, name+" exits", func() bool { return stationtest.Exited(pid) })
	}
	<-tests.Done
}

// stationOf returns the ID of the child process that runs binary.
func stationOf(t *testing.T, parent int, binary string) int {
	t.Helper()
	children, err := stationtest.Children(parent)
	if err != nil {
		t.Fatal(err)
	}
	for _, child := range children {
		if child.Args[0] == binary {
			return child.PID
		}
	}
	t.Fatalf("no station among the processes %v", children)
	return 0
}
