package kernel_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/kernel/kerneltest"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// write uploads a file the way the API does: it checks the preconditions, stages the content and stores the file.
func (s *station) write(t *testing.T, f model.FileChange, content string) (stored storage.File, isNew bool, err error) {
	t.Helper()
	incarnation, err := s.CheckFile(t.Context(), f)
	if err != nil {
		return stored, false, err
	}
	u, err := s.disk.WriteFile(t.Context(), f.Object, strings.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	return s.PutFile(t.Context(), f, incarnation, u)
}

func set(key, value string) model.StateChange {
	return model.StateChange{Object: "a", Key: key, Value: []byte(value), RequestID: "op-1"}
}

func deletion(key string) model.StateChange {
	return model.StateChange{Object: "a", Key: key, RequestID: "op-2"}
}

// logLines formats an object's log without IDs or timestamps.
func (s *station) logLines(t *testing.T, name id.Object) []string {
	t.Helper()
	var all []string
	for _, e := range s.logs(t, name) {
		all = append(all, fmt.Sprintf("%s %s %s", e.Level, e.Message, e.Fields))
	}
	return all
}

// TestSetStateInvalidatesVM checks that an operator's change discards data that the script cached in its locals.
func TestSetStateInvalidatesVM(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "a", `
local cache
function GET()
  cache = cache or { count = state.get("count") or 0 }
  return cache
end`)
	for n := range 3 {
		if got := s.mustCount(t, "a", "GET"); got != n {
			t.Errorf("count = %d, want %d", got, n)
		}
		if err := s.SetState(t.Context(), set("count", strconv.Itoa(n+1))); err != nil {
			t.Fatal(err)
		}
	}
}

// TestOperatorState checks that scripts see an operator's changes regardless of whether the object is warm or cold, and that each change is
// logged once.
func TestOperatorState(t *testing.T) {
	m := storagetest.NewMemory()
	s := newStationOver(t, m, kernel.DefaultLimits())
	s.put(t, "a", counter)
	s.mustCount(t, "a", "GET")
	if err := s.SetState(t.Context(), set("count", "41")); err != nil {
		t.Fatal(err)
	}
	if n := s.mustCount(t, "a", "GET"); n != 42 {
		t.Errorf("count = %d, want 42", n)
	}
	if err := s.DeleteState(t.Context(), deletion("count")); err != nil {
		t.Fatal(err)
	}
	if n := s.mustCount(t, "a", "PUT"); n != 0 {
		t.Errorf("count after deleting the key = %d, want 0", n)
	}
	err := s.DeleteState(t.Context(), deletion("count"))
	if e := errs.From(err); e == nil || e.Kind != errs.NotFound || e.CodeOf() != "no_such_key" {
		t.Errorf("deleting a missing key: got %v, want no_such_key", err)
	}
	wantKind(t, s.SetState(t.Context(), model.StateChange{Object: "none", Key: "k", Value: []byte("1")}), errs.NotFound)
	read := set("count", "1")
	read.IfMatch = storage.Hash([]byte("41")) // a call has changed the value in the meantime
	wantKind(t, s.SetState(t.Context(), read), errs.Precondition)
	want := []string{
		`INFO up {"request_id":"r1","source_version":1,"n":1}`,
		`INFO state set {"request_id":"op-1","by":"operator","key":"count","size":2}`,
		`INFO up {"request_id":"r1","source_version":1,"n":42}`,
		`INFO state deleted {"request_id":"op-2","by":"operator","key":"count"}`,
	}
	if got := s.logLines(t, "a"); strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("got log\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	if err := s.SetState(t.Context(), set("count", "7")); err != nil {
		t.Fatal(err)
	}
	m.Crash()
	again := newStationOver(t, m, kernel.DefaultLimits())
	again.put(t, "a", counter)
	if n := again.mustCount(t, "a", "GET"); n != 8 {
		t.Errorf("count after a restart = %d, want 8", n)
	}
}

