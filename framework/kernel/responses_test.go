package kernel_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
)

// TestLargeAnswersWait: scripts make no more large answers than leave, and small ones do
// not wait for these. A call whose time ends meanwhile has its answer all the same.
func TestLargeAnswersWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limits := kernel.DefaultLimits()
		limits.Responses, limits.VMs = 300_000, 2
		s := newStation(t, limits, nil)
		s.put(t, "large", `function GET() return string.rep("x", 100000) end`)
		s.put(t, "small", counter)
		answered := make(chan context.CancelFunc, 20)
		call := func() {
			ctx, sent := context.WithCancel(context.Background())
			r, err := s.Invoke(ctx, model.Call{Object: "large", Method: "GET", RequestID: "r1"})
			if err != nil || len(r.Body) != 100_000 {
				t.Errorf("%d bytes, %v", len(r.Body), err)
			}
			answered <- sent
		}
		const calls = 10
		for range calls {
			go call()
		}
		for left := calls; left > 0; left-- {
			synctest.Wait()
			if n := len(answered); n != min(left, 3) {
				t.Fatalf("%d answers of %d wait to leave, where there is room for 3", n, left)
			}
			if got, want := s.mustCount(t, "small", "GET"), calls-left+1; got != want {
				t.Fatalf("the small call counts %d, want %d", got, want)
			}
			(<-answered)()
		}

		for range 4 {
			go call()
		}
		synctest.Wait()
		before := len(answered)
		time.Sleep(limits.Time + time.Second)
		if n := len(answered); before != 3 || n != 4 {
			t.Errorf("%d answers, and %d once the time of the last call is over", before, n)
		}
		for range 4 {
			(<-answered)()
		}
	})
}
