package kv_test

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/internal/memdb"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/kv"
)

const maxLogSize = 64 << 10

// withLimit runs a test with a fake clock, on a store that has one option set.
func withLimit(t *testing.T, option, value string, test func(t *testing.T, f *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, disk: memdb.New(), options: map[string]string{option: value}}
		f.open()
		test(t, f)
	})
}

// write commits the entries in the range [from, to] and waits for the sweeper. Each entry is about 1 KiB and is stamped with the current
// time.
func (f *fixture) write(object id.Object, from, to uint64) {
	f.t.Helper()
	var batch []storage.Commit
	for n := from; n <= to; n++ {
		c := commit(object, 1, n)
		c.State = nil
		c.Entries[0].Time, c.Entries[0].Message = time.Now(), strings.Repeat("x", 1000)
		batch = append(batch, c)
	}
	f.must(batch...)
	synctest.Wait()
}

// wantEntries checks that a query returns the entries [from, to] in both directions.
func (f *fixture) wantEntries(q storage.LogsQuery, from, to uint64) {
	f.t.Helper()
	var want []uint64
	for n := from; n <= to; n++ {
		want = append(want, n)
	}
	for _, oldest := range []bool{true, false} {
		q.Oldest, q.Limit = oldest, 7
		var got []uint64
		for _, e := range f.logs(q) {
			got = append(got, e.ID.Sequence)
		}
		if !slices.Equal(got, want) {
			f.t.Errorf("entries of %s (oldest first: %t) = %v, want %v", q.Object, oldest, got, want)
		}
		slices.Reverse(want)
	}
}

// logRows returns the number and size of the log rows that the database holds for an object.
func (f *fixture) logRows(object id.Object) (rows uint64, size int) {
	f.t.Helper()
	n, size, err := kv.LogRows(f.db, object)
	if err != nil {
		f.t.Fatal(err)
	}
	return uint64(n), size
}

// wantTrimmed checks that a log has just been trimmed to seven eighths of the limit, and returns its oldest entry.
func (f *fixture) wantTrimmed(object id.Object, last uint64) (first uint64) {
	f.t.Helper()
	rows, size := f.logRows(object)
	if want := maxLogSize * 7 / 8; size > want || size < want-1200 {
		f.t.Fatalf("the log of %s has %d bytes, want just under %d", object, size, want)
	}
	if sizes, err := f.Sizes(f.t.Context(), []id.Object{object}); err != nil || sizes[0] != int64(size) {
		f.t.Errorf("Sizes = %v, %v; want %d", sizes, err, size)
	}
	f.wantEntries(storage.LogsQuery{Object: object}, last-rows+1, last)
	return last - rows + 1
}

func TestLogSizeLimit(t *testing.T) {
	withLimit(t, "max_log_size", fmt.Sprint(maxLogSize), func(t *testing.T, f *fixture) {
		f.write("a", 1, 58) // between the limit and seven eighths of it
		f.write("b", 1, 3)
		f.wantEntries(storage.LogsQuery{Object: "a"}, 1, 58)
		forward, err := f.Logs(t.Context(), storage.LogsQuery{Object: "a", Oldest: true, Limit: 2})
		if err != nil {
			t.Fatal(err)
		}
		backward, err := f.Logs(t.Context(), storage.LogsQuery{Object: "a", Limit: 2})
		if err != nil {
			t.Fatal(err)
		}

		f.write("a", 59, 200)
		first := f.wantTrimmed("a", 200)
		f.wantEntries(storage.LogsQuery{Object: "b"}, 1, 3)
		if got := f.logs(storage.LogsQuery{Object: "a", Oldest: true, Limit: 9, Cursor: forward.Next}); got[0].ID.Sequence != first {
			t.Errorf("a cursor to a removed entry resumed at entry %d, want %d", got[0].ID.Sequence, first)
		}
		if got := f.logs(storage.LogsQuery{Object: "a", Limit: 9, Cursor: backward.Next}); len(got) > 0 {
			t.Errorf("a backward cursor to a removed entry returned %d entries", len(got))
		}
		if _, err := f.Import(t.Context(), "copy", bytes.NewReader(f.export("a"))); err != nil {
			t.Fatal(err)
		}
		f.wantEntries(storage.LogsQuery{Object: "copy"}, first, 200)

		f.must(commit("a", 2, 201)) // a new incarnation starts at position 0
		f.wantEntries(storage.LogsQuery{Object: "a"}, 201, 201)
	})
}

