//go:build unix && !linux

package vfs

import (
	"errors"
	"os"
	"syscall"
)

func datasync(f *os.File) error { return f.Sync() }

// SyncAll implements FS. It is not supported on this platform.
func (f *osFS) SyncAll() error { return errors.ErrUnsupported }

func blockSize(disk *syscall.Statfs_t) int64 { return int64(disk.Bsize) }

// Allocate implements FS. It is not supported on this platform.
func (f *osFS) Allocate(string, int64) error { return errors.ErrUnsupported }
