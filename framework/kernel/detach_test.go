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
)

// shop has a POST that waits for a hash between reading and writing.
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
  if request.how == "ask" then
    state.set("count", 0)
    log.query{}
  end
  state.set("count", count + 1)
end`

// waiting is a script whose hashes are computed once before has returned.
type waiting struct {
	kernel.Program
	before func()
	loads  atomic.Int64
	calls  chan model.Request // nil for none
}

type waitingVM struct {
	kernel.VM
	*waiting
}

func (w *waiting) NewVM(pass func()) (kernel.VM, error) {
	w.loads.Add(1)
	vm, err := w.Program.NewVM(pass)
	return waitingVM{vm, w}, err
}

func (v waitingVM) Call(ctx context.Context, o model.Object, r model.Request) (model.Result, error) {
	if v.calls != nil {
		v.calls <- r
	}
	aside := r.Wait
	r.Wait = func(work func()) error {
		return aside(func() {
			v.before()
			work()
		})
	}
	return v.VM.Call(ctx, o, r)
}

// paused is a script whose hashes take until the test lets them go.
type paused struct {
	waiting
	began chan struct{} // a hash
	end   chan struct{} // lets one go, or all once it is closed
}

func (s *station) pause(t *testing.T, name id.Object, source string) *paused {
	t.Helper()
	p := &paused{began: make(chan struct{}, 1000), end: make(chan struct{})}
	p.Program, p.calls = compile(t, source), make(chan model.Request, 1000)
	p.before = func() {
		p.began <- struct{}{}
		<-p.end
	}
	s.Serve(name, kernel.Source{Version: 1, Program: &p.waiting})
	return p
}

func how(v string) model.Field { return model.Field{Name: "how", Value: v} }

func (s *station) must(t *testing.T, name id.Object, method string, query ...model.Field) {
	t.Helper()
	if _, err := s.call(name, method, query...); err != nil {
		t.Fatalf("%s %s: %v", method, name, err)
	}
}

// Pages are answered, and a new version is in service, while a call computes, and while one waits for a hash.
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
	until(t, "it computes", func() bool { return s.Slots() == 1 })
	s.must(t, "c", "GET")
	s.publish(t, 2, shop, false)
	if n := s.mustCount(t, "c", "GET"); n != 0 {
		t.Errorf("the new version counts %d", n)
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
		t.Errorf("it counts %d", n)
	}
	close(p.end)
	if o := await(t, slow); o.err != nil || s.mustCount(t, "d", "GET") != 2 {
		t.Errorf("%v, and it counts %d, want 2", o.err, s.mustCount(t, "d", "GET"))
	}
}

// Two calls that both find a place free, and wait, do not both take it. What the first one changed is there once, also if the second
// one has already changed something itself.
func TestAChangeBesideASlowCallIsNotLost(t *testing.T) {
	for _, kind := range []string{"", "ask"} {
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
			t.Errorf("%q: after 4 calls it counts %d", kind, n)
		}
	}
}

// Pages are answered while a call runs again. Calls that change something wait for its end, so that it runs twice at most.
func TestOthersReadWhileACallRunsAgain(t *testing.T) {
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
	await(t, p.began) // it has read another count, and runs again
	if n := s.mustCount(t, "c", "GET"); n != 1 {
		t.Errorf("it counts %d", n)
	}
	put := s.start("c", "PUT")
	until(t, "the next change waits", func() bool { return s.Detached("c") == 2 })
	if n := s.mustCount(t, "c", "GET"); n != 1 {
		t.Errorf("it counts %d", n)
	}
	close(p.end)
	for _, c := range []<-chan outcome{slow, put} {
		if o := await(t, c); o.err != nil {
			t.Error(o.err)
		}
	}
	if n := s.mustCount(t, "c", "GET"); n != 11 || len(p.began) > 0 {
		t.Errorf("it counts %d, want 11, after %d more hashes", n, len(p.began))
	}
}

// A call that has to run again computes no hash twice, and two hashes of one password still differ.
func TestACallThatRunsAgainHasItsHashes(t *testing.T) {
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
		t.Errorf("it stored %v", hashes)
	}
}

// A slow call that answers with a file names the one that is there at its end. Nobody can read the bytes of an older one.
func TestASlowCallAnswersWithTheNewestFile(t *testing.T) {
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
		t.Errorf("it answers with %+v, %v", o.result.File, o.err)
	}
}

// A call that has to run again has all of a call's time for that, unless its caller has set a deadline.
func TestACallThatRunsAgainHasItsTimeAgain(t *testing.T) {
	for _, asked := range []time.Time{{}, time.Now().Add(time.Minute)} {
		s := newStation(t, generousLimits(), nil)
		p := s.pause(t, "c", shop)
		slow := make(chan error, 1)
		go func() {
			_, err := s.Invoke(context.Background(), model.Call{Object: "c", Method: "POST", Deadline: asked})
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
		if second := <-p.calls; second.Deadline.After(first.Deadline) != asked.IsZero() {
			t.Errorf("the deadline was %v, and is %v when it runs again", first.Deadline, second.Deadline)
		}
	}
}

// Only so many calls of an object wait for hashes. Others that would are refused, and its pages are answered.
func TestManyLoginsLeaveRoomForPages(t *testing.T) {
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
		t.Errorf("it counts %d", n)
	}
	for n := range all { // the hashes of so many at once would be refused
		p.end <- struct{}{}
		until(t, "one more is answered", func() bool {
			answered := 0
			for _, c := range all {
				answered += len(c)
			}
			return answered > n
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

// While a call waits for less than the script takes to load, the next call waits too: it would have to load the script again.
func TestAScriptThatLoadsSlowlyIsNotLoadedForEachHash(t *testing.T) {
	s := newStation(t, generousLimits(), nil)
	p := s.pause(t, "c", shop)
	s.must(t, "c", "GET")
	for _, c := range []struct {
		load   time.Duration
		loaded int64 // before the hash is there
	}{{time.Hour, 1}, {20 * time.Millisecond, 2}} {
		s.Loaded("c", c.load)
		slow := s.start("c", "POST")
		await(t, p.began)
		page := s.start("c", "GET")
		until(t, "the next call waits or is answered", func() bool { return s.Queued("c") == 1 && c.loaded == 1 || len(page) == 1 })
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

// slowly is a script that loads for so long.
type slowly struct {
	kernel.Program
	load *time.Duration
}

func (s slowly) NewVM(pass func()) (kernel.VM, error) {
	time.Sleep(*s.load)
	return s.Program.NewVM(pass)
}

// On a busy machine each load takes long. That does not make a script one that loads slowly, whose calls hold up others.
func TestABusyMachineMakesNoSlowScript(t *testing.T) {
	s := newStation(t, generousLimits(), nil)
	var load time.Duration
	s.Serve("c", kernel.Source{Version: 1, Program: slowly{compile(t, shop), &load}})
	s.must(t, "c", "GET")
	first := s.LoadTime("c")
	load = first + time.Millisecond
	s.Cool("c")
	s.must(t, "c", "GET")
	if took := s.LoadTime("c"); took != first {
		t.Errorf("a script that loads in %v counts as one that takes %v", first, took)
	}
}

// A call that waits while its object is deleted finds it gone, and leaves nothing for the next object of that name.
func TestADeletionEndsASlowCall(t *testing.T) {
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
		t.Errorf("the next object counts %d and has logged %v", n, s.logs(t, "c"))
	}
}

// An object moves to another station while its calls wait: one that reads is answered, one that writes can be made there.
func TestAnObjectMovesWhileItsCallsWait(t *testing.T) {
	m := newMember(t, storagetest.NewMemory(), "s1")
	p := m.pause(t, "c", shop)
	m.Open("c", 1)
	m.must(t, "c", "PUT")
	reads := m.start("c", "POST", how("read"))
	await(t, p.began)
	writes := m.start("c", "POST")
	await(t, p.began)
	if tip, err := m.Yield(t.Context(), "c"); err != nil || tip.Position != lineage.At(1, 2) {
		t.Errorf("it yields at %+v, %v", tip, err)
	}
	close(p.end)
	if o := await(t, reads); o.err != nil || count(t, o.result) != 1 {
		t.Errorf("the call that reads gives %s, %v", o.result.Body, o.err)
	}
	wantCode(t, await(t, writes).err, "object_moving")
	if entries := m.logs(t, "c"); len(entries) != 1 {
		t.Errorf("it has logged %v", entries)
	}
}

// A log has each entry of a slow call once, also if the call fails or runs again, and in the order of their times.
func TestTheLogOfASlowCall(t *testing.T) {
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
			t.Errorf("%q: the times of the log are not in order: %v", c.how, times)
		}
	}
}

// A call that has begun is made, though its client has gone away and it has to run again.
func TestASlowCallGoesOnWithoutItsClient(t *testing.T) {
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
	_ = await(t, slow) // nobody hears its answer
	if n := s.mustCount(t, "c", "GET"); n != 2 {
		t.Errorf("it counts %d, want 2", n)
	}
}
