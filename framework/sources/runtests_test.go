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
	"github.com/dbbasic/station/framework/sources/scriptdir"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// A test that takes long holds up no call of its object, also where one script
// runs at a time, and touches nothing of the object.
func TestCallsRunBesideATest(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.VMs = 1
	queued := &storagetest.Queued{Storage: storagetest.NewMemory().Open(t, plugin.Config{Station: "s1", DataDir: "d"})}
	memory := frail{queued, new(atomic.Bool), new(lost), new(atomic.Pointer[chan struct{}])}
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
		_, err := h.Test(ctx, "a")
		ended <- err
	}()
	for end := time.Now().Add(testenv.Patience); len(h.testRuns) == 0; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the test does not begin")
		}
	}
	for n := range 20 { // the test has the only slot before the last of them
		r, err := d.Invoke(t.Context(), model.Call{Object: "a", Method: "GET", RequestID: "r"})
		if err != nil {
			t.Fatal(err)
		}
		if string(r.Body) != strconv.Itoa(n+1) {
			t.Fatalf("call %d gave %s", n+1, r.Body)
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
			t.Errorf("a test that was stopped gave %v", err)
		}
	case <-time.After(testenv.Patience):
		t.Fatal("the test goes on after its caller went")
	}
	if len(h.testRuns) != 0 {
		t.Error("the run still counts")
	}
}

// Tests beyond the number that may run at once wait, and are told so in the end.
func TestRunsOfTestsAreBounded(t *testing.T) {
	h := newBench(t, "a.lua", returns("")).Manager
	for range TestRuns {
		h.testRuns <- struct{}{}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	_, err := h.Test(ctx, "a")
	if e := errs.From(err); e == nil || e.Kind != errs.Busy || e.RetryAfter == 0 {
		t.Errorf("got %v, want busy with a time to come back", err)
	}
	if _, err := h.Test(ctx, "b"); !errs.Is(err, errs.NotFound) {
		t.Errorf("an unknown object gave %v", err)
	}
	if _, err := h.Test(ctx, "../a"); !errs.Is(err, errs.Invalid) {
		t.Errorf("a bad id gave %v", err)
	}
}
