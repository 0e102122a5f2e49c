package stationtest

import "syscall"

// endWithTest makes Linux kill a station when the test binary dies without running its cleanups.
func endWithTest(a *syscall.SysProcAttr) { a.Pdeathsig = syscall.SIGKILL }
