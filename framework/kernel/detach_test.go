package kernel_test

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// shop is a script whose POST handler waits for a password hash between reading and writing.
const shop = `
local cheap = "$argon2id$v=19$m=8,t=1,p=1$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAA"
function GET() return { count = state.get("count") or 0 } end
function PUT() state.incr("count"); log.info("put") end
function POST(request)
  local count = state.get("count") or 0
  if request.how ~= "read" then log.info("post") end
  crypto.verify_password("p", cheap)
  if request.how == "read" or request.how == "log" then return { count = count } end
  if request.how == "fail" then fail(409, "broken", "broken") end
  if request.how == "query" then
    state.set("count", 0)
    log.query{}
  end
  state.set("count", count + 1)
end`

// hookedProgram is a script that runs its "before" hook ahead of each blocking operation, such as a password hash.
type hookedProgram struct {
	kernel.Program
	before func()
	loads  atomic.Int64
	calls  chan model.Request // receives each request; may be nil
}

type hookedVM struct {
	kernel.VM
	*hookedProgram
}

func (w *hookedProgram) NewVM(yield func()) (kernel.VM, error) {
	w.loads.Add(1)
	vm, err := w.Program.NewVM(yield)
	return hookedVM{vm, w}, err
}

func (v hookedVM) Call(ctx context.Context, o model.Object, r model.Request) (model.Result, error) {
	if v.calls != nil {
		v.calls <- r
	}
	wait := r.Wait
	r.Wait = func(work func()) error {
		return wait(func() {
			v.before()
			work()
		})
	}
	return v.VM.Call(ctx, o, r)
}

// pausedProgram is a script whose password hashes block until the test releases them.
type pausedProgram struct {
	hookedProgram
	began chan struct{} // receives a value when a hash starts
	end   chan struct{} // sending a value releases one hash; closing the channel releases all of them
}

func (s *station) pause(t *testing.T, name id.Object, source string) *pausedProgram {
	t.Helper()
	p := &pausedProgram{began: make(chan struct{}, 1000), end: make(chan struct{})}
	p.Program, p.calls = compile(t, source), make(chan model.Request, 1000)
	p.before = func() {
		p.began <- struct{}{}
		<-p.end
	}
	s.Serve(name, kernel.Source{Version: 1, Program: &p.hookedProgram})
	return p
}

func how(v string) model.Field { return model.Field{Name: "how", Value: v} }

func (s *station) must(t *testing.T, name id.Object, method string, query ...model.Field) {
	t.Helper()
	if _, err := s.call(name, method, query...); err != nil {
		t.Fatalf("%s %s: %v", method, name, err)
	}
}

// TestOthersDoNotWaitForASlowCall checks that other calls run and new versions are published while a call computes or waits
// for a hash.
func TestOthersDoNotWaitForASlowCall(t *testing.T) {
	s := newStation(t, generousLimits(), nil)
	computed := make(chan struct{})
	s.native("c", func(_ model.Object, r model.Request) error {
		for r.Call.Method == "POST" {
			select {
			case <-computed:
				return nil
			default:
				r.Yield()
			}
		}
		return nil
	})
	slow := s.start("c", "POST")
	testenv.Until(t, "the slow call is running", func() bool { return s.Slots() == 1 })
	s.must(t, "c", "GET")
	s.publish(t, 2, shop)
	if n := s.mustCount(t, "c", "GET"); n != 0 {
		t.Errorf("count in the new version = %d, want 0", n)
	}
	close(computed)
	if o := await(t, slow); o.err != nil {
		t.Error(o.err)
	}

	p := s.pause(t, "d", shop)
	slow = s.start("d", "POST")
	await(t, p.began)
	s.must(t, "d", "PUT")
	if n := s.mustCount(t, "d", "GET"); n != 1 {
		t.Errorf("count = %d, want 1", n)
	}
	close(p.end)
	if o := await(t, slow); o.err != nil || s.mustCount(t, "d", "GET") != 2 {
		t.Errorf("got error %v and count %d, want count 2", o.err, s.mustCount(t, "d", "GET"))
	}
}

