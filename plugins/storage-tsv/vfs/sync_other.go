//go:build unix && !linux

package vfs

import (
	"errors"
	"os"
)

func datasync(f *os.File) error { return f.Sync() }

// SyncAll implements FS. It is not supported on this platform.
func (f *osFS) SyncAll() error { return errors.ErrUnsupported }
