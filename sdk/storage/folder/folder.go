// Package folder creates and locks a storage plugin's data folder, and replaces files in a way that survives a
// power failure.
package folder

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/dbbasic/station/sdk/errs"
)

// Make is like os.MkdirAll, but the result survives a power failure.
func Make(dir string) error {
	parent := filepath.Dir(dir)
	if _, err := os.Stat(dir); err == nil {
		// An earlier process might have been killed between creating dir and syncing its parent. If the parent is
		// unreadable, assume that no such process created dir.
		if err := Sync(parent); !errors.Is(err, fs.ErrPermission) {
			return err
		}
		return nil
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := Make(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return Sync(parent)
}

// Sync makes a directory's entries durable.
func Sync(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// Rename is like os.Rename, but the result survives a power failure.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return Sync(filepath.Dir(to))
}

// ReplaceFile atomically replaces a file's content, and makes the file accessible only to the current user. After a
// power failure the file has either the old or the new content. The new content is durable once ReplaceFile returns
// nil.
func ReplaceFile(name string, b []byte) error {
	f, err := os.OpenFile(name+".new", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return Rename(f.Name(), name)
}

// WriteFile is like ReplaceFile, but streams the content from write and sets the file's permissions to mode. Its temporary file,
// ".NAME.RANDOM.tmp", has a unique name, so WriteFile is safe to use in a folder that other processes write to. If write returns an error,
// the existing file is unchanged and the temporary file is removed. If the process is killed, the temporary file is left behind.
func WriteFile(name string, mode fs.FileMode, write func(io.Writer) error) error {
	f, err := os.CreateTemp(filepath.Dir(name), "."+filepath.Base(name)+".*.tmp") // has mode 0600
	if err != nil {
		return err
	}
	err = write(f)
	if err == nil {
		err = errors.Join(f.Chmod(mode), f.Sync())
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err == nil {
		err = os.Rename(f.Name(), name)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // the first error explains more
		return err
	}
	return Sync(filepath.Dir(name))
}

const (
	lockWait = 5 * time.Second       // the lock holder may be about to exit
	lockPoll = 25 * time.Millisecond // interval between attempts
)

// Lock locks a data folder until the returned file is closed or the process exits. Lock writes the process ID to the lock
// file, so that other processes can report which process holds the lock.
func Lock(ctx context.Context, dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := flock(ctx, f); err != nil {
		if errors.Is(err, unix.EWOULDBLOCK) {
			pid, _ := os.ReadFile(f.Name()) // best effort: the process ID is only informational
			err = errs.New(errs.Unavailable, "folder_in_use", "The data folder %s is in use by process %s.",
				dir, strings.TrimSpace(string(pid)))
		}
		return nil, errors.Join(err, f.Close())
	}
	err = f.Truncate(0)
	if err == nil {
		_, err = fmt.Fprintln(f, os.Getpid())
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// flock locks f, or returns unix.EWOULDBLOCK after lockWait.
func flock(ctx context.Context, f *os.File) error {
	ctx, cancel := context.WithTimeout(ctx, lockWait)
	defer cancel()
	for {
		err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if !errors.Is(err, unix.EWOULDBLOCK) && !errors.Is(err, unix.EINTR) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(lockPoll):
		}
	}
}