// TestNoLostUpdateDuringSlowCall checks that concurrent slow calls do not overwrite each other's changes, even if they wrote
// before they reattached.
func TestNoLostUpdateDuringSlowCall(t *testing.T) {
	for _, kind := range []string{"", "query"} {
		s := newStation(t, generousLimits(), nil)
		p := s.pause(t, "c", shop)
		var calls []<-chan outcome
		for range 3 {
			calls = append(calls, s.start("c", "POST", how(kind)))
			await(t, p.began)
		}
		s.must(t, "c", "PUT")
		close(p.end)
		for _, c := range calls {
			if o := await(t, c); o.err != nil {
				t.Error(o.err)
			}
		}
		if n := s.mustCount(t, "c", "GET"); n != 4 {
			t.Errorf("%q: count = %d, want 4", kind, n)
		}
	}
}

// TestReadsContinueDuringRetry checks that reads proceed while a call is retried. Writers wait for the retried call, so that call
// runs at most twice.
func TestReadsContinueDuringRetry(t *testing.T) {
	s := newStation(t, generousLimits(), nil)
	p := s.pause(t, "c", `
local cheap = "$argon2id$v=19$m=8,t=1,p=1$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAA"
function GET() return { count = state.get("count") or 0 } end
function PUT() state.incr("count") end
function POST()
  local count = state.get("count") or 0
  crypto.verify_password("p" .. count, cheap)
  state.set("count", 10 * count)
end`)
	slow := s.start("c", "POST")
	await(t, p.began)
	s.must(t, "c", "PUT")
	p.end <- struct{}{}
	await(t, p.began) // the count has changed, so the call is retried
	if n := s.mustCount(t, "c", "GET"); n != 1 {
		t.Errorf("count = %d, want 1", n)
	}
	put := s.start("c", "PUT")
	testenv.Until(t, "the next writer waits", func() bool { return s.Detached("c") == 2 })
	if n := s.mustCount(t, "c", "GET"); n != 1 {
		t.Errorf("count = %d, want 1", n)
	}
	close(p.end)
	for _, c := range []<-chan outcome{slow, put} {
		if o := await(t, c); o.err != nil {
			t.Error(o.err)
		}
	}
	if n := s.mustCount(t, "c", "GET"); n != 11 || len(p.began) > 0 {
		t.Errorf("count = %d with %d extra hashes, want 11 and 0", n, len(p.began))
	}
}

// TestRetryReusesHashes checks that a retried call computes no hash twice, and that two hashes of the same password still differ.
func TestRetryReusesHashes(t *testing.T) {
	s := newStation(t, generousLimits(), nil)
	p := s.pause(t, "c", `
function PUT() state.set("changed", true) end
function GET() return state.get("hashes") end
function POST()
  state.set("hashes", { crypto.hash_password("p"), crypto.hash_password("p"), state.get("changed", false) })
end`)
	slow := s.start("c", "POST")
	await(t, p.began)
	s.must(t, "c", "PUT")
	close(p.end)
	if o := await(t, slow); o.err != nil {
		t.Fatal(o.err)
	}
	if n := len(p.began); n != 1 {
		t.Errorf("%d hashes were computed after the first one, want 1", n)
	}
	r, err := s.call("c", "GET")
	var hashes []any
	if err := errors.Join(err, json.Unmarshal(r.Body, &hashes)); err != nil {
		t.Fatal(err)
	}
	if hashes[0] == hashes[1] || hashes[2] != true {
		t.Errorf("stored %v, want two different hashes and true", hashes)
	}
}

// TestSlowCallReturnsNewestFile checks that a slow call responds with the version of a file that exists when the call ends, because
// older content is no longer readable.
func TestSlowCallReturnsNewestFile(t *testing.T) {
	s := newStation(t, generousLimits(), nil)
	p := s.pause(t, "c", `
function PUT(request) files.put("f", request.how) end
function GET()
  crypto.verify_password("p", "$argon2id$v=19$m=8,t=1,p=1$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAA")
  return files.response("f")
end`)
	s.must(t, "c", "PUT", how("old"))
	slow := s.start("c", "GET")
	await(t, p.began)
	s.must(t, "c", "PUT", how("newer"))
	close(p.end)
	if o := await(t, slow); o.err != nil || o.result.File.Size != int64(len("newer")) {
		t.Errorf("got file %+v, %v; want the newer one", o.result.File, o.err)
	}
}

