// Package vfs is the file system as the store sees it: what is durable, and when, is
// said by each operation, so that tests can cut the power between any two of them.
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

// FS is all that the store asks of a file system. Names are slash-separated
// and relative to the data folder. An error of a missing file satisfies
// errors.Is(err, fs.ErrNotExist). What is written is durable after Sync of the
// file; that a name exists, is gone or leads to another file, after SyncDir of
// its directory.
type FS interface {
	// Open opens a file in the mode.
	Open(name string, m Mode) (File, error)
	// Rename replaces the file to, if there is one.
	Rename(from, to string) error
	Remove(name string) error
	// Mkdir makes one directory; one that exists is no error.
	Mkdir(name string) error
	// ReadDir gives the names in a directory, sorted.
	ReadDir(name string) ([]string, error)
	// DirSize gives the bytes of the files in a directory.
	DirSize(name string) (int64, error)
	// SyncDir opens a directory and syncs it. A failed fsync is a SyncError; any
	// other error says that none was tried. "." is open already.
	SyncDir(name string) error
	// SyncAll makes durable everything that was written and all names, at once. A failed sync is a SyncError.
	// Where the system cannot, the error is errors.ErrUnsupported.
	SyncAll() error
	// Lock takes the folder for this process. Where another one holds it for longer than
	// ctx allows, the error is errs.Unavailable and says which.
	Lock(ctx context.Context) error
	// Close releases the lock.
	Close() error
}

// File is an open file. Offsets are explicit: there is no position.
type File interface {
	io.ReaderAt
	io.WriterAt
	Size() (int64, error)
	Truncate(size int64) error
	Sync() error // a failed fsync is a SyncError
	Close() error
}

// Mode is how a file is opened.
type Mode int

// The modes.
const (
	Read   Mode = iota // the file must exist
	Write              // made if missing
	Create             // created, or emptied if it exists
)

// SyncError is a failed fsync: nobody knows what it kept, and it is never repeated.
type SyncError struct{ Err error }

func (e SyncError) Error() string { return e.Err.Error() }

// Unwrap gives the cause.
func (e SyncError) Unwrap() error { return e.Err }

// UnlessMissing gives an error, but none of a file that is not there.
func UnlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Replace gives a file a new content by writing a temporary file, synced, and
// renaming it, in a directory that it makes where it is missing. Where named,
// the new name is made durable too.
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

// Writer writes a file from its beginning to its end.
type Writer struct {
	Size int64 // what was written
	f    File
	buf  *bufio.Writer
}

// NewWriter creates or empties a file.
func NewWriter(fsys FS, name string) (*Writer, error) {
	f, err := fsys.Open(name, Create)
	if err != nil {
		return nil, err
	}
	return &Writer{f: f, buf: bufio.NewWriterSize(io.NewOffsetWriter(f, 0), writeSize)}, nil
}

// writeSize is how many bytes a Writer writes at a time.
const writeSize = 64 << 10

// Write implements io.Writer.
func (w *Writer) Write(b []byte) (int, error) {
	n, err := w.buf.Write(b)
	w.Size += int64(n)
	return n, err
}

// Finish makes durable what was written, and closes the file.
func (w *Writer) Finish() error {
	defer w.Close()
	if err := w.buf.Flush(); err != nil {
		return err
	}
	return w.f.Sync()
}

// Close closes a file that is going to be removed, or was finished.
func (w *Writer) Close() { _ = w.f.Close() }

// SyncFile makes durable what a file holds.
func SyncFile(fsys FS, name string) error {
	f, err := fsys.Open(name, Write)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}

// ReadAll reads a whole file; of a missing one it gives nil.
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

// Says names the cause of a failed file operation in words that tell an
// operator what to do.
func Says(err error) string {
	switch {
	case errors.Is(err, syscall.ENOSPC):
		return "The disk is full"
	case errors.Is(err, syscall.EDQUOT):
		return "The disk quota is used up"
	case errors.Is(err, syscall.EROFS):
		return "The file system is read-only"
	case errors.Is(err, syscall.EIO):
		return "The disk failed"
	default:
		return "The storage cannot write its files"
	}
}
