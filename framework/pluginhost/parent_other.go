//go:build unix && !linux

package pluginhost

import "syscall"

// endWithParent does nothing on this system. A plugin that is frozen when its kernel is killed exits once it resumes.
func endWithParent(*syscall.SysProcAttr) {}
