package pluginhost_test

import "golang.org/x/sys/unix"

// forgetDeathSignal undoes child.EndWithParent.
func forgetDeathSignal() error { return unix.Prctl(unix.PR_SET_PDEATHSIG, 0, 0, 0, 0) }
