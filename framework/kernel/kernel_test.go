package kernel_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestConcurrentIncrementsAreAllCounted(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "c", counter)
	const workers, each = 16, 50
	var mu sync.Mutex
	seen := map[int]bool{}
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			for range each {
				r, err := s.call("c", "GET")
				if err != nil {
					t.Error(err)
					return
				}
				n := count(t, r)
				mu.Lock()
				if seen[n] {
					t.Errorf("two calls got %d", n)
				}
				seen[n] = true
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	if got := s.mustCount(t, "c", "PUT"); got != workers*each {
		t.Errorf("the count is %d after %d increments", got, workers*each)
	}
	entries := s.logs(t, "c")
	if len(entries) != workers*each {
		t.Fatalf("%d log entries for %d increments", len(entries), workers*each)
	}
	for i, e := range entries {
		if want := (id.Entry{Station: "s1", Boot: 1, Sequence: uint64(i) + 1}); e.ID != want {
			t.Fatalf("entry %d has id %v, want %v", i, e.ID, want)
		}
		if want := fmt.Sprintf(`{"request_id":"r1","source_version":1,"n":%d}`, i+1); string(e.Fields) != want {
			t.Fatalf("entry %d has fields %s, want %s", i, e.Fields, want)
		}
	}
}

func TestFailedCallChangesNothingAndKeepsItsLog(t *testing.T) {
	for how, want := range map[string]struct {
		kind  errs.Kind
		level storage.Level
		text  string
	}{
		"fail": {errs.Refused, storage.Warning, "not today"},
		"bug":  {errs.Script, storage.Error, "broken"},
		"spin": {errs.Timeout, storage.Error, ""},
	} {
		t.Run(how, func(t *testing.T) {
			limits := kernel.DefaultLimits()
			limits.Time = 600 * time.Millisecond
			s := newStation(t, limits, nil)
			s.put(t, "c", counter)
			if got := s.mustCount(t, "c", "GET"); got != 1 {
				t.Fatalf("count = %d, want 1", got)
			}
			_, err := s.call("c", "POST", model.Field{Name: "how", Value: how})
			wantKind(t, err, want.kind)
			if got := s.mustCount(t, "c", "PUT"); got != 1 {
				t.Errorf("the count is %d after a failed call, want 1", got)
			}
			stored, err := s.disk.Load(t.Context(), "c")
			if keys := withoutHistory(stored.State); err != nil || len(keys) != 1 || string(keys[0].Value) != "1" {
				t.Errorf("storage holds %+v, %v", stored.State, err)
			}
			entries := s.logs(t, "c")
			if len(entries) != 3 || entries[1].Message != "before" {
				t.Fatalf("the log is %+v; want the first call's entry, the failed call's, and its error", entries)
			}
			e := entries[2]
			if e.Level != want.level || !strings.Contains(e.Message, want.text) ||
				!strings.Contains(string(e.Fields), `"request_id":"r1"`) {
				t.Errorf("unexpected error entry %+v", e)
			}
		})
	}
}

// TestResponsesWaitForDurability checks that a call responds only after its commit is acknowledged. The same applies to
// a call that only read that commit's changes.
func TestResponsesWaitForDurability(t *testing.T) {
	g := newGate()
	s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) { m.OnCommit = g.hook })
	s.put(t, "c", counter)
	s.put(t, "other", counter)
	write := s.start("c", "GET")
	await(t, g.entered)
	read := s.start("c", "PUT")
	if got := s.mustCount(t, "other", "PUT"); got != 0 { // another object's reads do not wait
		t.Errorf("the other object's count = %d, want 0", got)
	}
	select {
	case o := <-write:
		t.Fatalf("the write returned %s before it was durable", o.result.Body)
	case o := <-read:
		t.Fatalf("the read returned %s before its data was durable", o.result.Body)
	case <-time.After(50 * time.Millisecond):
	}
	g.verdict <- nil
	for _, c := range []<-chan outcome{write, read} {
		if o := await(t, c); o.err != nil || count(t, o.result) != 1 {
			t.Errorf("got %s, %v; want count 1", o.result.Body, o.err)
		}
	}
}

