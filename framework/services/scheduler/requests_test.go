package scheduler_test

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// fakeServer chooses each response based on the request path.
type fakeServer struct {
	fakeMailer
	mu   sync.Mutex
	keys map[string][]string // the Idempotency-Key of each attempt, by path

	meeting sync.WaitGroup
}

func (*fakeMailer) Do(context.Context, *outgoing.Request) outgoing.Response {
	return outgoing.Response{Error: "unexpected request in an email test"}
}

func (p *fakeServer) Do(ctx context.Context, r *outgoing.Request) outgoing.Response {
	path := strings.TrimPrefix(r.URL.String(), "https://a.example/")
	switch path {
	case "slow":
		<-ctx.Done()
	case "meet": // responds once ten requests have arrived
		p.meeting.Done()
		p.meeting.Wait()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range r.Header {
		p.keys[path] = append(p.keys[path], f.Name+"="+f.Value.String())
	}
	response := outgoing.Response{URL: r.URL.String(), Status: 200, Body: outgoing.Plain("\xff")}
	switch {
	case path == "gone":
		response.Status = 404
	case path == "large":
		response.Body = outgoing.Plain(strings.Repeat("a", 1<<20))
	case path == "latin1":
		response.Header = map[string]string{"Name": "M\xfcller"}
	case path == "dead":
		return outgoing.Response{URL: r.URL.String(), Error: "connection refused"}
	case len(p.keys[path]) == 1:
		response.Status = 503
	}
	return response
}

const client = `
function POST()
  for _, path in ipairs{ "later", "gone", "dead", "large" } do
    http.send{ url = "https://a.example/" .. path, done = "got", name = path, retries = 1 }
  end
  http.send{ url = "https://a.example/quiet", name = "quiet", retries = 0 }
end
function got(response, call)
  if response.status == 200 and call.job.attempt == 1 then error("broken") end -- the function is retried, but the request is not
  state.set("got " .. call.job.name, (response.error or response.status) .. " " .. (response.body == "\255" and "byte" or "none"))
end
function GET() return state.all() end`

// TestRequests checks that a request is retried with the same idempotency key, and that the callback receives the last
// response.
func TestRequests(t *testing.T) { testenv.Bubble(t, testRequests) }

func testRequests(t *testing.T) {
	p := &fakeServer{keys: map[string][]string{}}
	a := newFixture(t, client, p)
	a.call("POST")
	const want = `{"got dead":"connection refused none","got gone":"404 byte","got large":"200 none","got later":"200 byte"}`
	last := ""
	defer func() { t.Log(last) }()
	testenv.Until(t, "all responses have arrived", func() bool { last = a.call("GET"); return last == want })
	for path, n := range map[string]int{"later": 2, "gone": 1, "dead": 2, "large": 1, "quiet": 1} {
		p.mu.Lock()
		keys := p.keys[path]
		p.mu.Unlock()
		if len(keys) != n || keys[0] != keys[n-1] || !strings.HasPrefix(keys[0], "Idempotency-Key=") || len(keys[0]) < 30 {
			t.Errorf("%s was sent with %q, want %d attempts with the same key", path, keys, n)
		}
	}
	for _, want := range []string{
		"request failed permanently: quiet: the server responded with status 503",
		"request failed; will retry: dead: connection refused",
	} {
		if got := a.logged(t); !got[want] {
			t.Errorf("the log has %v; want %s", got, want)
		}
	}
}

// TestResponseIsTheSameInEveryAttempt checks that the first attempt also gets the stored response, whose headers are valid UTF-8.
func TestResponseIsTheSameInEveryAttempt(t *testing.T) {
	t.Parallel()
	a := newFixture(t, `
		function POST() http.send{ url = "https://a.example/latin1", done = "got" } end
		function got(response) state.set("valid", response.headers.Name == "M\239\191\189ller") end
		function GET() return tostring(state.get("valid")) end`, &fakeServer{keys: map[string][]string{}})
	a.call("POST")
	testenv.Until(t, "the function has run", func() bool { return a.call("GET") != "nil" })
	if a.call("GET") != "true" {
		t.Error("the header's invalid byte was not replaced")
	}
}

// TestSlowServer checks that hundreds of requests to a slow server do not delay the object's other jobs.
func TestSlowServer(t *testing.T) {
	t.Parallel()
	a := newFixture(t, `
		function POST()
			for _ = 1, 200 do http.send{ url = "https://a.example/slow" } end
			schedule.after(0, "work")
		end
		function work() state.set("worked", true) end
		function GET() return tostring(state.get("worked")) end`, &fakeServer{keys: map[string][]string{}})
	a.call("POST")
	testenv.Until(t, "the other job runs", func() bool { return a.call("GET") == "true" })
}

// TestJobsWaitConcurrently checks that an object's jobs wait for other servers concurrently, so that an uptime monitor can
// check all its sites within a minute.
func TestJobsWaitConcurrently(t *testing.T) {
	p := &fakeServer{keys: map[string][]string{}}
	p.meeting.Add(10)
	a := newFixture(t, `
		function POST() for n = 1, 10 do schedule.after(0, "probe", { n = n }) end end
		function probe(request) if http.fetch{ url = "https://a.example/meet" } then state.set("got " .. request.n, true) end end
		function GET() return #state.keys() end`, p)
	a.call("POST")
	testenv.Until(t, "all ten jobs have finished", func() bool { return a.call("GET") == "10" })
}

// TestFailingSends checks that short requests and emails are counted separately.
func TestFailingSends(t *testing.T) {
	t.Parallel()
	a := newFixture(t, `function got() end
function POST()
  for _ = 1, 3 do
    http.send{ url = "https://a.example/gone", done = "got" }
    mail.send{ to = "nobody@example.com", text = "Hello!" }
  end
end`, &fakeServer{fakeMailer: fakeMailer{sent: map[string][]string{}}, keys: map[string][]string{}})
	a.call("POST")
	admin := &scheduler.Admin{Scheduler: a.scheduler, InService: func(id.Object) error { return nil }}
	testenv.Until(t, "both kinds are reported", func() bool { return len(admin.FailingSends()) == 2 })
	for _, f := range admin.FailingSends() {
		if f.Failed != 3 || !f.Mail && (f.Host != "a.example" || f.Status != 404) {
			t.Errorf("got %+v, want 3 failures at a.example with status 404, or 3 emails", f)
		}
	}
}
