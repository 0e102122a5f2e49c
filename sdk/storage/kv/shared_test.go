package kv_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/internal/memdb"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/kv"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// sharer is one of several stores on a database. Its sweeper runs only when the test calls sweep.
type sharer struct {
	*kv.Store
	t  *testing.T
	db kv.SharedDB
}

// withSharers runs a test on the synctest clock. a owns the object "o", and b owns shard 0.
func withSharers(t *testing.T, test func(t *testing.T, a, b sharer)) {
	synctest.Test(t, func(t *testing.T) {
		disk := memdb.New()
		open := func(station id.Station, share storage.Share) sharer {
			s := sharer{t: t, db: disk.OpenShared("db")}
			s.Store = kv.New(kv.Options{
				Info: plugin.Info{Name: "memory", Shared: true}, External: true,
				Open: func(string, plugin.Values) (kv.DB, error) { return s.db, nil },
			})
			s.Small()
			options := map[string]string{"log_retention": "1h"}
			s.ok(s.Configure(t.Context(), plugin.Config{Station: station, DataDir: "/db", Options: options}))
			t.Cleanup(func() { s.ok(s.Close(context.Background())) })
			synctest.Wait()
			s.SweepManually()
			_, err := s.Acquire(t.Context(), "", storage.Claim{Holder: string(station), Station: station})
			s.ok(err)
			s.ok(s.Own(t.Context(), share))
			return s
		}
		test(t, open("a", storagetest.ShareOf("o")), open("b", storage.Share{Shards: storage.Shards{1}}))
	})
}

func (s sharer) ok(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s sharer) handOver(to sharer) {
	s.ok(s.Own(s.t.Context(), storage.Share{}))
	s.ok(to.Own(s.t.Context(), storagetest.ShareOf()))
}

var sharedText = strings.Repeat("x", 10_000)

func (s sharer) stage() storage.Upload {
	u, err := s.WriteFile(s.t.Context(), "o", strings.NewReader(sharedText))
	s.ok(err)
	return u
}

func (s sharer) putFile(sequence uint64, u storage.Upload) {
	stamp := hlc.Stamp{Time: hlc.Time(sequence), Station: "a"}
	f := storage.FileChange{Upload: u.ID, File: storage.File{Name: "f", Size: u.Size, Hash: u.Hash, Time: time.Now(), Stamp: stamp}}
	c := storage.Commit{Object: "o", Incarnation: 1, Sequence: sequence, Stamp: stamp, Files: []storage.FileChange{f}}
	s.ok(s.Commit(s.t.Context(), []storage.Commit{c})[0])
}

// download opens the file, calls meanwhile, and reads the file.
func (s sharer) download(meanwhile func()) {
	_, r, err := s.ReadFile(s.t.Context(), "o", "f", 0)
	s.ok(err)
	meanwhile()
	_, err = io.ReadAll(r) // verifies the hash
	s.ok(errors.Join(err, r.Close()))
}

func (s sharer) wantGarbageAfter(d time.Duration, want int) {
	s.t.Helper()
	time.Sleep(d)
	s.Sweep()
	list, err := s.Garbage()
	if err != nil || len(list) != want {
		s.t.Fatalf("the garbage is %v (%v), want %d spaces", list, err, want)
	}
}

func TestUploadsSurviveOtherSweepers(t *testing.T) {
	withSharers(t, func(t *testing.T, a, b sharer) {
		u := a.stage()
		b.wantGarbageAfter(2*storage.ReadGrace, 1)
		a.putFile(1, u)
		b.download(func() {})

		a.stage()
		a.ok(a.Release(t.Context()))
		b.wantGarbageAfter(time.Minute, 0)
	})
}

func TestDownloadSurvivesReplacementByNextHome(t *testing.T) {
	withSharers(t, func(_ *testing.T, a, b sharer) {
		a.putFile(1, a.stage())
		a.download(func() {
			a.handOver(b)
			b.putFile(2, b.stage())
			b.wantGarbageAfter(storage.ReadGrace-time.Second, 1)
		})
		b.wantGarbageAfter(time.Minute, 0)
		a.download(func() {})
	})
}

func TestFormerHomeLeavesRowsAlone(t *testing.T) {
	withSharers(t, func(t *testing.T, a, b sharer) {
		stamp := hlc.Stamp{Time: 1, Station: "a"}
		a.ok(a.Commit(t.Context(), []storage.Commit{{
			Object: "o", Incarnation: 1, Sequence: 1, Stamp: stamp, Forget: 1,
			State:   []storage.StateChange{{Key: "k", Deleted: true, Stamp: stamp}},
			Entries: []storage.Entry{{ID: id.Entry{Station: "a", Boot: 1, Sequence: 1}, Time: time.Now(), Level: storage.Info}},
		}})[0])
		a.QueueTrim("o")
		a.handOver(b)
		time.Sleep(2 * time.Hour)
		a.Sweep()
		tombstones, err := kv.Tombstones(a.db, "o")
		a.ok(err)
		if entries, _, _ := kv.LogRows(a.db, "o"); entries != 1 || tombstones != 1 {
			t.Errorf("the former home left %d log entries and %d tombstones, want one of each", entries, tombstones)
		}
		b.Sweep()
		if entries, _, _ := kv.LogRows(a.db, "o"); entries != 0 {
			t.Error("the new home did not trim the log")
		}
	})
}