// TestOperatorChangesAreSerialized checks that an operator's changes are serialized with calls, and that a change that
// would exceed the state limit is rejected and has no effect.
func TestOperatorChangesAreSerialized(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.State = 400
	s := newStation(t, limits, nil)
	s.put(t, "a", counter)
	var all sync.WaitGroup
	for i := range 50 {
		all.Go(func() {
			if err := s.SetState(context.Background(), set("other", fmt.Sprint(i))); err != nil {
				t.Error(err)
			}
		})
		all.Go(func() {
			if _, err := s.call("a", "GET"); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if n := s.mustCount(t, "a", "PUT"); n != 50 {
		t.Errorf("count = %d, want 50", n)
	}
	err := s.SetState(t.Context(), set("large", `"`+strings.Repeat("x", 300)+`"`))
	if e := errs.From(err); e == nil || e.Kind != errs.TooLarge || e.CodeOf() != "state_limit" {
		t.Errorf("got %v, want state_limit", err)
	}
	page, _, err := s.State(t.Context(), model.StateQuery{Object: "a"})
	if err != nil || len(page) != 2 {
		t.Errorf("the state is %v, %v", page, err)
	}
}

// TestOperatorChangeNotStored checks that a change that cannot be stored leaves nothing behind, and that the next
// change succeeds.
func TestOperatorChangeNotStored(t *testing.T) {
	g := newGate()
	s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) { m.OnCommit = g.hook })
	s.put(t, "a", counter)
	first := make(chan error, 1)
	go func() { first <- s.SetState(context.Background(), set("count", "1")) }()
	await(t, g.entered)
	reading := s.start("a", "PUT") // this call reads data that is not durable yet
	select {
	case err := <-first:
		t.Fatalf("SetState returned before the change was stored: %v", err)
	case r := <-reading:
		t.Fatalf("a read returned before the change was stored: %v", r)
	case <-time.After(20 * time.Millisecond):
	}
	g.verdict <- errs.New(errs.Unavailable, "", "full")
	wantKind(t, await(t, first), errs.Unavailable)
	wantKind(t, await(t, reading).err, errs.Unavailable)
	if n := s.mustCount(t, "a", "PUT"); n != 0 {
		t.Errorf("count after the failed change = %d, want 0", n)
	}
	for range 4 {
		g.verdict <- nil
	}
	if err := s.SetState(t.Context(), set("count", "2")); err != nil {
		t.Fatal(err)
	}
	if n := s.mustCount(t, "a", "PUT"); n != 2 {
		t.Errorf("count = %d, want 2", n)
	}
}

// TestOperatorChangeIsQueued checks that an operator's change waits in the mailbox like a call, and counts toward the queue
// limit.
func TestOperatorChangeIsQueued(t *testing.T) {
	g := newGate()
	limits := kernel.DefaultLimits()
	limits.Waiting, limits.Time, limits.MaxTime = 2, time.Hour, time.Hour // the blocked commit and one change
	s := newStation(t, limits, func(m *storagetest.Memory) { m.OnCommit = g.hook })
	held := s.hold(t, g, "a")
	late := make(chan error, 1)
	go func() { late <- s.SetState(context.Background(), set("k", "1")) }()
	testenv.Until(t, "the change waits", func() bool { st, err := s.Status("a"); return err == nil && st.Queued == 1 })
	busy := s.SetState(t.Context(), set("k", "2"))
	if e := errs.From(busy); e == nil || e.Kind != errs.Busy || e.RetryAfter <= 0 {
		t.Errorf("SetState with a full mailbox: got %v, want Busy with RetryAfter", busy)
	}
	close(g.verdict)
	if err := errors.Join(await(t, late), await(t, held).err); err != nil {
		t.Errorf("the queued change or the earlier call failed: %v", err)
	}
	testenv.Until(t, "nothing runs", func() bool { st, err := s.Status("a"); return err == nil && !st.Running })
	idle := model.Status{Warm: true, Usage: model.Usage{HasState: true, State: 66}}
	if st, err := s.Status("a"); err != nil || !reflect.DeepEqual(st, idle) {
		t.Errorf("Status of an idle object = %+v, %v", st, err)
	}
	_, err := s.Status("none")
	wantKind(t, err, errs.NotFound)
}

// TestOperatorFiles checks that scripts see an operator's file changes immediately, and that preconditions are enforced.
func TestOperatorFiles(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "a", drive)
	if _, err := s.call("a", "GET"); err != nil {
		t.Fatal(err)
	}
	file := func(name, match string, absent bool) model.FileChange {
		return model.FileChange{Object: "a", Name: name, Type: "text/plain", IfMatch: match, IfAbsent: absent, RequestID: "op-1"}
	}
	seen := func(want string) {
		t.Helper()
		r, err := s.call("a", "GET")
		if err != nil || string(r.Body) != want {
			t.Fatalf("the script sees %q, %v; want %q", r.Body, err, want)
		}
	}
	stored, isNew, err := s.write(t, file("x", "", true), "one")
	if err != nil || !isNew || stored.Hash != storage.Hash([]byte("one")) || stored.Size != 3 ||
		stored.Type != "text/plain" || stored.Time.IsZero() {
		t.Fatalf("%+v, %v", stored, err)
	}
	seen("x=one")
	for _, f := range []model.FileChange{
		file("x", "", true), file("x", storage.Hash([]byte("two")), false), file("y", model.Any, false), file("y", stored.Hash, false),
	} {
		_, _, err := s.write(t, f, "no")
		wantKind(t, err, errs.Precondition)
	}
	if stored, isNew, err = s.write(t, file("x", stored.Hash, false), "two"); err != nil || isNew {
		t.Fatalf("%+v, %v", stored, err)
	}
	seen("x=two")
	remove := func(name, match string) error {
		return s.DeleteFile(t.Context(), model.FileChange{Object: "a", Name: name, IfMatch: match, RequestID: "op-2"})
	}
	wantKind(t, remove("x", storage.Hash([]byte("one"))), errs.Precondition)
	wantKind(t, remove("y", ""), errs.NotFound)
	if err := remove("x", stored.Hash); err != nil {
		t.Fatal(err)
	}
	seen("")
	var entries []map[string]any
	for _, e := range s.logs(t, "a") {
		fields := map[string]any{"message": e.Message}
		if err := json.Unmarshal(e.Fields, &fields); err != nil {
			t.Fatal(err)
		}
		entries = append(entries, fields)
	}
	if len(entries) != 3 || entries[0]["message"] != "file uploaded" || entries[0]["name"] != "x" ||
		entries[0]["size"] != 3.0 || entries[0]["by"] != "operator" ||
		entries[1]["hash"] != stored.Hash || entries[2]["message"] != "file deleted" || entries[2]["request_id"] != "op-2" {
		t.Errorf("unexpected log %v", entries)
	}
}

