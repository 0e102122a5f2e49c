package heap

import (
	"context"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestDue steps through a series of checks over the lifetime of one process. Sizes are in MiB.
func TestDue(t *testing.T) {
	var w Watch
	for i, step := range []struct {
		held, allocated uint64
		left            uint64 // heap size after the release; 0 if no release is due
		why             string
	}{
		{10, 10, 0, "small process"},
		{25, 4, 12, "grew from 0 to more than 16"},
		{27, 1, 0, "grew by less than 16"},
		{28, 4, 0, "grew by 16, but allocated 4 since the last check"},
		{28, 3, 28, "grew by 16 and is idle; the whole heap is live"},
		{28, 0, 0, "no growth"},
		{200, 172, 0, "busy"},
		{300, 100, 0, "still busy"},
		{300, 50, 200, "idle"},
		{299, 1, 0, "grew by less than half"},
		{300, 1, 300, "grew by half"},
		{310, 1, 0, "grew only a little"},
		{100, 1, 0, "shrank without a release"},
		{150, 1, 100, "grew by half of the smaller size"},
	} {
		got := w.due(step.held<<20, w.total+step.allocated<<20)
		if got != (step.left > 0) {
			t.Errorf("step %d (%s): due = %v, want %v", i, step.why, got, !got)
		}
		if got {
			w.base = step.left << 20
		}
	}
}

// TestReleaseWhenIdle checks that an idle process repeatedly returns its garbage to the system until the context is
// canceled.
func TestReleaseWhenIdle(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // keep the collector from running on its own
	synctest.Test(t, func(t *testing.T) {
		ctx, end := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			ReleaseWhenIdle(ctx)
		}()
		for range 2 {
			before := makeGarbage()
			time.Sleep(2*checkInterval + time.Second)
			if after, _ := read(); before-min(before, after) < 60<<20 {
				t.Errorf("heap went from %d to %d bytes, want at least 60 MiB released", before, after)
			}
		}
		end()
		<-ended
	})
}

// TestAllocBallast checks that a small process can allocate 12 MiB without triggering a collection.
func TestAllocBallast(t *testing.T) {
	AllocBallast()
	defer func() { ballast = nil }()
	runtime.GC()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range 12 << 10 {
		sink = make([]byte, 1<<10)
	}
	runtime.ReadMemStats(&after)
	if n := after.NumGC - before.NumGC; n > 0 {
		t.Errorf("the collector ran %d times, want 0", n)
	}
}

// makeGarbage allocates 64 MiB of garbage and returns the resulting heap size.
func makeGarbage() uint64 {
	for range 64 {
		b := make([]byte, 1<<20)
		for i := 0; i < len(b); i += 4096 {
			b[i] = 1
		}
		sink = b
	}
	sink = nil
	held, _ := read()
	return held
}

var sink []byte // forces heap allocation

func TestLimitLeavesRoomForLiveData(t *testing.T) {
	limit := func() int64 { return debug.SetMemoryLimit(-1) }
	if os.Getenv("HEAP_TEST_CHILD") == "" { // the limit cannot be undone
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "HEAP_TEST_CHILD=1", "GOMEMLIMIT=1GiB")
		if out, err := child.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	SetLimit(32 << 20)
	if limit() != 1<<30 {
		t.Fatalf("GOMEMLIMIT was replaced by %d", limit())
	}
	t.Setenv("GOMEMLIMIT", "")
	SetLimit(32 << 20)
	collectUntil := func(what string, holds func() bool) {
		testenv.Until(t, "the limit is as wanted: "+what, func() bool {
			runtime.GC()
			return holds()
		})
	}
	large := make([]byte, 100<<20)
	collectUntil("room above the live data", func() bool { return limit() >= 125<<20 })
	runtime.KeepAlive(large)
	collectUntil("the original limit", func() bool { return limit() == 32<<20+minGrowth })
}
