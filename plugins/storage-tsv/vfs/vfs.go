// Package vfs abstracts the file system for the store. Durability is explicit in every operation, so that tests can
// simulate a power failure between any two operations.
package vfs

import (
	"bufio"
	"context"
	"errors"
	"io"
	"io/fs"
	"path"
	"syscall"
)

// FS is the file system interface that the store uses. Names are slash-separated and relative to the data folder. The
// error for a missing file satisfies errors.Is(err, fs.ErrNotExist).
//
// Written data is durable after File.Sync. Creating, removing or renaming a file is durable after SyncDir on its
// directory.
type FS interface {
	// Open opens a file in mode m.
	Open(name string, m Mode) (File, error)
	// Rename renames a file, replacing the target if it exists.
	Rename(from, to string) error
	Remove(name string) error
	// Mkdir creates a directory. It is not an error if the directory exists.
	Mkdir(name string) error
	// ReadDir returns the sorted names in a directory.
	ReadDir(name string) ([]string, error)
	// DirSize returns the total size of the files in a directory, in bytes.
	DirSize(name string) (int64, error)
	// Space returns the available and the total size of the disk in bytes. The total is 0 if the file system does not report one.
	Space() (free, total int64, err error)
	// Allocate makes a file occupy size bytes of the disk without changing its length. It creates the file if necessary. If the
	// system has no such operation, Allocate returns errors.ErrUnsupported.
	Allocate(name string, size int64) error
	// SyncDir opens and syncs a directory. A failed fsync returns a SyncError. Any other error means that no fsync was
	// attempted. The directory "." is always open.
	SyncDir(name string) error
	// SyncAll makes all written data and all directory changes durable. A failed sync returns a SyncError. If the
	// system has no such operation, SyncAll returns errors.ErrUnsupported.
	SyncAll() error
	// Lock locks the folder for this process. If another process holds the lock for longer than ctx allows, Lock
	// returns an errs.Unavailable error that identifies that process.
	Lock(ctx context.Context) error
	// Close releases the lock.
	Close() error
}

// File is an open file. It has no seek position, so all I/O uses explicit offsets.
type File interface {
	io.ReaderAt
	io.WriterAt
	Size() (int64, error)
	Truncate(size int64) error
	Sync() error // a failed fsync is a SyncError
	Close() error
}

// Mode specifies how a file is opened.
type Mode int

// Modes for FS.Open.
const (
	Read   Mode = iota // the file must exist
	Write              // created if missing
	Create             // created, or truncated if it exists
)

// SyncError reports a failed fsync. It is unknown which data reached the disk, and the fsync must not be retried.
type SyncError struct{ Err error }

func (e SyncError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e SyncError) Unwrap() error { return e.Err }

// UnlessMissing returns nil if err is fs.ErrNotExist, and err otherwise.
func UnlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Replace atomically replaces a file's content by writing, syncing and renaming a temporary file. It creates the parent
// directory if necessary. If named is true, it also syncs the directory to make the rename durable.
func Replace(fsys FS, name string, content []byte, named bool) error {
	temp := name + ".tmp"
	w, err := NewWriter(fsys, temp)
	if errors.Is(err, fs.ErrNotExist) {
		if err = fsys.Mkdir(path.Dir(name)); err == nil {
			w, err = NewWriter(fsys, temp)
		}
	}
	if err != nil {
		return err
	}
	if _, err = w.Write(content); err == nil {
		err = w.Finish()
	}
	if _, ok := errors.AsType[SyncError](err); ok {
		return err
	}
	if err != nil {
		w.Close()
		return errors.Join(err, fsys.Remove(temp))
	}
	if err := fsys.Rename(temp, name); err != nil || !named {
		return err
	}
	return fsys.SyncDir(path.Dir(name))
}

// Writer is a buffered, sequential file writer.
type Writer struct {
	Size int64 // bytes written so far
	f    File
	buf  *bufio.Writer
}

// NewWriter creates or truncates a file and returns a Writer for it.
func NewWriter(fsys FS, name string) (*Writer, error) {
	f, err := fsys.Open(name, Create)
	if err != nil {
		return nil, err
	}
	return &Writer{f: f, buf: bufio.NewWriterSize(io.NewOffsetWriter(f, 0), writeSize)}, nil
}

// writeSize is the buffer size of a Writer.
const writeSize = 64 << 10

// Write implements io.Writer.
func (w *Writer) Write(b []byte) (int, error) {
	n, err := w.buf.Write(b)
	w.Size += int64(n)
	return n, err
}

// Finish flushes, syncs and closes the file.
func (w *Writer) Finish() error {
	defer w.Close()
	if err := w.buf.Flush(); err != nil {
		return err
	}
	return w.f.Sync()
}

// Close closes the file without flushing it. Use it after Finish, or if the file is about to be removed.
func (w *Writer) Close() { _ = w.f.Close() }

// SyncFile makes the content of the named file durable.
func SyncFile(fsys FS, name string) error {
	f, err := fsys.Open(name, Write)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}

// ReadAll returns the content of a file, or nil, nil if the file does not exist.
func ReadAll(fsys FS, name string) ([]byte, error) {
	f, err := fsys.Open(name, Read)
	if err != nil {
		return nil, UnlessMissing(err)
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	b := make([]byte, size)
	return b, ReadFull(f, b, 0)
}

// ReadFull reads exactly len(b) bytes.
func ReadFull(r io.ReaderAt, b []byte, at int64) error {
	n, err := r.ReadAt(b, at)
	if n == len(b) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// IsFull reports whether an operation failed for lack of space and may be retried, which a failed fsync may not.
func IsFull(err error) bool {
	_, unsynced := errors.AsType[SyncError](err)
	return !unsynced && (errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT))
}

// ErrLink is returned by Mkdir if the name is a symbolic link that does not lead to a place inside the FS.
var ErrLink = errors.New("unusable symbolic link")

// Describe explains the cause of a failed file operation in terms that an operator can act on.
func Describe(err error) string {
	switch {
	case errors.Is(err, syscall.ENOSPC):
		return "The disk is full"
	case errors.Is(err, syscall.EDQUOT):
		return "The disk quota has been exceeded"
	case errors.Is(err, syscall.EROFS):
		return "The file system is read-only"
	case errors.Is(err, syscall.EIO):
		return "The disk failed"
	default:
		return "The data folder cannot be written to"
	}
}