// TestLoweredLogSizeLimit checks that idle and imported logs are trimmed too, in small transactions.
func TestLoweredLogSizeLimit(t *testing.T) {
	withLimit(t, "max_log_size", "10000000", func(t *testing.T, f *fixture) {
		objects := strings.Fields("a b c d e f g") // more than one batch of records
		for _, object := range objects {
			f.write(id.Object(object), 1, 100)
		}
		archive := f.export("a")
		_ = f.Close(t.Context())
		rows := &tally{}
		f.wrap = func(db kv.DB) kv.DB { return counted{db, rows} }
		f.options["max_log_size"] = fmt.Sprint(maxLogSize)
		f.open()
		synctest.Wait()
		if _, updates := rows.reset(); slices.Max(updates) > 20 {
			t.Errorf("a transaction accessed %d rows, want at most 20", slices.Max(updates))
		}
		if _, err := f.Import(t.Context(), "copy", bytes.NewReader(archive)); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		for _, object := range append(objects, "copy") {
			f.wantTrimmed(id.Object(object), 100)
		}
	})
}

func TestTrimWaitsForExport(t *testing.T) {
	withLimit(t, "max_log_size", fmt.Sprint(maxLogSize), func(t *testing.T, f *fixture) {
		f.write("a", 1, 50)
		want := f.export("a")
		export, err := f.Export(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		f.write("a", 51, 200)
		f.write("b", 1, 200)
		f.wantTrimmed("b", 200)
		if got, err := io.ReadAll(export); err != nil || !bytes.Equal(got, want) {
			t.Errorf("the export has %d bytes and error %v, want the %d bytes of the snapshot", len(got), err, len(want))
		}
		synctest.Wait()
		f.wantTrimmed("a", 200)
	})
}

func TestLogRetention(t *testing.T) {
	withLimit(t, "log_retention", "8h", func(t *testing.T, f *fixture) {
		start := time.Now()
		for hour := range uint64(4) {
			f.write("a", hour*20+1, hour*20+20)
			time.Sleep(2 * time.Hour)
		}
		all := storage.LogsQuery{Object: "a"}
		f.wantEntries(all, 1, 80)
		time.Sleep(time.Hour) // an eighth of the retention period
		f.wantEntries(all, 21, 80)
		f.wantEntries(storage.LogsQuery{Object: "a", Since: start, Until: start.Add(3 * time.Hour)}, 21, 40)
		f.wantEntries(storage.LogsQuery{Object: "a", Since: start.Add(3 * time.Hour)}, 41, 80)
		f.wantEntries(storage.LogsQuery{Object: "a", Until: start.Add(time.Hour)}, 1, 0)
		newest, err := f.Logs(t.Context(), storage.LogsQuery{Object: "a", Limit: 1, WithCursors: true})
		if err != nil {
			t.Fatal(err)
		}

		time.Sleep(6 * time.Hour)
		if rows, _ := f.logRows("a"); rows > 0 {
			t.Errorf("the database still has %d expired entries", rows)
		}
		f.wantEntries(storage.LogsQuery{Object: "a", Since: start}, 1, 0)
		f.write("a", 81, 81)
		time.Sleep(7 * time.Hour)
		if got := f.logs(storage.LogsQuery{Object: "a", Oldest: true, Limit: 9, Cursor: newest.Cursors[0]}); len(got) != 1 {
			t.Errorf("tailing a log that was emptied returned %d entries, want 1", len(got))
		}
	})
}
