package sources_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/workspace/workspacetest"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestCallsRunDuringTest checks that a long-running script test neither blocks calls nor changes the object, even with a single script
// slot.
func TestCallsRunDuringTest(t *testing.T) {
	b := workspacetest.Prepare(t, "a.lua", `function GET() return state.incr("n") end
function test_it() state.set("n", 41) log.info("began") while true do end end`)
	b.Server, b.KernelLimits.VMs = true, 1
	b.ScriptLimits.Steps, b.ScriptLimits.Time = 1<<60, time.Hour
	b.Boot()
	h, d := b.Manager, b.Kernel

	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		_, err := h.Runner.Test(ctx, "a", "")
		ended <- err
	}()
	testenv.Until(t, "the test starts", func() bool { return len(h.Runner.Slots()) > 0 })
	for n := range 20 { // there is only one slot, and the script's test acquires it before the last call runs
		r, err := d.Invoke(t.Context(), model.Call{Object: "a", Method: "GET", RequestID: "r"})
		if err != nil {
			t.Fatal(err)
		}
		if string(r.Body) != strconv.Itoa(n+1) {
			t.Fatalf("call %d returned %s", n+1, r.Body)
		}
	}
	select {
	case err := <-ended:
		t.Errorf("the test ended by itself: %v", err)
	default:
	}
	stop()
	select {
	case err := <-ended:
		if !errs.Is(err, errs.Unavailable) {
			t.Errorf("canceled test: got %v, want Unavailable", err)
		}
	case <-time.After(testenv.Patience):
		t.Fatal("the test kept running after it was canceled")
	}
	if len(h.Runner.Slots()) != 0 {
		t.Error("the run did not release its slot")
	}
}

// TestConcurrentRunsAreBounded checks that test runs beyond the limit wait, and eventually fail as busy.
func TestConcurrentRunsAreBounded(t *testing.T) {
	h := newServer(t, "a.lua", returns("")).Manager
	for range sources.TestRuns {
		h.Runner.Slots() <- struct{}{}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	_, err := h.Runner.Test(ctx, "a", "")
	if e := errs.From(err); e == nil || e.Kind != errs.Busy || e.RetryAfter == 0 {
		t.Errorf("got %v, want Busy with RetryAfter", err)
	}
	if _, err := h.Runner.Test(ctx, "b", ""); !errs.Is(err, errs.NotFound) {
		t.Errorf("unknown object: got %v, want NotFound", err)
	}
	if _, err := h.Runner.Test(ctx, "../a", ""); !errs.Is(err, errs.Invalid) {
		t.Errorf("invalid ID: got %v, want Invalid", err)
	}
}

// TestWarningsAreCached checks that the warnings for scripts and modules are computed once and recomputed after a module changes.
func TestWarningsAreCached(t *testing.T) {
	b := newServer(t, "lib/m.lua", "return { f = function() return state.lst{} end }", "a.lua", "local m = require('m')\nGET = m.f")
	objects := []id.Object{"a", "lib_m"}
	for _, object := range objects {
		first, again := b.Runner.Warnings(object), b.Runner.Warnings(object)
		if len(first) == 0 || &first[0] != &again[0] {
			t.Errorf("%s: got %v and %v, want the same slice of warnings twice", object, first, again)
		}
	}
	b.Must(b.Put("lib_m", "return { f = function() return 1 end }"))
	for _, object := range objects {
		testenv.Until(b.T, string(object)+" has no warnings", func() bool { return len(b.Runner.Warnings(object)) == 0 })
	}
}
