package stationtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// ResidentBytes returns a process's resident memory size, or 0 if the size is unknown.
func ResidentBytes(pid int) int64 {
	out, err := exec.Command("ps", "-o", "rss=", "-p", strconv.Itoa(pid)).Output()
	if err != nil {
		return 0
	}
	kib, _ := strconv.ParseInt(strings.TrimSpace(string(out)), 10, 64)
	return kib << 10
}

// PluginPID returns a plugin's process ID, or 0 if the plugin is not running.
func (s *Station) PluginPID(name string) int {
	s.T.Helper()
	all, err := Children(s.Cmd.Process.Pid)
	if err != nil {
		s.T.Fatal(err)
	}
	for _, p := range all {
		if strings.HasSuffix(strings.Join(p.Args, " "), name) {
			return p.PID
		}
	}
	return 0
}

// OpenFiles returns the number of open files per process name, or nil if the system does not report it.
func OpenFiles(pids map[string]int) map[string]int {
	all := map[string]int{}
	for name, pid := range pids {
		list, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
		if err != nil {
			return nil
		}
		all[name] = len(list)
	}
	return all
}

// StartWithScripts starts a station with the bundled scripts and additional ones, given as pairs of name and source.
func StartWithScripts(t *testing.T, scripts ...string) *Station {
	t.Helper()
	return LaunchIn(t, WorkDirWith(t, scripts...))
}

// WorkDirWith is like WorkDir, but adds scripts, given as pairs of name and source.
func WorkDirWith(t *testing.T, scripts ...string) string {
	t.Helper()
	work, folder := WorkDir(t)
	for i := 0; i < len(scripts); i += 2 {
		if err := os.WriteFile(filepath.Join(folder, scripts[i]+".lua"), []byte(scripts[i+1]), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return work
}

// CPUTime returns the CPU time that the processes have used, or 0 if the system does not report it.
func CPUTime(pids map[string]int) (sum time.Duration) {
	for _, pid := range pids {
		clock := int32(^pid<<3 | 2) // as clock_getcpuclockid(3) computes it on Linux; /proc would round to 10 ms
		var used unix.Timespec
		if err := unix.ClockGettime(clock, &used); err != nil {
			return 0
		}
		sum += time.Duration(used.Nano())
	}
	return sum
}

// HelloPath is the URL path of the bundled hello object.
const HelloPath = "/objects/tutorial_01_hello"

// PIDs returns the process IDs of the kernel and its plugins by name.
func (s *Station) PIDs() map[string]int {
	s.T.Helper()
	m := s.Plugins()
	m["kernel"] = s.Cmd.Process.Pid
	return m
}