// TestRetryRestartsTimeLimit checks that a retried call gets a fresh time limit, unless its caller has set a deadline.
func TestRetryRestartsTimeLimit(t *testing.T) {
	for _, deadline := range []time.Time{{}, time.Now().Add(time.Minute)} {
		s := newStation(t, generousLimits(), nil)
		p := s.pause(t, "c", shop)
		slow := make(chan error, 1)
		go func() {
			_, err := s.Invoke(context.Background(), model.Call{Object: "c", Method: "POST", Deadline: deadline})
			slow <- err
		}()
		await(t, p.began)
		first := <-p.calls
		s.must(t, "c", "PUT")
		<-p.calls
		close(p.end)
		if err := await(t, slow); err != nil {
			t.Fatal(err)
		}
		if second := <-p.calls; second.Deadline.After(first.Deadline) != deadline.IsZero() {
			t.Errorf("deadline = %v on the first run and %v on the retry", first.Deadline, second.Deadline)
		}
	}
}

// TestWaitingCallsAreLimited checks that at most MaxWaiting calls per object wait for password hashes. Further such calls are rejected,
// while other calls still run.
func TestWaitingCallsAreLimited(t *testing.T) {
	s := newStation(t, generousLimits(), nil)
	p := s.pause(t, "c", shop)
	s.must(t, "c", "PUT")
	var all []<-chan outcome
	for range kernel.MaxWaiting {
		all = append(all, s.start("c", "POST", how("read")))
		await(t, p.began)
	}
	_, err := s.call("c", "POST")
	wantKind(t, err, errs.Busy)
	s.must(t, "c", "PUT")
	if n := s.mustCount(t, "c", "GET"); n != 2 {
		t.Errorf("count = %d, want 2", n)
	}
	for n := range all { // release the calls one by one, because this many concurrent hashes would be rejected
		p.end <- struct{}{}
		testenv.Until(t, "one more call finishes", func() bool {
			finished := 0
			for _, c := range all {
				finished += len(c)
			}
			return finished > n
		})
	}
	close(p.end)
	for _, c := range all {
		if o := await(t, c); o.err != nil || count(t, o.result) != 1 {
			t.Fatalf("%s, %v", o.result.Body, o.err)
		}
	}
	s.must(t, "c", "POST")
}

// TestSlowLoadingScriptDetachesLate checks that a call keeps the mailbox until the call has waited as long as the script takes to
// load, because the next call would have to load another VM.
func TestSlowLoadingScriptDetachesLate(t *testing.T) {
	s := newStation(t, generousLimits(), nil)
	p := s.pause(t, "c", shop)
	s.must(t, "c", "GET")
	for _, c := range []struct {
		load   time.Duration
		loaded int64 // number of loads before the hash completes
	}{{time.Hour, 1}, {20 * time.Millisecond, 2}} {
		s.SetLoadTime("c", c.load)
		slow := s.start("c", "POST")
		await(t, p.began)
		page := s.start("c", "GET")
		testenv.Until(t, "the next call is queued or done", func() bool { return s.Queued("c") == 1 && c.loaded == 1 || len(page) == 1 })
		if n := p.loads.Load(); n != c.loaded {
			t.Errorf("a script that loads in %v was loaded %d times, want %d", c.load, n, c.loaded)
		}
		p.end <- struct{}{}
		for _, c := range []<-chan outcome{slow, page} {
			if o := await(t, c); o.err != nil {
				t.Error(o.err)
			}
		}
	}
}

// slowProgram is a script with an adjustable load time.
type slowProgram struct {
	kernel.Program
	load *time.Duration
}

func (s slowProgram) NewVM(yield func()) (kernel.VM, error) {
	time.Sleep(*s.load)
	return s.Program.NewVM(yield)
}

// TestLoadTimeIsShortestLoad checks that one slow load on a busy machine does not mark a script as slow to load.
func TestLoadTimeIsShortestLoad(t *testing.T) {
	s := newStation(t, generousLimits(), nil)
	var load time.Duration
	s.Serve("c", kernel.Source{Version: 1, Program: slowProgram{compile(t, shop), &load}})
	s.must(t, "c", "GET")
	first := s.LoadTime("c")
	load = first + time.Millisecond
	s.Cool("c")
	s.must(t, "c", "GET")
	if took := s.LoadTime("c"); took != first {
		t.Errorf("load time changed from %v to %v", first, took)
	}
}

