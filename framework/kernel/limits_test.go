package kernel_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestChains(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "c", counter)
	deep := make([]id.Object, 16)
	for i := range deep {
		deep[i] = id.Object(fmt.Sprintf("o%d", i))
	}
	for name, c := range map[string]struct {
		chain []id.Object
		code  string
	}{
		"cycle":    {[]id.Object{"a", "c", "b"}, "call_cycle"},
		"too deep": {deep, "call_depth"},
		"allowed":  {deep[:15], ""},
	} {
		_, err := s.Invoke(t.Context(), model.Call{Object: "c", Method: "PUT", Chain: c.chain})
		if c.code == "" {
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
			continue
		}
		if e := errs.From(err); e == nil || e.Kind != errs.Loop || e.Code != c.code {
			t.Errorf("%s: %v, want %s", name, err, c.code)
		}
	}
}

func TestFullMailboxIsBusy(t *testing.T) {
	g := newGate()
	limits := kernel.DefaultLimits()
	limits.Waiting = 3
	s := newStation(t, limits, func(m *storagetest.Memory) { m.OnCommit = g.hook })
	s.put(t, "c", counter)
	var calls []<-chan outcome
	for range 3 { // each call leaves an unacknowledged commit
		calls = append(calls, s.start("c", "GET"))
		testenv.Until(t, "the call has run", func() bool { return s.Inflight("c") == len(calls) })
	}
	_, err := s.call("c", "GET")
	wantKind(t, err, errs.Busy)
	if errs.From(err).RetryAfter <= 0 {
		t.Error("the error for a full mailbox has no RetryAfter")
	}
	g.verdict <- nil
	g.verdict <- nil
	for _, c := range calls {
		if o := await(t, c); o.err != nil {
			t.Error(o.err)
		}
	}
	g.verdict <- nil
	if got := s.mustCount(t, "c", "GET"); got != 4 {
		t.Errorf("the count is %d, want 4", got)
	}
}

// TestQueuedCallTimesOut checks that a call that times out in the queue never runs.
func TestQueuedCallTimesOut(t *testing.T) {
	g := newGate()
	limits := kernel.DefaultLimits()
	limits.Time, limits.MaxTime = time.Hour, time.Hour
	s := newStation(t, limits, func(m *storagetest.Memory) { m.OnCommit = g.hook })
	held := s.hold(t, g, "c")
	// The gate is still closed.
	_, err := s.Invoke(t.Context(), model.Call{Object: "c", Method: "PUT", Deadline: time.Now().Add(20 * time.Millisecond)})
	wantKind(t, err, errs.Busy)
	close(g.verdict)
	if o := await(t, held); o.err != nil {
		t.Error(o.err)
	}
	if got := s.mustCount(t, "c", "DELETE"); got != 0 {
		t.Error("a call that had timed out in the queue ran")
	}
}

// TestTimedOutCallWaitsForItsLog checks that a timed-out call returns an error only once the call's log entries are
// durable, even though the deadline has passed.
func TestTimedOutCallWaitsForItsLog(t *testing.T) {
	g := newGate()
	limits := kernel.DefaultLimits()
	limits.Time = time.Second // long enough for the call to start on a busy machine
	s := newStation(t, limits, func(m *storagetest.Memory) { m.OnCommit = g.hook })
	s.put(t, "c", counter)
	spin := s.start("c", "POST", model.Field{Name: "how", Value: "spin"})
	await(t, g.entered) // the call's log entries are committed after the deadline
	select {
	case o := <-spin:
		t.Fatalf("got %v before the log was durable", o.err)
	case <-time.After(20 * time.Millisecond):
	}
	g.verdict <- nil
	wantTimeout(t, await(t, spin).err)
}

// TestPendingBytesAreBounded checks that the size of unacknowledged commits is limited across all objects.
func TestPendingBytesAreBounded(t *testing.T) {
	g := newGate()
	limits := kernel.DefaultLimits()
	limits.Pending = 1
	s := newStation(t, limits, func(m *storagetest.Memory) { m.OnCommit = g.hook })
	s.put(t, "a", counter)
	s.put(t, "b", counter)
	for n := 1; n <= 2; n++ {
		first := s.start("a", "GET")
		await(t, g.entered)
		_, err := s.call("b", "GET")
		if e := errs.From(err); e == nil || e.Code != "storage_behind" {
			t.Fatalf("round %d: got %v, want storage_behind", n, err)
		}
		g.verdict <- nil
		if o := await(t, first); o.err != nil || count(t, o.result) != n {
			t.Fatalf("round %d: the first call returned %s, %v", n, o.result.Body, o.err)
		}
	}
	g.verdict <- nil
	if got := s.mustCount(t, "b", "GET"); got != 1 {
		t.Errorf("count after rejected commits = %d, want 1", got)
	}
}

