package kernel_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
)

// TestLargeResponsesApplyBackpressure checks that scripts produce large responses no faster than the responses are sent, and
// that small responses are not delayed. A call that reaches its deadline while waiting still returns its response.
func TestLargeResponsesApplyBackpressure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limits := kernel.DefaultLimits()
		limits.Responses, limits.VMs = 300_000, 2
		s := newStation(t, limits, nil)
		s.put(t, "large", `function GET() return string.rep("x", 100000) end`)
		s.put(t, "small", counter)
		finished := make(chan context.CancelFunc, 20)
		call := func() {
			ctx, sent := context.WithCancel(context.Background())
			r, err := s.Invoke(ctx, model.Call{Object: "large", Method: "GET", RequestID: "r1"})
			if err != nil || len(r.Body) != 100_000 {
				t.Errorf("%d bytes, %v", len(r.Body), err)
			}
			finished <- sent
		}
		const calls = 10
		for range calls {
			go call()
		}
		for left := calls; left > 0; left-- {
			synctest.Wait()
			if n := len(finished); n != min(left, 3) {
				t.Fatalf("%d of %d responses are pending, but the limit is 3", n, left)
			}
			if got, want := s.mustCount(t, "small", "GET"), calls-left+1; got != want {
				t.Fatalf("count = %d, want %d", got, want)
			}
			(<-finished)()
		}

		for range 4 {
			go call()
		}
		synctest.Wait()
		before := len(finished)
		time.Sleep(limits.Time + time.Second)
		if n := len(finished); before != 3 || n != 4 {
			t.Errorf("got %d responses before the deadline and %d after it, want 3 and 4", before, n)
		}
		for range 4 {
			(<-finished)()
		}
	})
}
