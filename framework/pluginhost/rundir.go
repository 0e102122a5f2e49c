package pluginhost

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// runDir is a private folder for the sockets between a kernel and its plugins. The folder is in the system's temporary folder because Unix
// socket paths are limited to about 100 bytes. The owning kernel holds two locks. A lock on a file inside the folder shows that the folder
// is in use and was not left behind by a killed kernel. A lock on the folder itself keeps systemd-tmpfiles from deleting the sockets, which
// it would otherwise do after several days, even with PrivateTmp.
type runDir struct {
	path   string
	folder *os.File
	lock   *os.File
}

const lockName = "lock"

// maxParent is the maximum length of the temporary folder's path. It is the 104 bytes that the strictest systems allow
// for a socket path, minus what this package and go-plugin append: "/station-4294967295-1234567890",
// "/plugin-dir1234567890", "/plugin1234567890" and the terminating NUL.
const maxParent = 104 - 30 - 21 - 17 - 1

func newRunDir(parent string) (*runDir, error) {
	if len(parent) > maxParent {
		parent = "/tmp"
	}
	prefix := fmt.Sprintf("station-%d-", os.Getuid())
	sweep(parent, prefix)
	path, err := os.MkdirTemp(parent, prefix) // mode 0700
	if err != nil {
		return nil, err
	}
	r := &runDir{path: path}
	if err := r.acquireLocks(); err != nil {
		r.remove()
		return nil, err
	}
	return r, nil
}

func (r *runDir) acquireLocks() (err error) {
	r.folder, err = os.Open(r.path)
	if err != nil {
		return err
	}
	if err := unix.Flock(int(r.folder.Fd()), unix.LOCK_SH); err != nil {
		return err
	}
	// Lock the file before renaming it, so that sweep never finds an unlocked lock file.
	r.lock, err = os.CreateTemp(r.path, "new-")
	if err != nil {
		return err
	}
	if err := unix.Flock(int(r.lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return err
	}
	return os.Rename(r.lock.Name(), filepath.Join(r.path, lockName))
}

// sweep removes the folders whose owner has exited. It skips a folder without a lock file, which is either still being
// created or not a runDir.
func sweep(parent, prefix string) {
	old, err := filepath.Glob(filepath.Join(parent, prefix+"*"))
	if err != nil {
		return // Glob fails only on a malformed pattern, and leftover folders are harmless
	}
	for _, path := range old {
		info, err := os.Lstat(path)
		if err != nil || !info.IsDir() {
			continue
		}
		if stat, ok := info.Sys().(*syscall.Stat_t); !ok || int(stat.Uid) != os.Getuid() {
			continue // any user can create a folder with this name
		}
		f, err := os.OpenFile(filepath.Join(path, lockName), os.O_RDWR|unix.O_NOFOLLOW, 0)
		if err != nil {
			continue
		}
		if unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil {
			_ = os.RemoveAll(path) // a failed removal is retried at the next startup
		}
		_ = f.Close()
	}
}

func (r *runDir) remove() {
	_ = os.RemoveAll(r.path) // any leftovers are removed at the next startup
	_ = r.lock.Close()
	_ = r.folder.Close()
}
