//go:build unix

package vfs

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/dbbasic/station/sdk/storage/folder"
)

// osFS implements FS on a real directory. os.Root confines all file access to that directory.
type osFS struct {
	dir  string
	root *os.Root
	top  *os.File // the directory, kept open so that the sync after a rename cannot fail for lack of a descriptor
	lock *os.File
}

// Open returns an FS rooted at dir. It creates dir and its parents if necessary.
func Open(dir string) (FS, error) {
	if err := folder.Make(filepath.Clean(dir)); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	top, err := root.Open(".")
	if err != nil {
		return nil, errors.Join(err, root.Close())
	}
	return &osFS{dir: dir, root: root, top: top}, nil
}

func (f *osFS) Open(name string, m Mode) (File, error) {
	flags := [...]int{Read: os.O_RDONLY, Write: os.O_RDWR | os.O_CREATE, Create: os.O_RDWR | os.O_CREATE | os.O_TRUNC}
	h, err := f.root.OpenFile(name, flags[m], 0o600)
	if err != nil {
		return nil, err
	}
	return osFile{h}, nil
}

func (f *osFS) Rename(from, to string) error { return f.root.Rename(from, to) }

func (f *osFS) Remove(name string) error { return f.root.Remove(name) }

func (f *osFS) Mkdir(name string) error {
	if err := f.root.Mkdir(name, 0o700); !errors.Is(err, fs.ErrExist) {
		return err
	}
	if _, err := f.root.Stat(name); err != nil { // the name exists, so only its target can be out of reach
		return errors.Join(ErrLink, err)
	}
	return nil
}

func (f *osFS) ReadDir(name string) ([]string, error) {
	d, err := f.root.Open(name)
	if err != nil {
		return nil, err
	}
	names, err := d.Readdirnames(-1)
	slices.Sort(names)
	return names, errors.Join(err, d.Close())
}

func (f *osFS) DirSize(name string) (size int64, err error) {
	d, err := f.root.Open(name)
	if err != nil {
		return 0, err
	}
	files, err := d.Readdir(-1)
	for _, i := range files {
		size += i.Size()
	}
	return size, errors.Join(err, d.Close())
}

func (f *osFS) Space() (free, total int64, err error) {
	var disk syscall.Statfs_t
	err = syscall.Fstatfs(int(f.top.Fd()), &disk)
	return int64(disk.Bavail) * blockSize(&disk), int64(disk.Blocks) * blockSize(&disk), err
}

func (f *osFS) SyncDir(name string) error {
	if name == "." {
		return unsynced(f.top.Sync())
	}
	d, err := f.root.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(unsynced(d.Sync()), d.Close())
}

func unsynced(err error) error {
	if err != nil {
		return SyncError{Err: err}
	}
	return nil
}

func (f *osFS) Lock(ctx context.Context) (err error) {
	f.lock, err = folder.Lock(ctx, f.dir)
	return err
}

func (f *osFS) Close() error {
	err := errors.Join(f.top.Close(), f.root.Close())
	if f.lock != nil {
		err = errors.Join(err, f.lock.Close()) // releases the lock
	}
	return err
}

// osFile is an open file of an osFS.
type osFile struct{ *os.File }

func (f osFile) Size() (int64, error) {
	i, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return i.Size(), nil
}

func (f osFile) Sync() error { return unsynced(datasync(f.File)) }