// TestFailedCommitDiscardsDependentCommits checks that when a commit fails, only the commits that build on it also
// fail. The object then continues from the stored state.
func TestFailedCommitDiscardsDependentCommits(t *testing.T) {
	g := newGate()
	s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) { m.OnCommit = g.hook })
	p := s.pause(t, "c", counter) // reports when each call starts
	s.put(t, "other", counter)
	calls := []<-chan outcome{s.start("c", "GET")}
	await(t, g.entered)
	for range 5 {
		calls = append(calls, s.start("c", "GET"))
	}
	calls = append(calls, s.start("c", "PUT"))
	other := s.start("other", "GET")
	for range calls {
		await(t, p.calls)
	}
	testenv.Until(t, "all calls have run", func() bool { return !s.Busy("c") && s.Inflight("c") == 6 && s.Inflight("other") == 1 })
	g.verdict <- errs.New(errs.Unavailable, "", "disk full")
	for i, c := range calls {
		if o := await(t, c); errs.From(o.err).HTTPStatus() != 503 {
			t.Errorf("call %d returned %s, %v; want a 503", i, o.result.Body, o.err)
		}
	}
	g.verdict <- nil
	if batch := await(t, g.entered); len(batch) != 1 || batch[0].Object != "other" {
		t.Errorf("a commit that builds on the failed one was sent: %+v", batch)
	}
	if o := await(t, other); o.err != nil {
		t.Errorf("the other object's call failed: %v", o.err)
	}
	g.verdict <- nil
	if got := s.mustCount(t, "c", "GET"); got != 1 {
		t.Errorf("the count is %d, want 1: nothing was stored before", got)
	}
}

// TestLostAcknowledgment checks that a commit without an acknowledgment has an unknown outcome. The object then continues from
// the stored state, and later commits succeed.
func TestLostAcknowledgment(t *testing.T) {
	lose := make(chan bool, 10)
	s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) {
		m.AfterCommit = func(context.Context, []storage.Commit) error {
			if <-lose {
				return errs.New(errs.Unknown, "", "connection lost")
			}
			return nil
		}
	})
	s.put(t, "c", counter)
	lose <- true
	_, err := s.call("c", "GET")
	wantKind(t, err, errs.Unknown)
	lose <- false
	if got := s.mustCount(t, "c", "GET"); got != 2 {
		t.Errorf("the count is %d, want 2: the unacknowledged commit was stored", got)
	}
}

// TestFailedCommitBeforeAQueuedCall checks that a call that is queued behind a rejected commit reloads the state.
func TestFailedCommitBeforeAQueuedCall(t *testing.T) {
	g := newGate()
	s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) { m.OnCommit = g.hook })
	s.put(t, "c", counter)
	first := s.start("c", "GET")
	await(t, g.entered)
	release := s.holdMailbox(t, "c")
	second := s.start("c", "GET")
	testenv.Until(t, "the second call waits", func() bool { return s.Queued("c") == 1 })
	g.verdict <- errs.New(errs.Unavailable, "", "disk full")
	if o := await(t, first); errs.From(o.err).HTTPStatus() != 503 {
		t.Errorf("got %v, want a 503", o.err)
	}
	release()
	await(t, g.entered)
	g.verdict <- nil
	if o := await(t, second); o.err != nil || count(t, o.result) != 1 {
		t.Errorf("the queued call returned %s, %v; want count 1", o.result.Body, o.err)
	}
}

func TestStorageDownRefusesWritesAndServesWarmReads(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "c", counter)
	s.mustCount(t, "c", "GET")
	s.disk.down.Store(true)
	for range 3 {
		_, err := s.call("c", "GET")
		wantKind(t, err, errs.Unavailable)
		if got := s.mustCount(t, "c", "PUT"); got != 1 {
			t.Fatalf("a warm read returned %d, want 1", got)
		}
	}
	s.disk.down.Store(false)
	if got := s.mustCount(t, "c", "GET"); got != 2 {
		t.Errorf("the count is %d, want 2", got)
	}
}

func TestSlowStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGate()
		s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) { m.OnCommit = g.hook })
		s.put(t, "c", counter)
		_, err := s.call("c", "GET")
		wantKind(t, err, errs.Unknown)
		_, err = s.call("c", "PUT")
		wantKind(t, err, errs.Unavailable)
		g.verdict <- nil
		testenv.Until(t, "the read succeeds", func() bool {
			r, err := s.call("c", "PUT")
			return err == nil && count(t, r) == 1
		})
	})
}

func TestUnknownObjectStationAndMethod(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "c", counter)
	_, err := s.call("missing", "GET")
	wantKind(t, err, errs.NotFound)
	if _, err = s.Invoke(t.Context(), model.Call{Object: "c", Method: "GET", Station: "s1"}); err != nil {
		t.Errorf("a call that names this station failed: %v", err)
	}
	_, err = s.call("c", "PATCH")
	wantKind(t, err, errs.MethodNotAllowed)
	if allow := errs.From(err).Allow; len(allow) < 4 {
		t.Errorf("Allow is %v", allow)
	}
}

