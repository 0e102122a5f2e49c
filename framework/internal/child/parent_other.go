//go:build unix && !linux

package child

import "syscall"

// EndWithParent does nothing on this system. A child outlives a killed station until it notices that its pipes are closed.
func EndWithParent(*syscall.SysProcAttr) {}
