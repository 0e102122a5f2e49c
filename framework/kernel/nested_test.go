package kernel_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/kernel/kerneltest"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// native is a Program written in Go, so that a test can control when a call continues.
type native func(o model.Object, r model.Request) error

type nativeVM struct{ run native }

func (n native) NewVM(func()) (kernel.VM, error) { return nativeVM{n}, nil }

func (v nativeVM) Call(ctx context.Context, o model.Object, r model.Request) (model.Result, error) {
	err := v.run(o, r)
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return model.Result{Status: 204}, err
}

func (nativeVM) Size() int       { return 54 << 10 }
func (nativeVM) Spend()          {}
func (nativeVM) Unchanged() bool { return false }
func (nativeVM) Spent() bool     { return false }
func (nativeVM) Close()          {}

func (s *station) native(name id.Object, n native) {
	s.Serve(name, kernel.Source{Version: 1, Program: n})
}

// nest makes a nested call the way the VM does.
func nest(o model.Object, r model.Request, name id.Object, method string) error {
	_, err := o.Invoke(model.Call{Object: name, Method: method, Path: "/objects/" + string(name), Deadline: r.Deadline})
	return err
}

// relay returns a script that calls another object and responds with [value, status].
func relay(name, method string) string {
	return fmt.Sprintf(`function GET() local v, s = objects.call(%q, %q) return { v or json.null, s } end`, name, method)
}

func wantCode(t *testing.T, err error, code string) {
	t.Helper()
	if err == nil || errs.From(err).CodeOf() != code {
		t.Fatalf("got error %v, want %s", err, code)
	}
}

func TestNestedCommitSurvivesCallerFailure(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "b", counter)
	s.put(t, "a", `function GET(request)
		state.set("before", 1)
		local v, status = objects.call("b", "GET")
		state.set("after", 1)
		if request.how == "fail" then fail(409, "no_way", v.count .. " " .. status) end
		error("broken")
	end`)
	_, err := s.call("a", "GET", model.Field{Name: "how", Value: "fail"})
	wantCode(t, err, "no_way")
	if errs.From(err).Text() != "1 200" {
		t.Errorf("the caller saw %q", errs.From(err).Text())
	}
	_, err = s.call("a", "GET")
	wantKind(t, err, errs.Script)
	stored, err := s.disk.Load(t.Context(), "b")
	if keys := withoutHistory(stored.State); err != nil || len(keys) != 1 || string(keys[0].Value) != "2" {
		t.Errorf("the callee's state = %+v, %v; want 2", stored.State, err)
	}
	if stored, err = s.disk.Load(t.Context(), "a"); err != nil || len(stored.State) != 0 {
		t.Errorf("the failed caller's state = %+v, %v; want none", stored.State, err)
	}
}

// TestNestedCallCarriesItsOrigin checks that a nested call inherits the request ID, caller and deadline, and records the call
// chain.
func TestNestedCallCarriesItsOrigin(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	seen := make(chan model.Call, 2)
	s.native("c", func(_ model.Object, r model.Request) error { seen <- r.Call; return nil })
	s.native("b", func(o model.Object, r model.Request) error { seen <- r.Call; return nest(o, r, "c", "PUT") })
	s.native("a", func(o model.Object, r model.Request) error { return nest(o, r, "b", "GET") })
	for _, name := range []id.Object{"a", "b", "c"} { // a load would extend the deadline
		if _, err := s.Info(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	origin := model.Call{
		Object: "a", Method: "POST", RequestID: "r7", Caller: id.Caller{User: "ada", Roles: []string{"x"}},
		Header: []model.Field{{Name: "X", Value: "y"}}, Deadline: time.Now().Add(20 * time.Second),
	}
	if _, err := s.Invoke(t.Context(), origin); err != nil {
		t.Fatal(err)
	}
	for _, want := range []model.Call{
		{Object: "b", Method: "GET", Path: "/objects/b", Chain: []id.Object{"a"}},
		{Object: "c", Method: "PUT", Path: "/objects/c", Chain: []id.Object{"a", "b"}},
	} {
		want.RequestID, want.Caller, want.Deadline = origin.RequestID, origin.Caller, origin.Deadline
		if d := cmp.Diff(want, await(t, seen), cmpopts.EquateComparable(netip.Addr{})); d != "" {
			t.Errorf("(-want +got):\n%s", d)
		}
	}
}

// TestNestedResultWaitsForCommit checks that neither a nested call nor its caller returns until the nested call's commit is durable.
func TestNestedResultWaitsForCommit(t *testing.T) {
	g := newGate()
	s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) { m.OnCommit = g.hook })
	resumed := make(chan error, 1)
	s.put(t, "b", counter)
	s.native("a", func(o model.Object, r model.Request) error {
		resumed <- nest(o, r, "b", r.Call.Method)
		return nil
	})
	write := s.start("a", "GET")
	if batch := await(t, g.entered); batch[0].Object != "b" {
		t.Fatalf("the first commit belongs to %s, want b", batch[0].Object)
	}
	select {
	case err := <-resumed:
		t.Fatalf("the caller resumed (%v) before the nested call was durable", err)
	case <-time.After(50 * time.Millisecond):
	}
	s.native("c", func(o model.Object, r model.Request) error { return nest(o, r, "b", "PUT") })
	read := s.start("c", "GET") // this call's nested call only reads, but the data is not durable yet
	select {
	case <-read:
		t.Fatal("a call chain returned data that was not durable")
	case <-time.After(50 * time.Millisecond):
	}
	g.verdict <- nil
	if err := await(t, resumed); err != nil {
		t.Error(err)
	}
	for _, c := range []<-chan outcome{write, read} {
		if o := await(t, c); o.err != nil {
			t.Error(o.err)
		}
	}
}