// TestDeleteDuringSlowCall checks that a call fails if its object is deleted while the call waits, and leaves nothing for the next
// incarnation.
func TestDeleteDuringSlowCall(t *testing.T) {
	s := newStation(t, generousLimits(), nil)
	p := s.pause(t, "c", shop)
	s.must(t, "c", "PUT")
	writes := s.start("c", "POST")
	await(t, p.began)
	logs := s.start("c", "POST", how("log"))
	await(t, p.began)
	if err := s.Delete(t.Context(), "c"); err != nil {
		t.Fatal(err)
	}
	close(p.end)
	wantKind(t, await(t, writes).err, errs.NotFound)
	wantKind(t, await(t, logs).err, errs.NotFound)
	s.put(t, "c", shop)
	if n := s.mustCount(t, "c", "GET"); n != 0 || len(s.logs(t, "c")) > 0 {
		t.Errorf("the new incarnation has count %d and log %v, want neither", n, s.logs(t, "c"))
	}
}

// TestMoveDuringSlowCalls checks that if an object moves while its calls wait, a read still succeeds and a write is rejected
// as safe to retry.
func TestMoveDuringSlowCalls(t *testing.T) {
	m := newMember(t, storagetest.NewMemory(), "s1")
	p := m.pause(t, "c", shop)
	m.Open("c", 1)
	m.must(t, "c", "PUT")
	reads := m.start("c", "POST", how("read"))
	await(t, p.began)
	writes := m.start("c", "POST")
	await(t, p.began)
	if err := m.Yield(t.Context(), "c"); err != nil {
		t.Error(err)
	}
	if tip, err := m.Tip(t.Context(), "c"); err != nil || tip.Position != lineage.At(1, 2) {
		t.Errorf("Tip returned %+v, %v; want position 1/2", tip, err)
	}
	close(p.end)
	if o := await(t, reads); o.err != nil || count(t, o.result) != 1 {
		t.Errorf("the read returned %s, %v; want count 1", o.result.Body, o.err)
	}
	wantCode(t, await(t, writes).err, "object_moving")
	if entries := m.logs(t, "c"); len(entries) != 1 {
		t.Errorf("log = %v, want one entry", entries)
	}
}

// TestSlowCallLog checks that each log entry of a slow call is stored once and in time order, even if the call fails or is
// retried.
func TestSlowCallLog(t *testing.T) {
	for _, c := range []struct{ how, log string }{{"", "put put post"}, {"log", "put put post"}, {"fail", "put put post broken"}} {
		s := newStation(t, generousLimits(), nil)
		p := s.pause(t, "c", shop)
		s.must(t, "c", "PUT")
		slow := s.start("c", "POST", how(c.how))
		await(t, p.began)
		s.must(t, "c", "PUT")
		close(p.end)
		if o := await(t, slow); (o.err != nil) != (c.how == "fail") {
			t.Error(o.err)
		}
		var log []string
		var times []time.Time
		for _, e := range s.logs(t, "c") {
			log, times = append(log, e.Message), append(times, e.Time)
		}
		if got := strings.Join(log, " "); got != c.log {
			t.Errorf("%q: the log is %q, want %q", c.how, got, c.log)
		}
		if !slices.IsSortedFunc(times, time.Time.Compare) {
			t.Errorf("%q: log times are out of order: %v", c.how, times)
		}
	}
}

// TestSlowCallOutlivesClient checks that a call that has started is retried and completed even after its client has
// disconnected.
func TestSlowCallOutlivesClient(t *testing.T) {
	s := newStation(t, generousLimits(), nil)
	p := s.pause(t, "c", shop)
	ctx, leave := context.WithCancel(t.Context())
	slow := make(chan error, 1)
	go func() {
		_, err := s.Invoke(ctx, model.Call{Object: "c", Method: "POST"})
		slow <- err
	}()
	await(t, p.began)
	s.must(t, "c", "PUT")
	leave()
	close(p.end)
	_ = await(t, slow) // the client is gone, so the result does not matter
	if n := s.mustCount(t, "c", "GET"); n != 2 {
		t.Errorf("count = %d, want 2", n)
	}
}
