package kernel_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// generousLimits returns limits under which a deadlock makes a test hang, rather than being masked by a timeout.
func generousLimits() kernel.Limits {
	l := kernel.DefaultLimits()
	l.Time, l.MaxTime, l.VMs = 40*time.Second, 40*time.Second, 16
	return l
}

// callbackPeer is another station whose objects call back into the local station.
type callbackPeer struct {
	fakePeers
	*station
	began, back chan struct{}
}

func (m callbackPeer) Forward(ctx context.Context, _ id.Station, c model.Call) (model.Result, error) {
	close(m.began)
	<-m.back
	return m.Invoke(ctx, model.Call{Object: "a", Method: "GET", Chain: append(c.Chain, c.Object), Deadline: c.Deadline})
}

// TestDeadlockAcrossStations checks that a deadlock is broken when object a waits for object b, and b waits for another station
// that calls a.
func TestDeadlockAcrossStations(t *testing.T) { testenv.Bubble(t, testDeadlockAcrossStations) }

func testDeadlockAcrossStations(t *testing.T) {
	m := callbackPeer{fakePeers{}, &station{}, make(chan struct{}), make(chan struct{})}
	*m.station = *newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Peers: m, Limits: generousLimits()})
	m.put(t, "a", relay("b", "PUT"))
	m.put(t, "b", relay("far", "GET")+" function PUT() end")
	b := m.start("b", "GET")
	await(t, m.began)
	a := m.start("a", "GET")
	testenv.Until(t, "a waits for b", func() bool { return m.Awaits("a") })
	close(m.back)
	if o := await(t, b); !strings.Contains(string(o.result.Body), "call_deadlock") {
		t.Errorf("b returned %s, %v; want call_deadlock", o.result.Body, o.err)
	}
	if o := await(t, a); o.err != nil {
		t.Error(o.err)
	}
}

// TestDeadlockCycle starts n calls that each hold one object and call the next, in a ring. Only the call that would close the
// cycle is rejected.
func TestDeadlockCycle(t *testing.T) {
	for _, n := range []int{2, 3, 7} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			s := newStation(t, generousLimits(), nil)
			all := sync.WaitGroup{} // counts the calls that have not started yet
			all.Add(n)
			results := make(chan error, n)
			name := func(i int) id.Object { return id.Object(fmt.Sprintf("o%d", i%n)) }
			for i := range n {
				s.native(name(i), func(o model.Object, r model.Request) error {
					if r.Call.Method == "PUT" {
						return nil
					}
					all.Done()
					all.Wait()
					results <- nest(o, r, name(i+1), "PUT")
					return nil
				})
			}
			var calls []<-chan outcome
			for i := range n {
				calls = append(calls, s.start(name(i), "GET"))
			}
			loops := 0
			for range n {
				if err := await(t, results); err != nil {
					wantCode(t, err, "call_deadlock")
					loops++
				}
			}
			if loops != 1 {
				t.Errorf("%d calls were rejected, want 1", loops)
			}
			for _, c := range calls {
				if o := await(t, c); o.err != nil {
					t.Error(o.err)
				}
			}
		})
	}
}

// TestDeadlockWithQueuedCall checks that a call from object b to object a is rejected if a's own nested call is already waiting in
// b's queue.
func TestDeadlockWithQueuedCall(t *testing.T) {
	s := newStation(t, generousLimits(), nil)
	hold, running := make(chan struct{}), make(chan struct{})
	s.native("b", func(o model.Object, r model.Request) error {
		switch r.Call.Method {
		case "GET":
			close(running)
			<-hold
			return nil
		case "PATCH":
			return nest(o, r, "a", "PUT")
		}
		return nil
	})
	s.native("a", func(o model.Object, r model.Request) error { return nest(o, r, "b", "PUT") })
	first := s.start("b", "GET")
	<-running
	between := s.start("b", "PATCH")
	testenv.Until(t, "the call is queued", func() bool { return s.Queued("b") == 1 })
	behind := s.start("a", "GET")
	testenv.Until(t, "the nested call is queued", func() bool { return s.Queued("b") == 2 })
	close(hold)
	wantCode(t, await(t, between).err, "call_deadlock")
	for _, c := range []<-chan outcome{first, behind} {
		if o := await(t, c); o.err != nil {
			t.Error(o.err)
		}
	}
}

// TestWaitingForStorageIsNotADeadlock checks that once a nested call has run, the calling object waits only for storage, so the
// callee's next call can call that object without a deadlock.
func TestWaitingForStorageIsNotADeadlock(t *testing.T) {
	g := newGate()
	s := newStation(t, generousLimits(), func(m *storagetest.Memory) { m.OnCommit = g.hook })
	s.native("b", func(o model.Object, r model.Request) error {
		if r.Call.Method == "PUT" {
			return o.Set("x", []byte("1"))
		}
		return nest(o, r, "a", "PUT")
	})
	s.native("a", func(o model.Object, r model.Request) error {
		if r.Call.Method == "PUT" {
			return nil
		}
		return nest(o, r, "b", "PUT")
	})
	first := s.start("a", "GET")
	await(t, g.entered)
	second := s.start("b", "GET")
	testenv.Until(t, "the second call runs", func() bool { return s.Busy("b") })
	g.verdict <- nil
	for _, c := range []<-chan outcome{first, second} {
		if o := await(t, c); o.err != nil {
			t.Error(o.err)
		}
	}
}

// plan lists the nested calls that a call makes, in order.
type plan []step

type step struct {
	Object string
	Plan   plan
}

var plans = rapid.Custom(func(t *rapid.T) plan { return drawPlan(t, 3) })

