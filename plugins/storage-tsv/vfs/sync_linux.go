package vfs

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// datasync syncs a file's data, size and block allocation, but not its timestamps. Retrying after EINTR is safe,
// because the kernel has not reported a result yet.
func datasync(f *os.File) error {
	for {
		if err := unix.Fdatasync(int(f.Fd())); err != unix.EINTR {
			return err
		}
	}
}

// reportsAll reports whether syncfs returns all writeback errors, as it does in Linux 5.8 and later.
var reportsAll = sync.OnceValue(func() bool {
	var u unix.Utsname
	var major, minor int
	if err := unix.Uname(&u); err != nil {
		return false
	}
	_, err := fmt.Sscanf(unix.ByteSliceToString(u.Release[:]), "%d.%d", &major, &minor)
	return err == nil && (major > 5 || major == 5 && minor >= 8)
})

// SyncAll syncs the file system that contains the data folder. It reports any writeback error on that file system since
// the folder was opened, no matter which file was affected.
func (f *osFS) SyncAll() error {
	if !reportsAll() || !f.oneDevice() {
		return errors.ErrUnsupported
	}
	for {
		if err := unix.Syncfs(int(f.top.Fd())); err != unix.EINTR {
			return unsynced(err)
		}
	}
}

// oneDevice reports whether the object folders are on the same device as the data folder. They might not be, because
// any folder can be a mount point.
func (f *osFS) oneDevice() bool {
	var first unix.Stat_t
	if unix.Fstat(int(f.top.Fd()), &first) != nil {
		return false
	}
	for _, name := range []string{"state", "logs", "versions", "files"} {
		var other unix.Stat_t
		if unix.Fstatat(int(f.top.Fd()), name, &other, 0) != nil || other.Dev != first.Dev {
			return false
		}
	}
	return true
}

func blockSize(disk *syscall.Statfs_t) int64 { return int64(disk.Frsize) } //nolint:unconvert // 32 bits on some CPUs

// Allocate implements FS.
func (f *osFS) Allocate(name string, size int64) error {
	h, err := f.root.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	for {
		if err := unix.Fallocate(int(h.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, size); err != unix.EINTR {
			return errors.Join(err, h.Close())
		}
	}
}
