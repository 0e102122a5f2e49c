package clusterraft

import (
	"errors"
	"os"
	"path/filepath"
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
	bolt, err := raftboltdb.New(raftboltdb.Options{
		Path:        filepath.Join(folder, "raft.db"),
		BoltOptions: &bbolt.Options{NoFreelistSync: true, Timeout: time.Second},
	})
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
