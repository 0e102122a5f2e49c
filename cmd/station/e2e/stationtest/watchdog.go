package stationtest

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
)

// watchdogScript waits until its standard input closes, which happens even if the test binary is killed. It then kills the processes whose
// environment names a path in the folder $1, and removes that folder. It searches again because a process may fork before it is killed.
// On a system without /proc, it finds no processes.
const watchdogScript = `read -r _
for _ in 1 2 3 4 5; do
	pids=$(grep -lsF "$1/" /proc/[0-9]*/environ | cut -d / -f 3)
	[ -n "$pids" ] || break
	kill -KILL $pids
done
rm -rf "$1"`

// startWatchdog starts a process that cleans up when stop is called or the test binary dies. It removes dir, and kills every process that
// the tests have started since, even one that is frozen or was started by a shell. A process is found by an inherited variable. Test
// scripts do not inherit it, but their $STATION is also a path in dir.
func startWatchdog(dir string) (stop func() error, err error) {
	cmd := exec.Command("/bin/sh", "-c", watchdogScript, "watchdog", dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // survive a signal to the tests' process group, such as Ctrl-C
	lifeline, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	stop = func() error { return errors.Join(lifeline.Close(), cmd.Wait()) }
	return stop, os.Setenv("TEST_STATION_WATCHDOG", dir+"/")
}