// TestOriginCannotBeForged checks that a script cannot override the request ID or the version in a log entry.
func TestOriginCannotBeForged(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "c", `
function GET()
  log.info("forged", { request_id = "forged", source_version = 7, version = "2.0" })
  log.info("deeper", { a = { request_id = "kept" } })
  log.info("bare")
  return { count = 0 }
end`)
	s.mustCount(t, "c", "GET")
	var got []string
	for _, e := range s.logs(t, "c") {
		got = append(got, string(e.Fields))
	}
	const own = `{"request_id":"r1","source_version":1`
	want := []string{own + `,"version":"2.0"}`, own + `,"a":{"request_id":"kept"}}`, own + `}`}
	if !slices.Equal(got, want) {
		t.Errorf("fields %q, want %q", got, want)
	}
}

func TestState(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "c", `function GET() for _, k in ipairs{ "b", "a2", "a1", "a3" } do state.set(k, k) end return { count = 0 } end`)
	s.mustCount(t, "c", "GET")
	p, more, err := s.State(t.Context(), model.StateQuery{Object: "c", Prefix: "a", After: "a1", Limit: 1})
	if err != nil || len(p) != 1 || p[0].Key != "a2" || string(p[0].Value) != `"a2"` || !more {
		t.Errorf("page %+v, %v", p, err)
	}
	p, more, err = s.State(t.Context(), model.StateQuery{Object: "c"})
	if err != nil || len(p) != 4 || more {
		t.Errorf("all: %+v, %v", p, err)
	}
	_, _, err = s.State(t.Context(), model.StateQuery{Object: "missing"})
	wantKind(t, err, errs.NotFound)
}

// TestCloseDrains checks that Close finishes running calls and rejects new ones.
func TestCloseDrains(t *testing.T) {
	g := newGate()
	s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) { m.OnCommit = g.hook })
	s.put(t, "c", counter)
	s.put(t, "other", counter)
	first := s.start("c", "GET")
	await(t, g.entered)
	closed := make(chan error, 1)
	go func() { closed <- s.Close(context.Background()) }()
	testenv.Until(t, "new calls are rejected", func() bool {
		_, err := s.call("other", "PUT")
		return errs.Is(err, errs.Unavailable) && errs.From(err).Code == "stopping"
	})
	g.verdict <- nil
	if o := await(t, first); o.err != nil || count(t, o.result) != 1 {
		t.Errorf("the call in flight returned %s, %v", o.result.Body, o.err)
	}
	if err := await(t, closed); err != nil {
		t.Error(err)
	}
}

// TestLargeCommitsAlternate checks that a large commit gets its own batch and alternates with other objects' commits, while
// each object's commits stay in order.
func TestLargeCommitsAlternate(t *testing.T) {
	g := newGate()
	s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) { m.OnCommit = g.hook })
	for _, name := range []id.Object{"a", "b", "c", "d"} {
		s.put(t, name, `
			function POST() for i = 1, 6 do state.set("k" .. i, ("x"):rep(200000)) end end
			function GET() state.set("n", 1) end`)
	}
	calls := []<-chan outcome{s.start("a", "POST")}
	order := []storage.Commit{await(t, g.entered)[0]}
	for _, call := range []struct {
		object   id.Object
		method   string
		inflight int
	}{{"b", "POST", 1}, {"b", "GET", 2}, {"c", "GET", 1}, {"c", "POST", 2}} {
		calls = append(calls, s.start(call.object, call.method))
		testenv.Until(t, "the call has run", func() bool { return s.Inflight(call.object) == call.inflight })
	}
	for n := range 5 {
		g.verdict <- nil
		batch := await(t, g.entered)
		if len(batch) != 1 {
			t.Errorf("batch size = %d, want 1", len(batch))
		}
		order = append(order, batch...)
		if n == 0 {
			calls = append(calls, s.start("d", "GET"))
			testenv.Until(t, "the call has run", func() bool { return s.Inflight("d") == 1 })
		}
	}
	g.verdict <- nil
	var got []string
	for _, c := range order {
		got = append(got, fmt.Sprint(c.Object, c.Sequence))
	}
	if want := []string{"a1", "c1", "b1", "b2", "d1", "c2"}; !slices.Equal(got, want) {
		t.Errorf("the commits are sent in the order %v, want %v", got, want)
	}
	for _, c := range calls {
		if o := await(t, c); o.err != nil {
			t.Error(o.err)
		}
	}
}
