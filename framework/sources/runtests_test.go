package sources

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/workspace/scriptdir"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestCallsRunDuringTest checks that a long-running script test neither blocks calls nor changes the object, even with a single script
// slot.
func TestCallsRunDuringTest(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.VMs = 1
	queued := &storagetest.Queued{Storage: storagetest.NewMemory().Open(t, plugin.Config{Station: "s1", DataDir: "d"})}
	memory := faultyStore{queued, new(atomic.Bool), new(lostVersions), new(atomic.Pointer[chan struct{}])}
	d := kernel.New(kernel.Options{
		Station: "s1", Store: memory,
		Clock: hlc.NewClock(time.Now, 0), Log: slog.New(slog.DiscardHandler), Limits: limits,
	})
	t.Cleanup(func() {
		if err := d.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	l := luahost.DefaultLimits()
	l.Steps, l.Time = 1<<60, time.Hour
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a.lua"), []byte(`function GET() return state.incr("n") end
function test_it() state.set("n", 41) log.info("began") while true do end end`), 0o600); err != nil {
		t.Fatal(err)
	}
	folder, err := scriptdir.OpenFolder(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	h := New(Options{Kernel: d, Store: memory, Log: slog.New(slog.DiscardHandler), Limits: l, Folder: folder})
	if err := h.Open(t.Context()); err != nil {
		t.Fatal(err)
	}

	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		_, err := h.Test(ctx, "a", "")
		ended <- err
	}()
	for end := time.Now().Add(testenv.Patience); len(h.testRuns) == 0; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the test did not start")
		}
	}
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
	if len(h.testRuns) != 0 {
		t.Error("the run did not release its slot")
	}
}

// TestConcurrentRunsAreBounded checks that test runs beyond the limit wait, and eventually fail as busy.
func TestConcurrentRunsAreBounded(t *testing.T) {
	h := newFixture(t, "a.lua", returns("")).Manager
	for range TestRuns {
		h.testRuns <- struct{}{}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	_, err := h.Test(ctx, "a", "")
	if e := errs.From(err); e == nil || e.Kind != errs.Busy || e.RetryAfter == 0 {
		t.Errorf("got %v, want Busy with RetryAfter", err)
	}
	if _, err := h.Test(ctx, "b", ""); !errs.Is(err, errs.NotFound) {
		t.Errorf("unknown object: got %v, want NotFound", err)
	}
	if _, err := h.Test(ctx, "../a", ""); !errs.Is(err, errs.Invalid) {
		t.Errorf("invalid ID: got %v, want Invalid", err)
	}
}

// TestWarningsAreCached checks that the warnings for scripts and modules are computed once and recomputed after a module changes.
func TestWarningsAreCached(t *testing.T) {
	b := newFixture(t, "lib/m.lua", "return { f = function() return state.lst{} end }", "a.lua", "local m = require('m')\nGET = m.f")
	objects := []id.Object{"a", "lib_m"}
	for _, object := range objects {
		first, again := b.Warnings(object), b.Warnings(object)
		if len(first) == 0 || &first[0] != &again[0] {
			t.Errorf("%s: got %v and %v, want the same slice of warnings twice", object, first, again)
		}
	}
	b.must(b.put("lib_m", "return { f = function() return 1 end }"))
	for _, object := range objects {
		b.until(string(object)+" has no warnings", func() bool { return len(b.Warnings(object)) == 0 })
	}
}
