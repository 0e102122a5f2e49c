//go:build !linux

package stationtest

import "syscall"

// endWithTest does nothing on this system.
func endWithTest(*syscall.SysProcAttr) {}
