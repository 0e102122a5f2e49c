package integration_test

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/backup/archives"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe/logs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

const chatty = `function GET(request) log.info(request.text or "said", { n = request.n }) return "ok" end
function PUT() state.set("n", 1) return "ok" end`

func (b *fixture) logMessage(object id.Object, text string) error {
	_, err := b.Kernel.Invoke(b.t.Context(), model.Call{Object: object, Method: "GET", Query: []model.Field{{Name: "text", Value: text}}})
	return err
}

// texts returns the object and message of each entry in a page.
func texts(p logs.Page) (list []string) {
	for _, e := range p.Entries {
		list = append(list, string(e.Object)+" "+e.Message)
	}
	return list
}

// storeEntries writes entries with the given times directly to storage, bypassing the kernel. The object's log must be empty.
func (b *fixture) storeEntries(object id.Object, micros []int64, text func(i int) string) {
	b.t.Helper()
	info, err := b.Kernel.Info(b.t.Context(), object)
	b.must(err)
	stamp := hlc.Stamp{Time: hlc.At(time.Now()), Station: "s1"}
	c := storage.Commit{Object: object, Incarnation: 1, Sequence: info.Sequence + 1, Position: info.Position, Stamp: stamp}
	for i, t := range micros {
		entryID := id.Entry{Station: "s1", Boot: 1, Sequence: uint64(i + 1)}
		c.Entries = append(c.Entries, storage.Entry{ID: entryID, Time: time.UnixMicro(t), Level: storage.Info, Message: text(i)})
	}
	b.must(b.disk.Commit(b.t.Context(), []storage.Commit{c})[0])
}

// walk reads the logs of all objects page by page.
func (b *fixture) walk(q storage.LogsQuery) (list []string) {
	b.t.Helper()
	for range 10_000 {
		p, err := b.Logs.Read(b.t.Context(), q)
		b.must(err)
		if len(p.Entries) > q.Limit {
			b.t.Fatalf("a page has %d entries, the limit is %d", len(p.Entries), q.Limit)
		}
		list = append(list, texts(p)...)
		q.Cursor = p.Next
		if p.Next == "" {
			return list
		}
	}
	b.t.Fatal("paging does not end")
	return nil
}

// TestAllLogs checks that pages of any size return each entry once and in time order, even if many entries have the same time.
func TestAllLogs(t *testing.T) {
	b := newFixture(t, "a.lua", chatty, "b.lua", chatty, "c.lua", chatty, "lib/m.lua", "return {}")
	type row struct {
		at   int64
		text string
	}
	var all []row
	random := testenv.Rand(t)
	for _, object := range []id.Object{"a", "b", "c", "lib_m"} {
		var times []int64
		at := int64(1000)
		for i := range 40 {
			at += random.Int64N(3)
			times = append(times, at)
			all = append(all, row{at, fmt.Sprintf("%s %d", object, i)})
		}
		b.storeEntries(object, times, func(i int) string { return fmt.Sprint(i) })
	}
	slices.SortStableFunc(all, func(x, y row) int { return cmp.Compare(x.at, y.at) })
	want := func(ok func(r row) bool) (list []string) {
		for _, r := range all {
			if ok(r) {
				list = append(list, r.text)
			}
		}
		return list
	}
	until := time.UnixMicro(1_000_000)
	for _, limit := range []int{1, 2, 7, 1000} {
		got := b.walk(storage.LogsQuery{Oldest: true, Limit: limit, Until: until})
		if !slices.Equal(got, want(func(row) bool { return true })) {
			t.Errorf("oldest first with limit %d:\n%s", limit, strings.Join(got, "\n"))
		}
		got = b.walk(storage.LogsQuery{Limit: limit, Until: until})
		slices.Sort(got)
		if len(got) != len(all) || len(slices.Compact(got)) != len(all) {
			t.Errorf("newest first with limit %d: got %d entries, want %d", limit, len(got), len(all))
		}
		some := b.walk(storage.LogsQuery{Oldest: true, Limit: limit, Since: time.UnixMicro(1010), Until: time.UnixMicro(1020), Text: "3"})
		if !slices.Equal(some, want(func(r row) bool {
			_, n, _ := strings.Cut(r.text, " ")
			return r.at >= 1010 && r.at < 1020 && strings.Contains(n, "3")
		})) {
			t.Errorf("filtered with limit %d: got %q", limit, some)
		}
	}
	b.restart() // so that the kernel sees the entries that bypassed it
	b.must(b.logMessage("b", "new b"))
	b.must(b.logMessage("a", "new a"))
	p, err := b.Logs.Read(t.Context(), storage.LogsQuery{Limit: 2})
	if err != nil || !slices.Equal(texts(p), []string{"a new a", "b new b"}) {
		t.Errorf("newest entries = %q, %v", texts(p), err)
	}
	for _, q := range []storage.LogsQuery{
		{},
		{Limit: 1, Cursor: "x"},
		{Limit: 1, Cursor: "1.1x"},
		{Limit: 1, Cursor: "1.-1"},
		{Limit: 1, Levels: []storage.Level{"LOUD"}},
	} {
		if _, err := b.Logs.Read(t.Context(), q); !errs.Is(err, errs.Invalid) {
			t.Errorf("query %+v: got %v, want Invalid", q, err)
		}
	}
}