func TestStagedAndStateLimits(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.Staged, limits.State = 1200, 1500
	s := newStation(t, limits, nil)
	s.put(t, "c", `
function GET(r) state.set(r.key, string.rep("x", tonumber(r.n))) return { count = #state.keys() } end
function POST(r) for i = 1, 10 do state.set("same", string.rep("x", 400)) state.delete("same") end end
function PUT(r) state.set("same", "x") state.set("same", string.rep("x", 1000)) end`)
	set := func(key, n string) error {
		_, err := s.call("c", "GET", model.Field{Name: "key", Value: key}, model.Field{Name: "n", Value: n})
		return err
	}
	code := func(err error) string {
		if err == nil {
			return ""
		}
		return errs.From(err).CodeOf()
	}
	if err := set("a", "900"); err != nil {
		t.Fatalf("just below the limit: %v", err)
	}
	if got := code(set("b", "950")); got != "staged_limit" {
		t.Errorf("got %q, want staged_limit", got)
	}
	if _, err := s.call("c", "POST"); err != nil {
		t.Errorf("repeated writes to one key were counted more than once: %v", err)
	}
	if _, err := s.call("c", "PUT"); code(err) != "staged_limit" {
		t.Errorf("growing a key: got %v, want staged_limit", err)
	}
	if got := code(set("b", "500")); got != "state_limit" {
		t.Errorf("got %q, want state_limit", got)
	}
	if err := set("b", "400"); err != nil {
		t.Errorf("below the state limit, after undone calls: %v", err)
	}
}

// TestSpinningScriptsLeaveRoom checks that a short call runs even if more scripts are spinning than there are slots. On
// a busy machine the scripts may time out before all of them have run, so the test retries with a longer time limit.
func TestSpinningScriptsLeaveRoom(t *testing.T) {
	for spin := 300 * time.Millisecond; ; spin *= 2 {
		late := spinners(t, spin)
		if late == "" {
			return
		}
		if spin > time.Minute {
			t.Fatal(late)
		}
	}
}

// spinners runs scripts that spin for the given duration, and makes one short call. It returns a failure message if any
// spinning script ended before the short call returned.
func spinners(t *testing.T, spin time.Duration) (late string) {
	limits := kernel.DefaultLimits()
	limits.VMs, limits.Time = 2, time.Minute
	s := newStation(t, limits, nil)
	s.put(t, "short", counter)
	const spinners = 6
	var spinning []<-chan outcome
	var ended atomic.Int64
	for i := range spinners {
		name := id.Object(fmt.Sprintf("spin%d", i))
		s.put(t, name, counter)
		c := make(chan outcome, 1)
		go func() {
			r, err := s.Invoke(context.Background(), model.Call{
				Object: name, Method: "POST", Query: []model.Field{{Name: "how", Value: "spin"}}, Deadline: time.Now().Add(spin),
			})
			ended.Add(1)
			c <- outcome{r, err}
		}()
		spinning = append(spinning, c)
	}
	testenv.Until(t, "all scripts have started, or one has ended", func() bool {
		for i := range spinners {
			if !s.Busy(id.Object(fmt.Sprintf("spin%d", i))) {
				return ended.Load() > 0
			}
		}
		return true
	})
	if got := s.mustCount(t, "short", "GET"); got != 1 {
		t.Errorf("count = %d, want 1", got)
	}
	if n := ended.Load(); n > 0 {
		late = fmt.Sprintf("%d spinning calls ended after %v, before the short call returned", n, spin)
	}
	for _, c := range spinning {
		wantTimeout(t, await(t, c).err)
	}
	return late
}

// TestOnSlowScript checks that OnSlowScript is called for long-running scripts only.
func TestOnSlowScript(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	var notified atomic.Int64
	s.OnSlowScript = func() { notified.Add(1) }
	s.put(t, "c", counter)
	s.mustCount(t, "c", "GET")
	if notified.Load() > 0 {
		t.Error("OnSlowScript was called for a short call")
	}
	testenv.Until(t, "OnSlowScript is called", func() bool {
		_, err := s.Invoke(t.Context(), model.Call{
			Object: "c", Method: "POST", Query: []model.Field{{Name: "how", Value: "spin"}},
			Deadline: time.Now().Add(100 * time.Millisecond),
		})
		wantTimeout(t, err)
		return notified.Load() > 0
	})
}

// TestFewLargeCallsWaitAtOnce checks that only a few calls with large VMs wait for hashes at once, so that the station does
// not run out of memory.
func TestFewLargeCallsWaitAtOnce(t *testing.T) {
	limits := generousLimits()
	limits.VMs = 1
	s := newStation(t, limits, nil)
	p := s.pause(t, "c", `
function POST()
  local form = string.rep("x", 2000000)
  crypto.verify_password("p", "$argon2id$v=19$m=8,t=1,p=1$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAA")
  return #form
end`)
	var all []<-chan outcome
	for range 2 { // the second call stays in the mailbox
		all = append(all, s.start("c", "POST"))
		await(t, p.began)
	}
	all = append(all, s.start("c", "POST"))
	testenv.Until(t, "the third call has arrived", func() bool { return s.Queued("c") == 1 || len(p.began) == 1 })
	if len(p.began) == 1 {
		t.Error("three large calls wait at once")
	}
	close(p.end)
	for _, c := range all {
		if o := await(t, c); o.err != nil {
			t.Error(o.err)
		}
	}
}
