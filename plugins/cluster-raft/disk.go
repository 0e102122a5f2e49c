package clusterraft

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/dbbasic/station/sdk/errs"
)

// disk stores the Raft log and snapshots in a folder. It records whether the last log write succeeded.
type disk struct {
	*raftboltdb.BoltStore
	raft.SnapshotStore
	last atomic.Pointer[error] // result of the last write; nil before the first
}

var _ store = (*disk)(nil)

func openDisk(folder string, log hclog.Logger) (*disk, error) {
	fail := func(err error) (*disk, error) {
		return nil, errs.Wrap(errs.Unavailable, "cluster.Configure", err, "Cannot use the cluster plugin's folder %s.", folder)
	}
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return fail(err)
	}
	file := filepath.Join(folder, "raft.db")
	bolt, err := openLog(file)
	if errors.Is(err, bolterrors.ErrInvalid) || errors.Is(err, bolterrors.ErrChecksum) {
		log.Error("cannot read the Raft log", "file", file, "error", err)
		return nil, errs.New(errs.Corrupt, "", "The Raft log %s is damaged. Delete the folder that contains it, and start the station "+
			`again. If this station is the only voter, see "station docs cluster-maintenance" first.`, file)
	}
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, errs.New(errs.Unavailable, "folder_in_use", "Another process is using the cluster plugin's folder %s.", folder)
	}
	if err != nil {
		return fail(err)
	}
	snapshots, err := raft.NewFileSnapshotStoreWithLogger(folder, 2, log)
	if err != nil {
		return fail(errors.Join(err, bolt.Close()))
	}
	return &disk{BoltStore: bolt, SnapshotStore: snapshots}, nil
}

// openLog opens the Raft log. bbolt panics on a damaged page, which openLog reports as bolterrors.ErrInvalid.
func openLog(file string) (_ *raftboltdb.BoltStore, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true)) // the file is mapped into memory
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", bolterrors.ErrInvalid, p)
		}
	}()
	if err := readPages(file); err != nil {
		return nil, err
	}
	return raftboltdb.New(raftboltdb.Options{Path: file, BoltOptions: &bbolt.Options{NoFreelistSync: true, Timeout: time.Second}})
}

// readPages visits every key of an existing log. Opening the log for writing does that in another goroutine, where a panic is fatal.
func readPages(file string) error {
	if info, err := os.Stat(file); err != nil || info.Size() == 0 {
		return nil // opening the log for writing creates it, or reports the error
	}
	db, err := bbolt.Open(file, 0, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		return err
	}
	defer db.Close() //nolint:errcheck // read-only
	return db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error {
			return b.ForEach(func(_, _ []byte) error { return nil })
		})
	})
}

func (d *disk) close() error { return d.BoltStore.Close() }

// problem returns the error of the last write, if any.
func (d *disk) problem() error {
	if last := d.last.Load(); last != nil {
		return *last
	}
	return nil
}

func (d *disk) wrote(err error) error {
	d.last.Store(&err)
	return err
}

// StoreLog implements raft.LogStore.
func (d *disk) StoreLog(l *raft.Log) error { return d.wrote(d.BoltStore.StoreLog(l)) }

// StoreLogs implements raft.LogStore.
func (d *disk) StoreLogs(l []*raft.Log) error { return d.wrote(d.BoltStore.StoreLogs(l)) }
