package luahost

import (
	"context"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/errs"
)

// noStepLimit returns limits with no step limit, so that only the deadline ends a call.
func noStepLimit() Limits {
	l := DefaultLimits()
	l.Steps = 1 << 60
	return l
}

// TestYield checks that a long-running call yields repeatedly, but no more than once every 10 ms.
func TestYield(t *testing.T) {
	for name, body := range map[string]string{
		"instructions": "while true do end",
		"coroutine":    "coroutine.wrap(function() while true do pcall(error) end end)()",
		"scan":         "while true do state.all() end",
	} {
		o := newFake()
		for _, key := range []string{"a", "b", "c"} {
			o.state[key] = `{"x":1}`
		}
		vm, r := loadWith(t, "function GET() "+body+" end", noStepLimit()), request("GET")
		began := time.Now()
		last, n := began, 0
		r.Deadline = began.Add(10 * time.Second)
		ctx, cancel := context.WithCancelCause(t.Context())
		r.Yield = func() { // runs on this goroutine, so there is no data race
			if ran := time.Since(last); ran < 10*time.Millisecond {
				t.Errorf("%s: called after %s", name, ran)
			}
			n++
			if n == 3 {
				cancel(errs.New(errs.Busy, "enough", ""))
			}
			time.Sleep(10 * time.Millisecond) // must not count as running time
			last = time.Now()
		}
		if _, err := vm.Call(ctx, o, r); errs.From(err) == nil || errs.From(err).Code != "enough" || n != 3 {
			t.Errorf("%s: got %v after %d yields, want cancellation after 3", name, err, n)
		}
	}
}

// TestYieldNotNeeded checks that a short call does not yield.
func TestYieldNotNeeded(t *testing.T) {
	vm, r := load(t, "function GET() local n = 0 for i = 1, 2000 do n = n + 1 end return n end"), request("GET")
	for range 100 {
		began, called := time.Now(), 0
		r.Yield = func() { called++ }
		res, err := vm.Call(t.Context(), newFake(), r)
		if err != nil || string(res.Body) != "2000" {
			t.Fatalf("got %s, %v", res.Body, err)
		}
		if called > 0 && time.Since(began) <= 10*time.Millisecond {
			t.Fatalf("called %d times in a call of %s", called, time.Since(began))
		}
	}
}

// TestYieldCountsTowardTheDeadline checks that a call ends immediately if Yield returns after the deadline.
func TestYieldCountsTowardTheDeadline(t *testing.T) {
	t.Parallel()
	vm, r := loadWith(t, "function GET() while true do end end", noStepLimit()), request("GET")
	r.Deadline = time.Now().Add(time.Second) // long enough to reach a yield on a busy machine
	r.Yield = func() {
		time.Sleep(time.Until(r.Deadline))
	}
	_, err := vm.Call(t.Context(), newFake(), r)
	if e := errs.From(err); e == nil || e.Code != "time_limit" || !vm.Spent() {
		t.Fatalf("got %v, spent %v", err, vm.Spent())
	}
}

// TestLoadsYield checks that a script load yields just as a call does, and that the wait does not count toward the load time limit.
func TestLoadsYield(t *testing.T) {
	t.Parallel()
	p, err := Compile([]byte("while true do end"))
	if err != nil {
		t.Fatal(err)
	}
	called, began := 0, time.Now()
	if _, err := p.NewVM(noStepLimit(), func() {
		called++
		if called < 3 {
			time.Sleep(LoadTime * 2 / 5)
		}
	}); !errs.Is(err, errs.Source) || errs.From(err).Code != "time_limit" {
		t.Errorf("got %v", err)
	}
	if took := time.Since(began); called < 3 || took < LoadTime*9/5 {
		t.Errorf("the load waited %d times and took %s", called, took)
	}
}
