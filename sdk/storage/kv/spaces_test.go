package kv_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/internal/memdb"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/kv"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestOpenReadersPinTheirData checks that a file, an upload and an export stay readable after they are deleted, and
// that their rows are removed once the readers are closed.
func TestOpenReadersPinTheirData(t *testing.T) {
	f := newFixture(t)
	text := strings.Repeat("0123456789", 500)
	f.fill("a", 1, 1, 40)
	f.must(withFile(commit("a", 1, 41), "f", f.upload([]byte(text))))
	want := f.export("a")
	u := f.upload([]byte(text))

	_, file, err := f.ReadFile(t.Context(), "a", "f", 0)
	if err != nil {
		t.Fatal(err)
	}
	_, upload, err := f.ReadUpload(t.Context(), "a", u.ID)
	if err != nil {
		t.Fatal(err)
	}
	export, err := f.Export(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	if err := f.DropUpload(t.Context(), "a", u.ID); err != nil {
		t.Fatal(err)
	}
	f.must(commit("a", 2, 42))
	f.Sweep()
	for what, r := range map[string]io.ReadCloser{"file": file, "upload": upload, "export": export} {
		b, err := io.ReadAll(r)
		if err = errors.Join(err, r.Close()); err != nil {
			t.Errorf("%s: %v", what, err)
		}
		if what == "export" && !bytes.Equal(b, want) || what != "export" && string(b) != text {
			t.Errorf("%s: got %d bytes that differ from the original", what, len(b))
		}
	}
	f.swept()
}

// TestCanceledReaderUnpins checks that a reader's rows are removed once its context is canceled.
func TestCanceledReaderUnpins(t *testing.T) {
	f := newFixture(t)
	f.must(withFile(commit("a", 1, 1), "f", f.upload(bytes.Repeat([]byte("x"), 2000))))
	ctx, cancel := contextOf(t)
	_, r, err := f.ReadFile(ctx, "a", "f", 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(r, make([]byte, 10)); err != nil {
		t.Fatal(err)
	}
	cancel()
	f.must(commit("a", 2, 2))
	f.swept()
	if _, err := io.ReadAll(r); !errs.Is(err, errs.Unavailable) {
		t.Errorf("read after cancellation: got %v, want errs.Unavailable", err)
	}
}

// interrupted is a database that runs a hook right before or after a View.
type interrupted struct {
	kv.DB
	before, after atomic.Pointer[func()] // hooks for the next View only
}

func (d *interrupted) View(f func(kv.Reader) error) error {
	if before := d.before.Swap(nil); before != nil {
		(*before)()
	}
	err := d.DB.View(f)
	if after := d.after.Swap(nil); after != nil {
		(*after)()
	}
	return err
}

// TestUploadCommittedDuringSweep checks that the sweeper does not remove an upload that a commit turns into a file after the
// sweeper has listed the upload as garbage, regardless of the commit's exact timing.
func TestUploadCommittedDuringSweep(t *testing.T) {
	var db interrupted
	f := &fixture{t: t, disk: memdb.New(), wrap: func(to kv.DB) kv.DB { db.DB = to; return &db }}
	f.open()
	f.must(commit("a", 1, 1))
	f.swept()
	u := f.upload([]byte("text"))
	list, err := f.Garbage()
	if err != nil || len(list) != 1 {
		t.Fatalf("Garbage() = %v, %v; want one space", list, err)
	}
	use := func() { f.must(withFile(commit("a", 1, 2), "f", u)) }
	db.after.Store(&use)
	for range 2 {
		if free, err := f.Free(list[0]); free || err != nil {
			t.Errorf("Free = %v, %v; want false", free, err)
		}
		if use := db.after.Swap(nil); use != nil { // Free did not read the database
			(*use)()
		}
	}
}

// TestCancelDuringRead checks that rows removed because of a concurrent cancellation are not reported as corruption.
func TestCancelDuringRead(t *testing.T) {
	var db interrupted
	f := &fixture{t: t, disk: memdb.New(), wrap: func(to kv.DB) kv.DB { db.DB = to; return &db }}
	f.open()
	f.must(withFile(commit("a", 1, 1), "f", f.upload(bytes.Repeat([]byte("x"), 2000))))
	f.swept()
	defer f.Pause()() // otherwise the next View could be the sweeper's
	ctx, cancel := contextOf(t)
	_, r, err := f.ReadFile(ctx, "a", "f", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Close() }()
	end := func() {
		cancel()
		f.must(commit("a", 2, 2))
		for left := 1; left > 0; _, left, _ = kv.Lost(f.db) {
			f.Sweep()
		}
	}
	db.before.Store(&end)
	if _, err := io.ReadAll(r); !errs.Is(err, errs.Unavailable) {
		t.Errorf("read: got %v, want errs.Unavailable", err)
	}
}

func TestUploadsExpire(t *testing.T) { synctest.Test(t, testUploadsExpire) }

func testUploadsExpire(t *testing.T) {
	f := newFixture(t)
	u := f.upload(bytes.Repeat([]byte("x"), 2000))
	time.Sleep(storage.UploadTTL - time.Nanosecond)
	f.Sweep()
	if _, r, err := f.ReadUpload(t.Context(), "a", u.ID); err != nil || r.Close() != nil {
		t.Errorf("ReadUpload before expiry: %v", err)
	}
	time.Sleep(time.Nanosecond)
	if _, _, err := f.ReadUpload(t.Context(), "a", u.ID); !errs.Is(err, errs.NotFound) {
		t.Errorf("ReadUpload after expiry: got %v, want errs.NotFound", err)
	}
	got := f.Commit(t.Context(), []storage.Commit{withFile(commit("a", 1, 1), "f", u)})[0]
	if !errs.Is(got, errs.Invalid) || errs.From(got).CodeOf() != "no_upload" {
		t.Errorf("committing an expired upload: got %v, want no_upload", got)
	}
	f.Sweep()
	f.swept()
}

func TestRestartRemovesUploads(t *testing.T) {
	f := newFixture(t)
	f.upload(bytes.Repeat([]byte("x"), 2000))
	if lost, garbage, err := kv.Lost(f.db); len(lost) != 0 || garbage != 1 || err != nil {
		t.Fatalf("got leaked spaces %v and %d garbage spaces (error: %v), want none and 1", lost, garbage, err)
	}
	f.disk.Crash()
	f.open()
	f.swept()
}

// TestAbortedImport checks that a failed import creates no object, and leaves no rows after a sweep.
func TestAbortedImport(t *testing.T) {
	f := newFixture(t)
	f.fill("a", 1, 1, 30)
	f.must(withFile(commit("a", 1, 31), "f", f.upload(bytes.Repeat([]byte("x"), 5000))))
	archive := f.export("a")
	for n := 0; n < len(archive)-2000; n += 3000 {
		if _, err := f.Import(t.Context(), "b", bytes.NewReader(archive[:n])); err == nil {
			t.Fatalf("Import accepted the first %d of %d bytes", n, len(archive))
		}
		f.swept()
	}
	list, err := f.Objects(t.Context(), storage.ObjectsQuery{Limit: 10})
	if err != nil || len(list) != 1 {
		t.Errorf("Objects = %v, %v; want only the original", list, err)
	}
}

// TestPagesAreBounded checks that a page ends after a bounded number of rows, even if none of them match.
func TestPagesAreBounded(t *testing.T) {
	f := newFixture(t)
	f.fill("a", 1, 1, 100)
	p, err := f.Logs(t.Context(), storage.LogsQuery{Object: "a", Text: "entry 1 is not there", Limit: 1000})
	if err != nil || p.Scanned != 20 || p.Next == "" || len(p.Entries) != 0 {
		t.Errorf("got Scanned = %d, %d entries, Next = %q, %v; want 20, 0 and a cursor", p.Scanned, len(p.Entries), p.Next, err)
	}
	if all := f.logs(storage.LogsQuery{Object: "a", Text: "entry 77", Limit: 5}); len(all) != 1 {
		t.Errorf("got %d entries from all pages, want 1", len(all))
	}
	gone := commit("a", 1, 101)
	gone.State = nil
	for n := uint64(1); n <= 100; n++ {
		key := commit("a", 1, n).State[0].Key
		gone.State = append(gone.State, storage.StateChange{Key: key, Deleted: true, Stamp: stamp(101)})
	}
	f.must(gone, commit("a", 1, 102))
	pages, q := 0, storage.StateQuery{Object: "a", Limit: 10}
	var items []storage.StateChange
	for {
		page, err := f.State(t.Context(), q)
		if err != nil {
			t.Fatal(err)
		}
		pages++
		items = append(items, page.Items...)
		q.After = page.Next
		if q.After == "" {
			break
		}
	}
	if pages < 5 || len(items) != 1 || items[0].Key != "k102" {
		t.Errorf("got %d pages with %v, want at least 5 pages with only k102", pages, items)
	}
}

// TestExpiredTombstonesAreRemoved checks that the sweeper removes expired tombstones and no other rows.
func TestExpiredTombstonesAreRemoved(t *testing.T) {
	f := newFixture(t)
	f.fill("a", 1, 1, 30)
	f.must(withFile(commit("a", 1, 31), "f", f.upload([]byte("f"))))
	gone := commit("a", 1, 32)
	gone.Files = []storage.FileChange{{File: storage.File{Name: "f", Deleted: true, Time: moment(1), Stamp: gone.Stamp}}}
	for n := range uint64(20) {
		gone.State = append(gone.State, storage.StateChange{Key: fmt.Sprint("k", n+1), Deleted: true, Stamp: gone.Stamp})
	}
	later := commit("a", 1, 33)
	later.State = append(later.State, storage.StateChange{Key: "k30", Deleted: true, Stamp: later.Stamp})
	later.Forget = gone.Stamp.Time
	f.must(gone, later)
	testenv.Until(f.t, "one tombstone is left", func() bool {
		f.Sweep()
		n, err := kv.Tombstones(f.db, "a")
		if err != nil {
			t.Fatal(err)
		}
		return n == 1
	})
	if o, err := f.Load(t.Context(), "a"); err != nil || len(o.State) != 13 { // k21 to k33
		t.Errorf("got %d keys, %v; want 13", len(o.State), err)
	}
}

// TestDamage checks that a corrupt row fails only the operations that need it.
func TestDamage(t *testing.T) {
	f := newFixture(t)
	f.must(commit("b", 1, 1))
	c := withFile(commit("a", 1, 1), "f", f.upload(bytes.Repeat([]byte("x"), 1000)))
	c.Version = &storage.Version{Number: 1, Time: moment(1), Text: []byte("return 1"), Hash: storage.Hash([]byte("return 1"))}
	f.must(c)
	f.fill("a", 1, 2, 5)
	flipBit := func(key func(r kv.Reader) []byte) {
		t.Helper()
		if err := f.db.Update(func(w kv.Writer) error {
			k := key(w)
			v, err := w.Get(k)
			if err != nil || len(v) == 0 {
				t.Fatalf("row %q is missing (error: %v)", k, err)
			}
			v = bytes.Clone(v)
			v[len(v)/2] ^= 1
			return w.Put(k, v)
		}); err != nil {
			t.Fatal(err)
		}
	}
	corrupt := func(what string, err error) {
		t.Helper()
		if !errs.Is(err, errs.Corrupt) {
			t.Errorf("%s: got %v, want errs.Corrupt", what, err)
		}
	}
	flipBit(func(r kv.Reader) []byte { return kv.EntryKey(r, "a", 2) })
	if log := f.logs(storage.LogsQuery{Object: "a", Limit: 2}); len(log) != 4 {
		t.Errorf("got %d entries from a log with one corrupt entry, want the other 4", len(log))
	}
	if r, err := f.Export(t.Context(), "a"); err != nil {
		t.Fatal(err)
	} else {
		_, err = io.ReadAll(r)
		corrupt("Export", err)
	}
	flipBit(func(r kv.Reader) []byte { return kv.ChunkKey(r, "a", "f", 3) })
	_, r, err := f.ReadFile(t.Context(), "a", "f", 0)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(r)
	corrupt("ReadFile", err)
	if len(b) >= 1000 {
		t.Error("ReadFile returned all bytes of a corrupt file")
	}
	flipBit(func(r kv.Reader) []byte { return kv.SourceKey(r, "a", 1) })
	_, err = f.Version(t.Context(), "a", 1)
	corrupt("Version", err)
	flipBit(func(r kv.Reader) []byte { return kv.StateKey(r, "a", "k3") })
	_, err = f.Load(t.Context(), "a")
	corrupt("Load", err)
	again := commit("a", 1, 6)
	again.State[0].Key = "k3"
	f.must(again, commit("b", 1, 2))
	if o, err := f.Load(t.Context(), "a"); err != nil || len(o.State) != 5 {
		t.Errorf("Load after overwriting the corrupt key = %+v, %v; want 5 keys", o, err)
	}
	flipBit(func(kv.Reader) []byte { return []byte("oa") })
	_, err = f.Load(t.Context(), "a")
	corrupt("Load of a corrupt record", err)
	got := f.Commit(t.Context(), []storage.Commit{commit("a", 1, 7), commit("b", 1, 3)})
	if !errs.Is(got[0], errs.Unavailable) || got[1] != nil {
		t.Errorf("commits to a corrupt and an intact object = %v, want errs.Unavailable and nil", got)
	}
	if o, err := f.Load(t.Context(), "b"); err != nil || o.Sequence != 3 {
		t.Errorf("Load of the intact object = %+v, %v; want sequence 3", o, err)
	}
}

// TestForeignDatabase checks that the store rejects a database with another owner or format, and leaves it unchanged.
func TestForeignDatabase(t *testing.T) {
	f := newFixture(t)
	f.must(commit("a", 1, 1))
	_ = f.Close(t.Context())
	configure := func(station plugin.Config) error {
		s := kv.New(kv.Options{Log: nil, Open: func(string, plugin.Values) (kv.DB, error) { return f.disk.Open("data") }})
		defer func() { _ = s.Close(t.Context()) }()
		station.DataDir = t.TempDir()
		return s.Configure(t.Context(), station)
	}
	err := configure(plugin.Config{Station: "other"})
	if want := `belongs to station "st-1", not to station "other"`; !errs.Is(err, errs.Invalid) || !strings.Contains(err.Error(), want) {
		t.Errorf("wrong station: got %v, want errs.Invalid containing %q", err, want)
	}
	format := func(put string) (had []byte) {
		db, err := f.disk.Open("data")
		if err != nil {
			t.Fatalf("the database is still locked: %v", err)
		}
		err = db.Update(func(w kv.Writer) (err error) {
			had, err = w.Get([]byte("mformat"))
			had = bytes.Clone(had)
			return errors.Join(err, w.Put([]byte("mformat"), []byte(put)))
		})
		if err := errors.Join(err, db.Close()); err != nil {
			t.Fatal(err)
		}
		return had
	}
	format("4")
	if err := configure(plugin.Config{Station: station}); !errs.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "station backup") {
		t.Errorf("older format: got %v, want errs.Invalid", err)
	}
	if had := format("9"); string(had) != "4" {
		t.Errorf("the rejected database has format %s, want it to still be 4", had)
	}
	if err := configure(plugin.Config{Station: station}); !errs.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "uses format 9") {
		t.Errorf("newer format: got %v, want errs.Invalid", err)
	}
	format("7")
	if err := configure(plugin.Config{Station: station}); err != nil || string(format("8")) != "8" {
		t.Errorf("a database of version 0.1.0 did not get the current format: %v", err)
	}
}

// TestCommitDuringImport checks that an import fails if a commit creates the object first.
func TestCommitDuringImport(t *testing.T) {
	f := newFixture(t)
	f.fill("a", 1, 1, 30)
	archive := f.export("a")
	half := len(archive) / 2
	interrupt := readFunc(func([]byte) (int, error) {
		f.must(commit("b", 1, 1))
		return 0, io.EOF
	})
	_, err := f.Import(t.Context(), "b", io.MultiReader(bytes.NewReader(archive[:half]), interrupt, bytes.NewReader(archive[half:])))
	if !errs.Is(err, errs.Conflict) {
		t.Errorf("Import: got %v, want errs.Conflict", err)
	}
	if o, err := f.Load(t.Context(), "b"); err != nil || o.Sequence != 1 || len(o.State) != 1 {
		t.Errorf("Load = %+v, %v; want the committed object", o, err)
	}
	f.swept()
}

type readFunc func(b []byte) (int, error)

func (f readFunc) Read(b []byte) (int, error) { return f(b) }