// TestNestedCallWaitsForCallersCommits checks that a nested call starts only once the caller's earlier commits are
// durable. If those commits fail, the callee never runs and the caller fails.
func TestNestedCallWaitsForCallersCommits(t *testing.T) {
	for name, verdict := range map[string]error{"durable": nil, "failed": errs.New(errs.Unavailable, "", "disk full")} {
		t.Run(name, func(t *testing.T) {
			g := newGate()
			s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) { m.OnCommit = g.hook })
			s.put(t, "a", counter+`
function PATCH() pcall(objects.call, "b", "GET") log.info("after") end`)
			ran := make(chan struct{}, 1)
			s.native("b", func(model.Object, model.Request) error { ran <- struct{}{}; return nil })
			write := s.start("a", "GET")
			await(t, g.entered)
			nested := s.start("a", "PATCH")
			testenv.Until(t, "the second call waits without a slot", func() bool { return s.Busy("a") && s.Slots() == 0 })
			select {
			case <-ran:
				t.Fatal("the other object was called before the commit was durable")
			case <-time.After(50 * time.Millisecond):
			}
			g.verdict <- verdict
			if verdict == nil {
				await(t, ran)
				g.verdict <- nil
			}
			for _, c := range []<-chan outcome{write, nested} {
				o := await(t, c)
				if verdict == nil && o.err != nil || verdict != nil && errs.From(o.err).HTTPStatus() != 503 {
					t.Errorf("%s commit: unexpected result %v", name, o.err)
				}
			}
			if len(ran) > 0 {
				t.Error("the other object was called although the commit had failed")
			}
			if s.Slots() != 0 {
				t.Errorf("%d slots are still held", s.Slots())
			}
		})
	}
}

// TestFailedNestedCommitIsAValue checks that a failed or unconfirmed nested commit is reported to the calling script as
// a return value, and that the script continues.
func TestFailedNestedCommitIsAValue(t *testing.T) {
	for code, c := range map[string]struct {
		before, after error
		status        int
	}{
		"unavailable":     {before: errs.New(errs.Unavailable, "", "disk full"), status: 503},
		"outcome_unknown": {after: errs.New(errs.Unknown, "", "connection lost"), status: 504},
	} {
		t.Run(code, func(t *testing.T) {
			only := func(err error) func(context.Context, []storage.Commit) error {
				return func(_ context.Context, list []storage.Commit) error {
					if list[0].Object == "b" {
						return err
					}
					return nil
				}
			}
			s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) {
				m.OnCommit, m.AfterCommit = only(c.before), only(c.after)
			})
			s.put(t, "b", counter)
			s.put(t, "a", `function GET()
				local v, status = objects.call("b", "GET")
				state.set("saw", v.code)
				return v, status
			end`)
			r, err := s.call("a", "GET")
			var v struct{ Status, Error, Code string }
			if err != nil || json.Unmarshal(r.Body, &v) != nil || r.Status != c.status || v.Status != "error" || v.Code != code {
				t.Errorf("the caller saw %d %s, %v; want %s", r.Status, r.Body, err, code)
			}
			if stored, err := s.disk.Load(t.Context(), "a"); err != nil || len(withoutHistory(stored.State)) != 1 {
				t.Errorf("the caller's own write is %+v, %v", stored.State, err)
			}
		})
	}
}

