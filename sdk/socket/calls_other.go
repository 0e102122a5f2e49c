//go:build !linux || race

package socket

import (
	"errors"
	"syscall"
)

// Raw system calls are used only on Linux, and only without the race detector. The detector relies on package syscall to
// report that a write happens before the corresponding read.

func read(fd uintptr, b []byte) (int, error)  { return retry(syscall.Read, fd, b) }
func write(fd uintptr, b []byte) (int, error) { return retry(syscall.Write, fd, b) }

func retry(call func(int, []byte) (int, error), fd uintptr, b []byte) (int, error) {
	for {
		if n, err := call(int(fd), b); !errors.Is(err, syscall.EINTR) {
			return max(n, 0), err
		}
	}
}