// TestOperatorFileLimits checks that a file that exceeds a limit leaves no file and no upload behind.
func TestOperatorFileLimits(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.File, limits.Files, limits.FileCount = 10, 15, 2
	s, w := newDrive(t, limits, nil)
	s.put(t, "a", drive)
	for _, c := range []struct{ name, content, code string }{
		{"1", "0123456789", ""}, {"2", "012345", "files_limit"}, {"2", "01234567890", "file_limit"}, {"2", "01234", ""},
		{"3", "", "file_count_limit"}, {"1", "0", ""},
	} {
		_, _, err := s.write(t, model.FileChange{Object: "a", Name: c.name}, c.content)
		e := errs.From(err)
		if c.code == "" && err != nil || c.code != "" && (e == nil || e.Kind != errs.TooLarge || e.CodeOf() != c.code) {
			t.Errorf("%s with %d bytes: %v, want %q", c.name, len(c.content), err, c.code)
		}
	}
	if len(w.dropped) != 2 {
		t.Errorf("%d uploads were dropped, want the 2 unused ones", len(w.dropped))
	}
	if r, err := s.call("a", "GET"); err != nil || string(r.Body) != "1=0 2=01234" {
		t.Errorf("the files are %q, %v", r.Body, err)
	}
}

// TestDeleteDuringUpload checks that if an object is deleted during an upload, the file is not stored in any of the
// object's incarnations.
func TestDeleteDuringUpload(t *testing.T) {
	for _, again := range []bool{false, true} {
		s, w := newDrive(t, kernel.DefaultLimits(), nil)
		s.put(t, "a", drive)
		f := model.FileChange{Object: "a", Name: "x"}
		incarnation, err := s.CheckFile(t.Context(), f)
		if err != nil {
			t.Fatal(err)
		}
		u, err := s.disk.WriteFile(t.Context(), "a", strings.NewReader("content"))
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Delete(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
		want := errs.NotFound
		if again {
			want = errs.Conflict
			s.put(t, "a", drive)
		}
		_, _, err = s.PutFile(t.Context(), f, incarnation, u)
		wantKind(t, err, want)
		list, err := s.disk.Files(t.Context(), storage.FilesQuery{Object: "a", Limit: 10})
		if err != nil || len(list) > 0 || len(w.dropped) != 1 || w.dropped[0] != u.ID {
			t.Errorf("re-created = %v: got files %v, %v; dropped %v, want %v", again, list, err, w.dropped, u.ID)
		}
	}
}

// TestLostUpload checks that the client is told to upload again if the staged content is gone, for example after a
// storage restart. The station logs a warning, because storage may be at fault.
func TestLostUpload(t *testing.T) {
	s, logged := newStation(t, kernel.DefaultLimits(), nil), &strings.Builder{}
	o := s.Options
	o.Log = slog.New(slog.NewTextHandler(logged, nil))
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.Dispatcher = kerneltest.Start(t, o)
	s.Editor.Kernel = s.Dispatcher
	s.put(t, "a", drive)
	f := model.FileChange{Object: "a", Name: "x"}
	incarnation, err := s.CheckFile(t.Context(), f)
	if err != nil {
		t.Fatal(err)
	}
	u, err := s.disk.WriteFile(t.Context(), "a", strings.NewReader("content"))
	if err == nil {
		err = s.disk.DropUpload(t.Context(), "a", u.ID)
	}
	if err != nil {
		t.Fatal(err)
	}
	_, _, err = s.PutFile(t.Context(), f, incarnation, u)
	if e := errs.From(err); e.CodeOf() != "upload_lost" || e.HTTPStatus() != http.StatusServiceUnavailable {
		t.Errorf("got %v, want upload_lost", err)
	}
	if _, _, err := s.write(t, f, "again"); err != nil {
		t.Errorf("the second upload failed: %v", err)
	}
	if err := s.Close(t.Context()); err != nil || strings.Count(logged.String(), "\n") != 1 ||
		!strings.Contains(logged.String(), `level=WARN msg="upload is no longer available" object=a request_id=`) ||
		!strings.Contains(logged.String(), "does not exist, or does not match") {
		t.Errorf("Close = %v; unexpected station log: %s", err, logged)
	}
}

// TestUpdateLarge checks that a large update is exempt from the write limit but not from the state limit, and that it does not block reads.
func TestUpdateLarge(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.Staged, limits.State = 1000, 10_000
	s := newStation(t, limits, nil)
	s.put(t, "a", counter)
	fill := func(keys int) func(context.Context, kernel.Tx) error {
		return func(_ context.Context, tx kernel.Tx) error {
			for i := range keys {
				if err := tx.Set(strconv.Itoa(i), []byte("1")); err != nil {
					return err
				}
			}
			return nil
		}
	}
	wantKind(t, s.Update(t.Context(), "a", "", model.Normal, fill(100)), errs.TooLarge)
	wantKind(t, s.UpdateLarge(t.Context(), "a", "", model.Normal, fill(1000)), errs.TooLarge)
	s.mustCount(t, "a", "GET")

	var writer <-chan outcome
	err := s.UpdateLarge(t.Context(), "a", "", model.Normal, func(ctx context.Context, tx kernel.Tx) error {
		if err := tx.Set("count", []byte("41")); err != nil {
			return err
		}
		writer = s.start("a", "GET")
		if n := s.mustCount(t, "a", "PUT"); n != 1 {
			t.Errorf("a read during the update returned %d, want 1", n)
		}
		return fill(100)(ctx, tx)
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := await(t, writer); got.err != nil || s.mustCount(t, "a", "PUT") != 42 {
		t.Errorf("the write during the update did not follow it: %v", got.err)
	}
}

func TestEmptyUpdateCommitsNothing(t *testing.T) {
	s := newStation(t, generousLimits(), func(m *storagetest.Memory) {
		m.OnCommit = func(_ context.Context, commits []storage.Commit) error {
			t.Errorf("got %d commits, want none", len(commits))
			return nil
		}
	})
	s.put(t, "c", counter)
	if err := s.Update(t.Context(), "c", "", model.Normal, func(context.Context, kernel.Tx) error { return nil }); err != nil {
		t.Fatal(err)
	}
}