// TestOutcomeIsUnknownAfterNestedChange checks that once a nested call has changed data, errors no longer claim that
// nothing was changed.
func TestOutcomeIsUnknownAfterNestedChange(t *testing.T) {
	for name, down := range map[string]bool{"storage down": true, "commit failed": false} {
		for _, nested := range []string{"GET", "PUT"} { // GET changes b, PUT only reads
			t.Run(name+" "+nested, func(t *testing.T) {
				s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) {
					m.OnCommit = func(_ context.Context, list []storage.Commit) error {
						if list[0].Object == "a" {
							return errs.New(errs.Unavailable, "", "disk full; nothing was changed")
						}
						return nil
					}
				})
				s.put(t, "b", counter)
				s.mustCount(t, "b", "PUT") // loads the object
				s.native("a", func(o model.Object, r model.Request) error {
					if err := nest(o, r, "b", nested); err != nil {
						return err
					}
					s.disk.down.Store(down)
					return o.Set("x", []byte("1"))
				})
				s.put(t, "top", relay("a", "GET"))
				_, err := s.call("a", "GET")
				s.disk.down.Store(false)
				if nested == "PUT" {
					wantKind(t, err, errs.Unavailable)
					return
				}
				const want = "outcome_unknown"
				wantCode(t, err, want)
				if text := errs.From(err).Text(); strings.Contains(strings.ToLower(text), "nothing was changed") {
					t.Errorf("the error claims that nothing was changed: %q", text)
				}
				r, err := s.call("top", "GET") // the same holds one level up
				s.disk.down.Store(false)
				if err != nil || !strings.Contains(string(r.Body), want) ||
					strings.Contains(strings.ToLower(string(r.Body)), "nothing was changed") {
					t.Errorf("the caller's caller saw %s, %v", r.Body, err)
				}
			})
		}
	}
}

// TestBusyAfterANestedCall checks that a call never returns 429 after a nested change, because clients retry that status.
func TestBusyAfterANestedCall(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "b", counter)
	s.native("a", func(o model.Object, r model.Request) error {
		if err := nest(o, r, "b", r.Call.Method); err != nil {
			return err
		}
		return errs.New(errs.Busy, "station_memory", "try again")
	})
	_, err := s.call("a", "GET") // changes b
	wantCode(t, err, "outcome_unknown")
	_, err = s.call("a", "PUT") // only reads b
	wantCode(t, err, "station_memory")
}

// TestNestedDepthAndCycle checks that a call chain of the maximum depth works with a single slot, and that deeper chains and
// cycles are rejected.
func TestNestedDepthAndCycle(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.VMs = 1
	s := newStation(t, limits, nil)
	name := func(i int) string { return fmt.Sprintf("o%d", i) }
	for i := range limits.Depth + 1 {
		next := relay(name(i+1), "GET")
		if i == limits.Depth {
			next = `function GET() return "end" end`
		}
		s.put(t, id.Object(name(i)), next)
	}
	r, err := s.call("o1", "GET")
	if want := strings.Repeat("[", 15) + `"end"` + strings.Repeat(",200]", 15); err != nil || string(r.Body) != want {
		t.Errorf("a chain of 16 returned %s, %v", r.Body, err)
	}
	r, err = s.call("o0", "GET")
	if err != nil || !strings.Contains(string(r.Body), `"code":"call_depth"`) || !strings.Contains(string(r.Body), `,508]`) {
		t.Errorf("a chain of 17 returned %s, %v; want call_depth", r.Body, err)
	}
	s.put(t, "self", relay("self", "GET"))
	s.put(t, "x", relay("y", "GET"))
	s.put(t, "y", relay("x", "GET"))
	for _, n := range []id.Object{"self", "x"} {
		if r, err = s.call(n, "GET"); err != nil || !strings.Contains(string(r.Body), `"code":"call_cycle"`) {
			t.Errorf("%s returned %s, %v; want call_cycle", n, r.Body, err)
		}
	}
}

// TestNestedDeadline checks that the caller's deadline ends both the caller and its nested call.
func TestNestedDeadline(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.Time, limits.VMs = 500*time.Millisecond, 1 // long enough for a simple call on a busy machine
	s := newStation(t, limits, nil)
	s.put(t, "b", counter)
	s.put(t, "a", `function GET() objects.call("b", "POST", { how = "spin" }) end`)
	_, err := s.call("a", "GET")
	wantTimeout(t, err)
	testenv.Until(t, "both have ended", func() bool { return !s.Busy("a") && !s.Busy("b") && s.Slots() == 0 })
	if got := s.mustCount(t, "b", "GET"); got != 1 {
		t.Errorf("count = %d, want 1", got)
	}
}

// TestNestedCallIsWithdrawn checks that a queued nested call never runs once its caller has ended.
func TestNestedCallIsWithdrawn(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	hold, ran := make(chan struct{}), make(chan string, 3)
	s.native("b", func(_ model.Object, r model.Request) error {
		ran <- r.Call.Method
		<-hold
		return nil
	})
	s.native("a", func(o model.Object, r model.Request) error { return nest(o, r, "b", "PUT") })
	first := s.start("b", "GET")
	await(t, ran)
	_, err := s.Invoke(t.Context(), model.Call{Object: "a", Method: "GET", Deadline: time.Now().Add(30 * time.Millisecond)})
	wantTimeout(t, err)
	if s.Queued("b") != 0 || s.Awaits("a") {
		t.Error("the nested call is still queued, or its caller still counts as waiting")
	}
	close(hold)
	await(t, first)
	if _, err := s.call("b", "DELETE"); err != nil {
		t.Fatal(err)
	}
	if got := await(t, ran); got != "DELETE" {
		t.Errorf("%s ran after its caller had ended", got)
	}
}

