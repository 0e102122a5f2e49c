package scheduler_test

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/dbbasic/station/framework/outgoing"
)

// partner answers requests as their paths say.
type partner struct {
	post
	mu   sync.Mutex
	keys map[string][]string // the Idempotency-Key of each attempt, by path

	meeting sync.WaitGroup
}

func (*post) Do(context.Context, *outgoing.Request) outgoing.Response {
	return outgoing.Response{Error: "no test of mails sends requests"}
}

func (p *partner) Do(ctx context.Context, r *outgoing.Request) outgoing.Response {
	path := strings.TrimPrefix(r.URL.String(), "https://a.example/")
	switch path {
	case "slow":
		<-ctx.Done()
	case "meet": // answers once ten ask
		p.meeting.Done()
		p.meeting.Wait()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range r.Header {
		p.keys[path] = append(p.keys[path], f.Name+"="+f.Value.String())
	}
	answer := outgoing.Response{URL: r.URL.String(), Status: 200, Body: outgoing.Plain("\xff")}
	switch {
	case path == "gone":
		answer.Status = 404
	case path == "large":
		answer.Body = outgoing.Plain(strings.Repeat("a", 1<<20))
	case path == "dead":
		return outgoing.Response{URL: r.URL.String(), Error: "nobody listens"}
	case len(p.keys[path]) == 1:
		answer.Status = 503
	}
	return answer
}

const client = `
function POST()
  for _, path in ipairs{ "later", "gone", "dead", "large" } do
    http.send{ url = "https://a.example/" .. path, done = "got", name = path, retries = 1 }
  end
  http.send{ url = "https://a.example/quiet", name = "quiet", retries = 0 }
end
function got(answer, call)
  if answer.status == 200 and call.job.attempt == 1 then error("broken") end -- it runs again, and nothing is sent again
  state.set("got " .. call.job.name, (answer.error or answer.status) .. " " .. (answer.body == "\255" and "byte" or "none"))
end
function GET() return state.all() end`

// TestRequests: a request is repeated with the same key, and the function gets the last answer.
func TestRequests(t *testing.T) {
	p := &partner{keys: map[string][]string{}}
	a := act(t, client, p)
	a.call("POST")
	const want = `{"got dead":"nobody listens none","got gone":"404 byte","got large":"200 none","got later":"200 byte"}`
	last := ""
	defer func() { t.Log(last) }()
	until(t, "all answers are there", func() bool { last = a.call("GET"); return last == want })
	for path, n := range map[string]int{"later": 2, "gone": 1, "dead": 2, "large": 1, "quiet": 1} {
		p.mu.Lock()
		keys := p.keys[path]
		p.mu.Unlock()
		if len(keys) != n || keys[0] != keys[n-1] || !strings.HasPrefix(keys[0], "Idempotency-Key=") || len(keys[0]) < 30 {
			t.Errorf("%s was sent with %q, not %d times", path, keys, n)
		}
	}
	for _, want := range []string{"a request failed permanently: quiet: the answer has the status 503", "a request failed; the station tries again: dead: nobody listens"} {
		if got := a.logged(t); !got[want] {
			t.Errorf("the log has %v; want %s", got, want)
		}
	}
}

// TestSlowPartner: hundreds of requests that wait for a slow partner hold up none of the object's other jobs.
func TestSlowPartner(t *testing.T) {
	a := act(t, `
		function POST()
			for _ = 1, 200 do http.send{ url = "https://a.example/slow" } end
			schedule.after(0, "work")
		end
		function work() state.set("worked", true) end
		function GET() return tostring(state.get("worked")) end`, &partner{keys: map[string][]string{}})
	a.call("POST")
	until(t, "the other job runs", func() bool { return a.call("GET") == "true" })
}

// TestJobsWaitTogether: jobs of one object that wait for other servers do so at the same time, so that a monitor has asked all websites
// within its minute.
func TestJobsWaitTogether(t *testing.T) {
	p := &partner{keys: map[string][]string{}}
	p.meeting.Add(10)
	a := act(t, `
		function POST() for n = 1, 10 do schedule.after(0, "ask", { n = n }) end end
		function ask(request) if http.fetch{ url = "https://a.example/meet" } then state.set("got " .. request.n, true) end end
		function GET() return #state.keys() end`, p)
	a.call("POST")
	until(t, "all have met", func() bool { return a.call("GET") == "10" })
}
