package kernel_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// fakeServer responds to outgoing requests when the test supplies a response.
type fakeServer struct {
	requests  chan string
	responses chan string
}

func (p *fakeServer) Do(ctx context.Context, r *outgoing.Request) outgoing.Response {
	p.requests <- r.Body.String()
	select {
	case body := <-p.responses:
		return outgoing.Response{Status: 200, Body: outgoing.Plain(body)}
	case <-ctx.Done():
		return outgoing.Response{Error: "too late"}
	}
}

func newFakeServer() *fakeServer { return &fakeServer{make(chan string, 100), make(chan string, 100)} }

const fetching = `
function GET() return { count = state.get("count") or 0 } end
function PUT() state.incr("count") end
function POST(request)
  local count = state.get("count") or 0
  if request.how == "call" then objects.call("other", "PUT") end
  local response = http.fetch{ url = "https://a.example", body = "x", idempotent = true }
  if request.how ~= "read" then state.set("count", count + tonumber(response.body)) end
  return { count = count }
end`

// TestIdempotentFetchBlocksNoWriter checks that other calls can read and change the object while a call waits for an
// idempotent request. The call is then rerun, and reuses the first response.
func TestIdempotentFetchBlocksNoWriter(t *testing.T) {
	p := newFakeServer()
	s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: generousLimits(), Outgoing: p})
	s.put(t, "c", fetching)
	slow := s.start("c", "POST")
	_ = await(t, p.requests)
	s.must(t, "c", "PUT")
	if n := s.mustCount(t, "c", "GET"); n != 1 {
		t.Errorf("count during the request = %d, want 1", n)
	}
	p.responses <- "10"
	if o := await(t, slow); o.err != nil {
		t.Fatal(o.err)
	}
	if n := s.mustCount(t, "c", "GET"); n != 11 || len(p.requests) != 0 {
		t.Errorf("count = %d with %d extra requests, want 11 and 0", n, len(p.requests))
	}
}

// TestFetchHoldsNoSlot checks that the number of calls waiting for responses can exceed the number of slots.
func TestFetchHoldsNoSlot(t *testing.T) {
	p, limits := newFakeServer(), generousLimits()
	limits.VMs = 2
	s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: limits, Outgoing: p})
	s.put(t, "c", fetching)
	var all []<-chan outcome
	for range 20 {
		all = append(all, s.start("c", "POST", how("read")))
	}
	for range all {
		_ = await(t, p.requests)
	}
	s.must(t, "c", "PUT")
	for _, one := range all {
		p.responses <- "1"
		defer func() {
			if o := await(t, one); o.err != nil {
				t.Error(o.err)
			}
		}()
	}
}

// TestFetchLimitPerObject checks that an object waiting for a slow server does not block other objects' requests.
func TestFetchLimitPerObject(t *testing.T) {
	p := newFakeServer()
	s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: generousLimits(), Outgoing: p})
	s.put(t, "c", fetching)
	s.put(t, "other", strings.Replace(fetching, `"x"`, `"y"`, 1))
	const limit = 64
	for range limit + 10 {
		one := s.start("c", "POST", how("read"))
		defer func() {
			if o := await(t, one); o.err != nil {
				t.Error(o.err)
			}
		}()
	}
	for range limit {
		_ = await(t, p.requests)
	}
	testenv.Until(t, "the remaining calls have started", func() bool { st, err := s.Status("c"); return err == nil && st.Queued == 0 })
	last := s.start("other", "POST", how("read"))
	if who := await(t, p.requests); who != "y" {
		t.Errorf("an object has sent more than %d requests at once", limit)
	}
	for range limit + 11 {
		p.responses <- "1"
	}
	if o := await(t, last); o.err != nil {
		t.Error(o.err)
	}
}

// TestFetchAfterNestedChange checks that once a call has changed another object, the call holds the write lock during
// every outgoing request, because the call can no longer be rerun.
func TestFetchAfterNestedChange(t *testing.T) {
	p := newFakeServer()
	s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: generousLimits(), Outgoing: p})
	s.put(t, "c", fetching)
	s.put(t, "other", fetching)
	slow := s.start("c", "POST", how("call"))
	_ = await(t, p.requests)
	if n := s.mustCount(t, "c", "GET"); n != 0 {
		t.Errorf("a read during the request got %d, want 0", n)
	}
	next := s.start("c", "PUT")
	testenv.Until(t, "the next call waits", func() bool { st, err := s.Status("c"); return err == nil && st.Queued == 1 })
	p.responses <- "10"
	if a, b := await(t, slow), await(t, next); a.err != nil || b.err != nil {
		t.Fatal(a.err, b.err)
	}
	if c, other := s.mustCount(t, "c", "GET"), s.mustCount(t, "other", "GET"); c != 11 || other != 1 {
		t.Errorf("counts = %d and %d, want 11 and 1", c, other)
	}
}

// TestFetchWaitsForCommits checks that a request is sent only after the object's earlier changes are durable, because
// the request may reveal those changes.
func TestFetchWaitsForCommits(t *testing.T) {
	p, g := newFakeServer(), newGate()
	m := storagetest.NewMemory()
	m.OnCommit = g.hook
	s := newStationWith(t, m, kernel.Options{Station: "s1", Limits: generousLimits(), Outgoing: p})
	s.put(t, "c", fetching)
	put := s.start("c", "PUT")
	_ = await(t, g.entered)
	testenv.Until(t, "the call has left the mailbox", func() bool { return !s.Busy("c") })
	slow := s.start("c", "POST", how("read"))
	testenv.Until(t, "the call is waiting", func() bool { st, err := s.Status("c"); return err == nil && st.Running })
	select {
	case <-p.requests:
		t.Error("a request was sent before the earlier change was stored")
	case <-time.After(20 * time.Millisecond):
	}
	g.verdict <- nil
	_ = await(t, p.requests)
	p.responses <- "1"
	if a, b := await(t, put), await(t, slow); a.err != nil || b.err != nil {
		t.Error(a.err, b.err)
	}
}

// TestFetchExtendsTimeLimit checks that a call can still commit after waiting longer than its time limit for a response.
func TestFetchExtendsTimeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFakeServer()
		s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: kernel.DefaultLimits(), Outgoing: p})
		s.put(t, "c", fetching)
		slow := s.start("c", "POST")
		<-p.requests
		time.Sleep(9 * time.Second)
		s.must(t, "c", "PUT")
		p.responses <- "10"
		if o := <-slow; o.err != nil {
			t.Error(o.err)
		}
		if n := s.mustCount(t, "c", "GET"); n != 11 {
			t.Errorf("count = %d, want 11", n)
		}
	})
}