// TestNestedErrorsAreValues checks that the script receives routing errors, such as an unknown object or method, as values.
func TestNestedErrorsAreValues(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "b", counter)
	s.put(t, "a", `function GET(request) return (objects.call(request.id, request.method)) end`)
	for target, want := range map[string]string{
		"missing":     `"not_found"`,
		"b@elsewhere": `"no_such_station"`,
		"b":           `"method_not_allowed"`,
		"../b":        `"bad_object_id"`,
		"a":           `"call_cycle"`,
	} {
		r, err := s.call("a", "GET", model.Field{Name: "id", Value: target}, model.Field{Name: "method", Value: "PATCH"})
		if err != nil || !strings.Contains(string(r.Body), want) {
			t.Errorf("calling %s returned %s, %v", target, r.Body, err)
		}
	}
	s.put(t, "c", `function GET()
		return { objects.list(), objects.list("b"), objects.exists("b"), objects.exists("d"), (objects.call("b@s1", "GET")).count }
	end`)
	if r, err := s.call("c", "GET"); err != nil || string(r.Body) != `[["a","b","c"],["b"],true,false,1]` {
		t.Errorf("got %s, %v", r.Body, err)
	}
}

// fakePeers is a cluster with one other station.
type fakePeers struct{ calls chan model.Call }

func (fakePeers) Home(object id.Object) id.Station {
	if object == "far" {
		return "s2"
	}
	return ""
}

func (e fakePeers) Forward(_ context.Context, to id.Station, c model.Call) (model.Result, error) {
	c.Station = to
	e.calls <- c
	return model.Result{Status: 201}, nil
}

// TestRemoteNestedCall checks that a nested call to another station waits for the caller's commits, as a local call
// does, and carries the call chain.
func TestRemoteNestedCall(t *testing.T) {
	g := newGate()
	m := storagetest.NewMemory()
	m.OnCommit = g.hook
	s := newStationOver(t, m, kernel.DefaultLimits())
	e := fakePeers{calls: make(chan model.Call, 1)}
	s.Dispatcher = kerneltest.Start(t, kernel.Options{Store: s.disk, Peers: e})
	s.put(t, "a", counter+`
function PATCH() return nil, select(2, objects.call("far", "GET")) end`)
	write := s.start("a", "GET")
	await(t, g.entered)
	nested := s.start("a", "PATCH")
	testenv.Until(t, "the second call waits without a slot", func() bool { return s.Busy("a") && s.Slots() == 0 })
	select {
	case <-e.calls:
		t.Fatal("the call was forwarded before the commit was durable")
	case <-time.After(50 * time.Millisecond):
	}
	g.verdict <- nil
	c := await(t, e.calls)
	if c.Station != "s2" || c.Object != "far" || len(c.Chain) != 1 || c.Chain[0] != "a" || c.RequestID != "r1" {
		t.Errorf("the other station got %+v", c)
	}
	if o := await(t, nested); o.err != nil || o.result.Status != 201 {
		t.Errorf("the caller got %d, %v", o.result.Status, o.err)
	}
	await(t, write)
}

// TestCloseDrainsNestedCalls checks that Close lets running calls finish, including their nested calls.
func TestCloseDrainsNestedCalls(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "a", counter) // one callee sorts before m and one after it
	s.put(t, "z", counter)
	hold, began := make(chan struct{}), make(chan struct{})
	s.native("m", func(o model.Object, r model.Request) error {
		close(began)
		<-hold
		if err := nest(o, r, "a", "GET"); err != nil {
			return err
		}
		return nest(o, r, "z", "GET")
	})
	call := s.start("m", "GET")
	<-began
	closed := make(chan error, 1)
	go func() { closed <- s.Close(context.Background()) }()
	testenv.Until(t, "new calls are rejected", func() bool { _, err := s.call("a", "PUT"); return err != nil })
	close(hold)
	if o := await(t, call); o.err != nil {
		t.Errorf("the running call ended with %v", o.err)
	}
	if err := await(t, closed); err != nil {
		t.Error(err)
	}
}

func (native) HasSchedules() bool                    { return false }
func (native) History() *history.Policy              { return &history.Policy{} }
func (native) Recorded() bool                        { return true }
func (nativeVM) Schedules() ([]jobs.Schedule, error) { return nil, nil }