func drawPlan(t *rapid.T, depth int) plan {
	p := plan{}
	for range rapid.IntRange(0, 3).Draw(t, "calls") {
		s := step{Object: fmt.Sprintf("o%d", rapid.IntRange(0, 3).Draw(t, "object")), Plan: plan{}}
		if depth > 1 {
			s.Plan = drawPlan(t, depth-1)
		}
		p = append(p, s)
	}
	return p
}

// planRunner is a script that counts its calls and follows a plan. It returns the number of calls that ran, including the current
// call, and the error codes of the calls that failed.
const planRunner = `
function POST(request)
  local ran, codes = 1, {}
  state.incr("n")
  for _, step in ipairs(request.plan) do
    local v, status = objects.call(step.Object, "POST", { plan = step.Plan })
    if status == 200 then
      ran = ran + v.ran
      for _, c in ipairs(v.codes) do table.insert(codes, c) end
    else
      table.insert(codes, v.code)
    end
  end
  return { ran = ran, codes = json.array(codes) }
end
function GET() return state.get("n", 0) end`

// TestRandomCallsNeverDeadlock checks that with random concurrent call chains no call hangs, every rejection is a cycle or
// deadlock, and every call that ran was counted.
func TestRandomCallsNeverDeadlock(t *testing.T) {
	program := compile(t, planRunner)
	rapid.Check(t, func(rt *rapid.T) {
		limits := generousLimits()
		limits.VMs = rapid.IntRange(1, 3).Draw(rt, "vms")
		s := newStation(t, limits, nil)
		for i := range 4 {
			s.Serve(id.Object(fmt.Sprintf("o%d", i)), kernel.Source{Version: 1, Program: program})
		}
		var calls []<-chan outcome
		for _, p := range rapid.SliceOfN(plans, 1, 6).Draw(rt, "roots") {
			body, err := json.Marshal(map[string]any{"plan": p})
			if err != nil {
				rt.Fatal(err)
			}
			root := id.Object(fmt.Sprintf("o%d", rapid.IntRange(0, 3).Draw(rt, "root")))
			c := make(chan outcome, 1)
			go func() {
				call := model.Call{Object: root, Method: "POST", RequestID: "r", Type: "application/json", Body: body}
				r, err := s.Invoke(t.Context(), call)
				c <- outcome{r, err}
			}()
			calls = append(calls, c)
		}
		ran := 0
		for _, c := range calls {
			var v struct {
				Ran   int
				Codes []string
			}
			select {
			case o := <-c:
				if o.err != nil {
					rt.Fatalf("a root call failed: %v", o.err)
				}
				if err := json.Unmarshal(o.result.Body, &v); err != nil {
					rt.Fatal(err)
				}
			case <-time.After(testenv.Patience):
				rt.Fatal("deadlock: a call did not finish")
			}
			ran += v.Ran
			for _, code := range v.Codes {
				if code != "call_cycle" && code != "call_deadlock" {
					rt.Fatalf("a nested call was rejected with %s", code)
				}
			}
		}
		counted := 0
		for i := range 4 {
			r, err := s.call(id.Object(fmt.Sprintf("o%d", i)), "GET")
			var n int
			if err != nil || json.Unmarshal(r.Body, &n) != nil {
				rt.Fatalf("%s, %v", r.Body, err)
			}
			counted += n
		}
		if counted != ran {
			rt.Fatalf("%d calls ran, %d were counted", ran, counted)
		}
	})
}

// TestThreeCountersUnderLoad checks that no increment is lost when each call increments three counters, under load and with a
// single slot.
func TestThreeCountersUnderLoad(t *testing.T) {
	limits := generousLimits()
	limits.VMs = 1
	s := newStation(t, limits, nil)
	for _, n := range []id.Object{"one", "two", "three"} {
		s.put(t, n, counter)
	}
	s.put(t, "sum", `function GET()
		local n = 0
		for _, name in ipairs{ "one", "two", "three" } do
			local v, status = objects.call(name, "GET")
			if status ~= 200 then fail(500, v.code, v.error) end
			n = n + v.count
		end
		return { count = state.incr("calls"), sum = n }
	end`)
	const workers, each = 8, 25
	var wg sync.WaitGroup
	for i := range workers {
		wg.Go(func() {
			for range each {
				target := id.Object("sum")
				if i%4 == 3 { // mix in direct calls
					target = "two"
				}
				if _, err := s.call(target, "GET"); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	for n, want := range map[id.Object]int{"one": workers * each * 3 / 4, "two": workers * each, "three": workers * each * 3 / 4} {
		if got := s.mustCount(t, n, "PUT"); got != want {
			t.Errorf("count of %s = %d, want %d", n, got, want)
		}
	}
}

// TestNestedCallToAFullMailbox checks that a nested call that cannot be queued leaves no edge in the wait-for graph.
func TestNestedCallToAFullMailbox(t *testing.T) {
	limits := generousLimits()
	limits.Waiting = 1
	s := newStation(t, limits, nil)
	hold, running := make(chan struct{}), make(chan struct{}, 1)
	s.native("b", func(model.Object, model.Request) error { running <- struct{}{}; <-hold; return nil })
	s.native("a", func(o model.Object, r model.Request) error { return nest(o, r, "b", "GET") })
	first := s.start("b", "GET")
	await(t, running)
	second := s.start("b", "GET")
	testenv.Until(t, "the mailbox is full", func() bool { return s.Queued("b") == 1 })
	_, err := s.call("a", "GET")
	wantKind(t, err, errs.Busy)
	if s.Awaits("a") {
		t.Error("the caller still counts as waiting")
	}
	close(hold)
	await(t, first)
	await(t, second)
}
