package vfs

import (
	"errors"
	"io/fs"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// These tests verify that osFS really makes the sync system calls. They sync targets that the Linux kernel rejects:
// files in /proc (EINVAL) and O_PATH descriptors (EBADF).

func TestFilesAndFoldersAreSynced(t *testing.T) {
	root, err := os.OpenRoot("/proc/self")
	if err != nil {
		t.Skipf("/proc is not available: %v", err)
	}
	f := &osFS{root: root}
	defer func() { _ = f.Close() }()
	if err := f.SyncDir("task"); !errors.Is(err, unix.EINVAL) {
		t.Errorf("SyncDir: %v, want EINVAL from the kernel", err)
	} else if _, failed := errors.AsType[SyncError](err); !failed {
		t.Error("a failed fsync did not return a SyncError")
	}
	err = f.SyncDir("nowhere")
	if _, failed := errors.AsType[SyncError](err); failed || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("SyncDir of a missing folder: got %v, want fs.ErrNotExist and no SyncError", err)
	}
	h, err := f.Open("status", Read)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = h.Close() }()
	if err := h.Sync(); !errors.Is(err, unix.EINVAL) {
		t.Errorf("Sync: %v, want EINVAL from the kernel", err)
	}
}

func TestFileSystemIsSynced(t *testing.T) {
	dir := t.TempDir()
	f, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	for _, name := range []string{"state", "logs", "versions", "files"} {
		if err := f.Mkdir(name); err != nil {
			t.Fatal(err)
		}
	}
	if !reportsAll() {
		t.Skip("SyncAll requires Linux 5.8 or later")
	}
	if err := f.SyncAll(); err != nil {
		t.Errorf("SyncAll: %v", err)
	}
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	named := &osFS{top: os.NewFile(uintptr(fd), dir)}
	defer func() { _ = named.top.Close() }()
	if err := named.SyncAll(); !errors.Is(err, unix.EBADF) {
		t.Errorf("SyncAll: %v, want EBADF from the kernel", err)
	}
}
