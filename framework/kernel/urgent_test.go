package kernel_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/transport"
)

// urgentScript has a request for each way in which a call becomes urgent. A retry of "retried" sends another request.
const urgentScript = `
local ballast
local function fetch(body) http.fetch{ url = "https://a.example", body = body, idempotent = true } end
function PUT() state.incr("count") end
function POST(request)
  if request.how == "locked" then return http.fetch{ url = "https://a.example", body = "locked" }.status end
  if request.how == "nested" then return objects.call("inner", "POST", { how = "inner" }) end
  if request.how == "caller" then objects.call("inner", "PUT") end
  if request.how == "large" then ballast = ("x"):rep(2e6) end
  fetch(request.how .. state.get("count", ""))
  if request.how == "retried" then state.incr("count") end
end`

// urgencyServer reports each request, and then waits for a response.
type urgencyServer struct {
	requests chan outgoing.Request
	respond  chan struct{}
}

func (p urgencyServer) Do(_ context.Context, r *outgoing.Request) outgoing.Response {
	p.requests <- *r
	<-p.respond
	return outgoing.Response{Status: 200}
}

// TestUrgentCalls checks which calls are urgent, and that an extension learns this and the visitor's address.
func TestUrgentCalls(t *testing.T) {
	for how, want := range map[string]bool{"plain": false, "locked": true, "retried": true, "nested": true, "caller": true, "large": true} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := urgencyServer{make(chan outgoing.Request, 1), make(chan struct{})}
				s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: kernel.DefaultLimits(), Outgoing: p})
				s.put(t, "outer", urgentScript)
				s.put(t, "inner", urgentScript)
				ended := s.visit(visitors['f'], "outer", "POST", how)
				r := await(t, p.requests)
				if how == "retried" {
					s.visit(visitors['a'], "outer", "PUT", "")
					p.respond <- struct{}{}
					r = await(t, p.requests)
				}
				close(p.respond)
				if r.Urgent != want || r.Visitor != transport.ClientKey(visitors['f']) {
					t.Errorf("the request is from %v, and Urgent is %v", r.Visitor, r.Urgent)
				}
				if err := <-ended; err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// TestUrgentCallsInMailbox checks that urgent calls pass their own address's calls that have already started.
func TestUrgentCallsInMailbox(t *testing.T) {
	const script = `
local function record(request) log.info(request.how) end
function GET(request) http.fetch{ url = "https://a.example" } record(request) end
function PATCH(request) http.fetch{ url = "https://a.example", body = "x" } record(request) end
function POST(request) record(request) end
function PUT(request) objects.call("book", request.how, { how = "urgent" }) end`
	for name, c := range map[string]struct {
		object       id.Object
		method, how  string
		startsQueued bool
		want         string
	}{
		"a lock holder resumes": {"book", "PATCH", "urgent", false, "urgent f f f"},
		"a nested call resumes": {"front", "PUT", "GET", false, "urgent f f f"},
		"a nested call starts":  {"front", "PUT", "POST", true, "f urgent f f"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newFakeServer()
				s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: kernel.DefaultLimits(), Outgoing: p})
				s.put(t, "book", script)
				s.put(t, "front", script)
				for range 3 {
					s.visit(visitors['f'], "book", "GET", "f")
				}
				if !c.startsQueued {
					s.visit(visitors['f'], c.object, c.method, c.how)
				}
				release := s.holdMailbox(t, "book")
				for range len(p.requests) { // in the order of the requests
					p.responses <- ""
					synctest.Wait()
				}
				if c.startsQueued {
					s.visit(visitors['f'], c.object, c.method, c.how)
				}
				release()
				synctest.Wait()
				var order []string
				for _, entry := range s.logs(t, "book") {
					order = append(order, entry.Message)
				}
				if got := strings.Join(order, " "); got != c.want {
					t.Errorf("the calls ended in the order %q, want %q", got, c.want)
				}
			})
		})
	}
}

// TestUrgentFetches checks that a lock holder needs neither its address's room among the waiting calls nor its address's share of
// requests, and that an address with many lock holders leaves room for other addresses.
func TestUrgentFetches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &stalledServer{resume: make(chan struct{})}
		s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: kernel.DefaultLimits(), Outgoing: p})
		defer synctest.Wait()
		defer close(p.resume)
		want := func(after, counts string) {
			t.Helper()
			if got := fmt.Sprintf("%d sent, %d large", p.requests.Load(), p.large.Load()); got != counts {
				t.Errorf("after %s, got %s, want %s", after, got, counts)
			}
		}
		s.put(t, "book", guestBook)
		for range kernel.MaxWaiting {
			s.visit(visitors['f'], "book", "DELETE", "f")
		}
		want("the flood", "32 sent, 8 large")
		s.visit(visitors['f'], "book", "PATCH", "holder")
		want("the lock holder", "33 sent, 9 large")
		for i := range 32 {
			object := id.Object(fmt.Sprint("book", i))
			s.put(t, object, guestBook)
			s.visit(visitors['f'], object, "PATCH", "holder")
		}
		want("many lock holders", "65 sent, 16 large")
		s.put(t, "quiet", guestBook)
		s.visit(visitors['a'], "quiet", "DELETE", "a")
		want("another address", "66 sent, 17 large")
	})
}

// TestLoadShares checks that an address with many cold objects delays neither others nor its own nested calls.
func TestLoadShares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStation(t, kernel.DefaultLimits(), nil)
		s.put(t, "front", guestBook)
		s.put(t, "book", guestBook)
		s.visit(visitors['o'], "front", "GET", "")
		s.disk.loads.Store(0)
		s.disk.slow.Store(int64(time.Second))
		want := func(after string, loads int64) {
			t.Helper()
			if got := s.disk.loads.Load(); got != loads {
				t.Errorf("after %s, %d objects are loading, want %d", after, got, loads)
			}
		}
		for i := range model.MaxLoads {
			object := id.Object(fmt.Sprint("cold", i))
			s.put(t, object, guestBook)
			s.visit(visitors['f'], object, "GET", "")
		}
		want("the flood", 4)
		s.visit(visitors['f'], "front", "PUT", "nested")
		want("a nested call", 5)
		s.put(t, "quiet", guestBook)
		s.visit(visitors['a'], "quiet", "GET", "")
		want("another address", 6)
		time.Sleep(model.MaxLoadWait) // lets the loads end
	})
}
