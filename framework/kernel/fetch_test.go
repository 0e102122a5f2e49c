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
)

// partner answers requests when the test lets it.
type partner struct {
	asked  chan string
	answer chan string
}

func (p *partner) Do(ctx context.Context, r *outgoing.Request) outgoing.Response {
	p.asked <- r.Body.String()
	select {
	case body := <-p.answer:
		return outgoing.Response{Status: 200, Body: outgoing.Plain(body)}
	case <-ctx.Done():
		return outgoing.Response{Error: "too late"}
	}
}

func newPartner() *partner { return &partner{make(chan string, 100), make(chan string, 100)} }

const fetching = `
function GET() return { count = state.get("count") or 0 } end
function PUT() state.incr("count") end
function POST(request)
  local count = state.get("count") or 0
  if request.how == "call" then objects.call("other", "PUT") end
  local answer = http.fetch{ url = "https://a.example", body = "x", idempotent = true }
  if request.how ~= "read" then state.set("count", count + tonumber(answer.body)) end
  return { count = count }
end`

// While a call waits for the response to an idempotent request, other calls read and change the object. The call is then
// rerun, and gets the first response.
func TestIdempotentFetchBlocksNoWriter(t *testing.T) {
	p := newPartner()
	s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: generousLimits(), Outgoing: p})
	s.put(t, "c", fetching)
	slow := s.start("c", "POST")
	_ = await(t, p.asked)
	s.must(t, "c", "PUT")
	if n := s.mustCount(t, "c", "GET"); n != 1 {
		t.Errorf("while it waits: %d", n)
	}
	p.answer <- "10"
	if o := await(t, slow); o.err != nil {
		t.Fatal(o.err)
	}
	if n := s.mustCount(t, "c", "GET"); n != 11 || len(p.asked) != 0 {
		t.Errorf("afterwards: %d, and %d more requests", n, len(p.asked))
	}
}

// TestManyFetch: more calls wait for answers than scripts may run at the same time.
func TestManyFetch(t *testing.T) {
	p, limits := newPartner(), generousLimits()
	limits.VMs = 2
	s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: limits, Outgoing: p})
	s.put(t, "c", fetching)
	var all []<-chan outcome
	for range 20 {
		all = append(all, s.start("c", "POST", how("read")))
	}
	for range all {
		_ = await(t, p.asked)
	}
	s.must(t, "c", "PUT")
	for _, one := range all {
		p.answer <- "1"
		defer func() {
			if o := await(t, one); o.err != nil {
				t.Error(o.err)
			}
		}()
	}
}

// TestFetchOfOthers: however many calls of an object wait for a slow partner, they leave room for the requests of others.
func TestFetchOfOthers(t *testing.T) {
	p := newPartner()
	s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: generousLimits(), Outgoing: p})
	s.put(t, "c", fetching)
	s.put(t, "other", strings.Replace(fetching, `"x"`, `"y"`, 1))
	const most = 64
	for range most + 10 {
		one := s.start("c", "POST", how("read"))
		defer func() {
			if o := await(t, one); o.err != nil {
				t.Error(o.err)
			}
		}()
	}
	for range most {
		_ = await(t, p.asked)
	}
	until(t, "all others wait, too", func() bool { st, err := s.Status("c"); return err == nil && st.Queued == 0 })
	last := s.start("other", "POST", how("read"))
	if who := await(t, p.asked); who != "y" {
		t.Errorf("an object has sent more than %d requests at once", most)
	}
	for range most + 11 {
		p.answer <- "1"
	}
	if o := await(t, last); o.err != nil {
		t.Error(o.err)
	}
}

// A call that has changed another object cannot be rerun, so it holds the write lock during any request.
func TestFetchAfterACall(t *testing.T) {
	p := newPartner()
	s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: generousLimits(), Outgoing: p})
	s.put(t, "c", fetching)
	s.put(t, "other", fetching)
	slow := s.start("c", "POST", how("call"))
	_ = await(t, p.asked)
	if n := s.mustCount(t, "c", "GET"); n != 0 {
		t.Errorf("a read during the request got %d, want 0", n)
	}
	next := s.start("c", "PUT")
	until(t, "the next call waits", func() bool { st, err := s.Status("c"); return err == nil && st.Queued == 1 })
	p.answer <- "10"
	if a, b := await(t, slow), await(t, next); a.err != nil || b.err != nil {
		t.Fatal(a.err, b.err)
	}
	if c, other := s.mustCount(t, "c", "GET"), s.mustCount(t, "other", "GET"); c != 11 || other != 1 {
		t.Errorf("%d, and the other object %d", c, other)
	}
}

// TestFetchTellsWhatIsStored: a request may tell of what the object has changed, so it leaves after that is stored.
func TestFetchTellsWhatIsStored(t *testing.T) {
	p, g := newPartner(), newGate()
	m := storagetest.NewMemory()
	m.OnCommit = g.hook
	s := newStationWith(t, m, kernel.Options{Station: "s1", Limits: generousLimits(), Outgoing: p})
	s.put(t, "c", fetching)
	put := s.start("c", "PUT")
	_ = await(t, g.entered)
	until(t, "the call has left the mailbox", func() bool { return !s.Busy("c") })
	slow := s.start("c", "POST", how("read"))
	until(t, "it waits aside", func() bool { st, err := s.Status("c"); return err == nil && st.Running })
	select {
	case <-p.asked:
		t.Error("a request left before the change that it may tell of was stored")
	case <-time.After(20 * time.Millisecond):
	}
	g.verdict <- nil
	_ = await(t, p.asked)
	p.answer <- "1"
	if a, b := await(t, put), await(t, slow); a.err != nil || b.err != nil {
		t.Error(a.err, b.err)
	}
}

// TestFetchTakesNoTime: a call may wait for longer than it may run, and still change its object.
func TestFetchTakesNoTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPartner()
		s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: kernel.DefaultLimits(), Outgoing: p})
		s.put(t, "c", fetching)
		slow := s.start("c", "POST")
		<-p.asked
		time.Sleep(9 * time.Second)
		s.must(t, "c", "PUT")
		p.answer <- "10"
		if o := <-slow; o.err != nil {
			t.Error(o.err)
		}
		if n := s.mustCount(t, "c", "GET"); n != 11 {
			t.Errorf("got %d", n)
		}
	})
}
