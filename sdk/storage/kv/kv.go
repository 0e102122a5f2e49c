// Package kv implements storage.Storage on top of any ordered, transactional key-value database. A plugin author
// implements DB, and Store provides the rest. Package kvtest tests a DB on its own, and package storagetest tests the
// resulting storage.
//
//	func main() {
//		sdk.Serve(kv.New(kv.Options{Info: plugin.Info{Name: "bolt", Version: "1"}, Open: open}))
//	}
//
//	func open(dir string, v plugin.Values) (kv.DB, error) { … }
//
// See docs/how-to/storage-plugin.md for a complete example. The package caches nothing, so every read comes from the
// database. DESIGN.md in this directory explains the row layout.
package kv

import (
	"errors"
	"io/fs"
	"log/slog"
	"syscall"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
)

// Maximum sizes of the keys and values that a Store writes, in bytes.
const (
	MaxKeySize   = 600
	MaxValueSize = 64 << 20
)

// DB is an open database: a map from byte-string keys to byte-string values, sorted bytewise by key. A Store never
// writes an empty key or value, and never exceeds MaxKeySize or MaxValueSize. A database with lower limits returns an
// error from Put when those limits are exceeded.
//
// View is called concurrently, including during an Update. Update is called by one goroutine at a time, and may wait
// for running Views to finish. Transactions are never nested. The Store does no slow work in a transaction and keeps no
// transaction open between calls; for example, the Store streams a file using many short transactions.
type DB interface {
	// View calls f once with a snapshot of the database as of the last successful Update. Concurrent writes are not
	// visible to f. View returns the error from f unchanged.
	View(f func(Reader) error) error

	// Update calls f once and applies its writes atomically. If Update returns nil, the writes must have been synced to
	// disk, so that they survive a power failure, and must be visible to every later View.
	//
	// If f returns an error, Update rolls back and returns that error unchanged.
	//
	// If the database itself fails, Update returns errs.Unavailable only if it is certain that nothing was written and
	// that the database is still usable, as with a full disk. After any other error, especially a failed sync, the
	// state on disk is unknown. The Store then exits the process, and the next process reopens the database. Update
	// must never retry a sync.
	Update(f func(Writer) error) error

	// Close closes the database. It is never called during a transaction.
	Close() error
}

// Reader reads from a snapshot of the database. It may be used only by the goroutine that runs the transaction
// function, and only until that function returns.
type Reader interface {
	// Get returns the value of key, or nil if there is none. The value must not be modified, and is valid until the
	// transaction ends.
	Get(key []byte) ([]byte, error)

	// Range calls the use function for each key in [from, to) until that function returns false. Keys are visited in
	// ascending bytewise order, or descending if down is set. The range is empty if from >= to. The cost must depend on
	// the number of rows visited, not on the size of the database.
	//
	// The key and value are valid only until the use function returns. That function never calls Put or Delete.
	Range(from, to []byte, down bool, use func(key, value []byte) bool) error
}

// Writer reads and modifies the database. Get and Range see the transaction's own writes.
type Writer interface {
	Reader

	// Put sets the value of key, replacing any previous value. The caller does not modify key or value until the
	// transaction ends, but may reuse them afterward.
	Put(key, value []byte) error

	// Delete removes key. It is not an error if the key does not exist.
	Delete(key []byte) error
}

// Prefetcher is an optional interface for a Reader or Writer whose reads are slow, for example because they cross a network.
type Prefetcher interface {
	// Prefetch announces that Get is about to be called for each key, so that the database can read them all at once. It
	// must not change what Get returns.
	Prefetch(keys [][]byte) error
}

// Options configures a Store.
type Options struct {
	// Info holds the plugin's name, version and options. New sets Info.Kind and adds storage.LogOptions, which the
	// Store enforces.
	Info plugin.Info

	// Open opens the database in dir, creating the database if necessary. The directory already exists, and v holds the
	// values of Info.Options.
	//
	// The Store locks the directory before calling Open, so no other station is using the directory. After Open returns,
	// the Store syncs the directory.
	Open func(dir string, v plugin.Values) (DB, error)

	// External indicates that the database is outside the data folder, for example on a server. In that case, the Store does not touch the
	// folder, and Open must lock out other stations unless Info.Shared is set (see SharedDB).
	External bool

	// Log receives reports about damaged data and cleanup. The default is slog.Default, which writes to the station's
	// log in a program that calls sdk.Serve.
	Log *slog.Logger

	// End is called after an error that leaves the database in an unknown state. The default logs the error and exits
	// with status 1. Tests can override it; the Store rejects all further calls either way.
	End func(error)
}

// DiskFull converts a write error caused by a full disk to errs.Unavailable, and returns other errors unchanged. Call DiskFull
// in DB.Update if such a failed write leaves the committed data intact. DiskFull does not convert a failed sync, whose
// outcome is unknown.
func DiskFull(err error) error {
	write, ok := errors.AsType[*fs.PathError](err)
	if ok && write.Op == "write" && (errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EFBIG)) {
		return errs.Wrap(errs.Unavailable, "kv.Update", err, "The disk is full, so nothing was stored.")
	}
	return err
}
