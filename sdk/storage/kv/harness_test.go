package kv_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/internal/memdb"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/kv"
	"github.com/dbbasic/station/sdk/testenv"
)

const station = "st-1"

// fixture is a store with small limits on an in-memory disk.
type fixture struct {
	*kv.Store
	t     *testing.T
	disk  *memdb.Disk
	db    kv.DB // the store's open database
	ended atomic.Int64
	wrap  func(kv.DB) kv.DB

	options map[string]string
}

// open opens a new store on the disk's "data" folder.
func (f *fixture) open() {
	f.t.Helper()
	s := kv.New(kv.Options{
		Info: plugin.Info{Name: "memory"},
		Log:  slog.New(slog.NewTextHandler(f.t.Output(), nil)),
		Open: func(string, plugin.Values) (kv.DB, error) {
			db, err := f.disk.Open("data")
			f.db = db
			if f.wrap != nil && err == nil {
				return f.wrap(db), nil
			}
			return db, err
		},
		End: func(error) { f.ended.Add(1) },
	})
	s.Small()
	f.Store = s
	if err := s.Configure(f.t.Context(), plugin.Config{Station: station, DataDir: f.t.TempDir(), Options: f.options}); err != nil {
		f.t.Fatalf("Configure: %v", err)
	}
	f.t.Cleanup(func() { _ = s.Close(context.Background()) })
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, disk: memdb.New()}
	f.open()
	return f
}

// commit returns a commit with one key and one log entry.
func commit(object id.Object, incarnation, sequence uint64) storage.Commit {
	return storage.Commit{
		Object: object, Incarnation: incarnation, Sequence: sequence, Stamp: stamp(sequence),
		State: []storage.StateChange{{Key: fmt.Sprint("k", sequence), Value: fmt.Append(nil, sequence), Stamp: stamp(sequence)}},
		Entries: []storage.Entry{{
			ID:   id.Entry{Station: "other", Boot: 1, Sequence: sequence},
			Time: moment(sequence), Level: storage.Info, Message: fmt.Sprint("entry ", sequence),
		}},
	}
}

func moment(n uint64) time.Time { return time.Unix(1_700_000_000+int64(n), 0).UTC() }

func stamp(n uint64) hlc.Stamp { return hlc.Stamp{Time: hlc.At(moment(n)), Station: station} }

// withFile adds an upload to a commit as a file.
func withFile(c storage.Commit, name string, u storage.Upload) storage.Commit {
	file := storage.File{Name: name, Size: u.Size, Hash: u.Hash, Time: moment(1), Stamp: c.Stamp}
	c.Files = append(c.Files, storage.FileChange{Upload: u.ID, File: file})
	return c
}

func (f *fixture) must(commits ...storage.Commit) {
	f.t.Helper()
	for i, err := range f.Commit(f.t.Context(), commits) {
		if err != nil {
			f.t.Fatalf("commit %d of object %s: %v", commits[i].Sequence, commits[i].Object, err)
		}
	}
}

// fill makes one commit for each sequence number in [from, to], each in a separate batch.
func (f *fixture) fill(object id.Object, incarnation, from, to uint64) {
	f.t.Helper()
	for n := from; n <= to; n++ {
		f.must(commit(object, incarnation, n))
	}
}

func (f *fixture) upload(content []byte) storage.Upload {
	f.t.Helper()
	u, err := f.WriteFile(f.t.Context(), "a", bytes.NewReader(content))
	if err != nil {
		f.t.Fatalf("WriteFile: %v", err)
	}
	return u
}

func (f *fixture) export(object id.Object) []byte {
	f.t.Helper()
	r, err := f.Export(f.t.Context(), object)
	if err != nil {
		f.t.Fatalf("Export: %v", err)
	}
	b, err := io.ReadAll(r)
	if err != nil {
		f.t.Fatalf("reading the export: %v", err)
	}
	return b
}

// swept waits until all garbage has been removed, and checks that no rows have leaked.
func (f *fixture) swept() {
	f.t.Helper()
	testenv.Until(f.t, "all garbage is removed", func() bool {
		lost, garbage, err := kv.Lost(f.db)
		if err != nil || len(lost) > 0 {
			f.t.Fatalf("leaked spaces: %v (error: %v)", lost, err)
		}
		return garbage == 0
	})
}

// logs returns the entries from all pages of a query.
func (f *fixture) logs(q storage.LogsQuery) (list []storage.Entry) {
	f.t.Helper()
	for {
		p, err := f.Logs(f.t.Context(), q)
		if err != nil {
			f.t.Fatalf("Logs: %v", err)
		}
		list = append(list, p.Entries...)
		q.Cursor = p.Next
		if q.Cursor == "" {
			return list
		}
	}
}