// TestAllLogsLarge checks that no entry is lost if the total size of the entries exceeds the read-ahead size.
func TestAllLogsLarge(t *testing.T) {
	b := newFixture(t, "a.lua", chatty, "b.lua", chatty, "c.lua", chatty)
	for n, object := range []id.Object{"a", "b", "c"} {
		var times []int64
		for i := range 60 {
			times = append(times, int64(1000+3*i+n))
		}
		b.storeEntries(object, times, func(i int) string { return fmt.Sprintf("%04d", i) + strings.Repeat("x", 60<<10) })
	}
	for _, oldest := range []bool{true, false} {
		got := b.walk(storage.LogsQuery{Oldest: oldest, Limit: 1000, Until: time.UnixMicro(1_000_000)})
		if !oldest {
			slices.Reverse(got)
		}
		for i, text := range got {
			if want := fmt.Sprintf("%c %04d", 'a'+i%3, i/3); text[:6] != want {
				t.Fatalf("oldest first %v: entry %d is %s, want %s", oldest, i, text[:6], want)
			}
		}
		if len(got) != 180 {
			t.Errorf("oldest first %v: %d entries, want 180", oldest, len(got))
		}
	}
}

// TestAllLogsChange checks that the merged log reflects new entries, deletions and imports.
func TestAllLogsChange(t *testing.T) {
	b := newFixture(t, "a.lua", chatty, "b.lua", chatty, "c.lua", chatty)
	newest := func(want ...string) {
		t.Helper()
		for _, limit := range []int{1, len(want)} {
			p, err := b.Logs.Read(t.Context(), storage.LogsQuery{Limit: limit})
			if err != nil || !slices.Equal(texts(p), want[:limit]) {
				t.Errorf("the newest %d are %q, %v; want %q", limit, texts(p), err, want)
			}
		}
	}
	b.must(b.logMessage("a", "1"))
	b.must(b.logMessage("b", "2"))
	newest("b 2", "a 1")
	b.must(b.logMessage("a", "3"))
	newest("a 3", "b 2", "a 1")
	a, err := b.Backups.Archives.Export(t.Context(), "a")
	b.must(err)
	archive, err := io.ReadAll(a)
	b.must(errors.Join(err, a.Close()))
	b.must(b.logMessage("b", "4"))
	b.must(b.delete("a"))
	newest("b 4", "b 2")
	how := archives.Restoration{Object: "d", Path: "d.lua", Head: 1}
	_, err = b.Backups.Archives.Restore(t.Context(), how, bytes.NewReader(archive))
	b.must(err)
	b.must(b.logMessage("c", "5"))
	newest("c 5", "b 4", "d 3", "b 2", "d 1")
}
