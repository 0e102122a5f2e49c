package scheduler_test

import (
	"context"
	"log/slog"
	"path"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/id"
)

// streamServer streams endlessly for /flood, responds to /fetch after five seconds, and otherwise never responds.
type streamServer struct {
	fakeMailer
	items atomic.Int64
}

func (s *streamServer) Do(ctx context.Context, r *outgoing.Request) outgoing.Response {
	switch path.Base(r.URL.String()) {
	case "fetch":
		time.Sleep(5 * time.Second)
	case "flood":
		for ctx.Err() == nil {
			s.items.Add(1)
			r.Stream(outgoing.Item{Data: strings.Repeat("a", 1<<10)})
		}
	default:
		<-ctx.Done()
	}
	return outgoing.Response{Status: 200}
}

// TestCancelRunningFunction cancels a long request while its chunk or done function waits for another server.
func TestCancelRunningFunction(t *testing.T) {
	for _, path := range []string{"flood", "fetch"} {
		synctest.Test(t, func(t *testing.T) {
			server := &streamServer{}
			a := newFixture(t, `
function POST() http.send{ url = "https://a.example/`+path+`", name = "model", chunk = "slow", done = "slow" } end
function slow() http.fetch{ url = "https://a.example/fetch" } state.incr("n") end
function DELETE() return tostring(schedule.cancel("model")) end
function GET() return tostring(state.get("n")) end`, server)
			a.call("POST")
			time.Sleep(7 * time.Second)
			before, found := a.call("GET"), a.call("DELETE")
			if n := server.items.Load(); n > 100 {
				t.Errorf("%d KiB were read ahead of a slow object", n)
			}
			time.Sleep(time.Minute)
			if after := a.call("GET"); found != "true" || after != before || a.scheduler.Stats().Slots["long_request"].Used > 0 {
				t.Errorf("%s: found: %s; commits: %s, then %s; %+v", path, found, before, after, a.scheduler.Stats())
			}
		})
	}
}

// TestMoveClosesStream checks that a stream ends with the first batch after its object has moved, and not only when
// its stand-in is due for renewal. The object may have returned by then.
func TestMoveClosesStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFixture(t, `
function POST() http.send{ url = "https://a.example/flood", chunk = "tokens", done = "answered" } end
function tokens() state.incr("batches") end
function answered(response) state.set("error", response.error) end
function GET() return state.get("error", "none") end`, &streamServer{})
		a.call("POST")
		time.Sleep(time.Second)

		a.away.Store(true)
		if err := a.Yield(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if open := a.scheduler.Stats().Slots["long_request"].Used; open > 0 {
			t.Error("the request is still open a second after the move")
		}

		a.away.Store(false)
		a.Open("a", 0)
		time.Sleep(15 * time.Second)
		if got := a.call("GET"); !strings.Contains(got, "interrupted") {
			t.Errorf("done received the error %q, want an interruption", got)
		}
	})
}

// TestWaitingForShare checks that requests that wait for a slot are reported, and delay nothing else of their object.
func TestWaitingForShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &streamServer{fakeMailer: fakeMailer{sent: map[string][]string{}}}
		a := newFixture(t, `
function POST() for _ = 1, 150 do http.send{ url = "https://a.example/hang", timeout = 3600, done = "GET" } end end
function PUT() mail.send{ to = "ann@example.com", text = "Hello!" } objects.send("a", "note") end
function note() state.set("noted", "yes") end
function GET() return state.get("noted", "no") end`, server)
		a.scheduler.FitMemory(1 << 20)
		admin := &scheduler.Admin{
			Queue: a.Queue, Scheduler: a.scheduler, Store: a.store,
			InService: func(id.Object) error { return nil },
			Elsewhere: func(id.Object) id.Station { return "" },
			HasLeader: func() bool { return true },
		}
		go admin.MeasureDelays(t.Context(), slog.Default())
		a.call("POST")
		time.Sleep(75500 * time.Millisecond)
		if got := a.scheduler.Stats().Slots["long_request"]; got != (scheduler.Usage{Slots: 8, Used: 2, Waiting: 1}) {
			t.Errorf("slots: %+v", got)
		}
		if d := admin.Delays(); len(d) != 1 || !d[0].Held || d[0].Waited <= time.Minute {
			t.Errorf("delays: %+v", d)
		}
		a.call("PUT")
		time.Sleep(50 * time.Millisecond)
		if noted, sent := a.call("GET"), server.attempts("ann@example.com"); noted != "yes" || len(sent) != 1 {
			t.Errorf("message: %s; emails: %v", noted, sent)
		}
	})
}

// TestTimerWhileWaitingForShare checks that a request that waits for a slot does not delay a job that is due later.
func TestTimerWhileWaitingForShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFixture(t, `
function POST()
  for _ = 1, 3 do http.send{ url = "https://a.example/hang", timeout = 3600, done = "GET" } end
  schedule.after(0.3, "ring")
end
function ring() state.set("rung", "yes") end
function GET() return state.get("rung", "no") end`, &streamServer{})
		a.scheduler.FitMemory(1 << 20)
		a.call("POST")
		time.Sleep(350 * time.Millisecond)
		if rung, slots := a.call("GET"), a.scheduler.Stats().Slots["long_request"]; rung != "yes" || slots.Waiting != 1 {
			t.Errorf("the job has run: %s; slots: %+v", rung, slots)
		}
	})
}

// TestRetriesOfDone checks that a paid response is not lost because the request itself must not be retried.
func TestRetriesOfDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFixture(t, `
function POST() http.send{ url = "https://a.example/fetch", timeout = 100, retries = 0, done = "answered" } end
function answered(_, call) assert(call.job.attempt == 5) state.set("done", "yes") end
function GET() return state.get("done", "no") end`, &streamServer{})
		a.call("POST")
		time.Sleep(10 * time.Minute)
		if a.call("GET") != "yes" {
			t.Error("done was not retried")
		}
	})
}

// TestCancelSilentRequest checks that the connection closes at once, whether or not the request is the object's next job.
func TestCancelSilentRequest(t *testing.T) {
	for _, other := range []string{"", `schedule.after(5, "GET")`} {
		synctest.Test(t, func(t *testing.T) {
			a := newFixture(t, `
function POST() http.send{ url = "https://a.example/hang", timeout = 100, name = "model", done = "GET" } `+other+` end
function DELETE() schedule.cancel("model") end
function GET() end`, &streamServer{})
			for _, step := range []struct {
				method string
				open   int
			}{{"POST", 1}, {"DELETE", 0}} {
				a.call(step.method)
				time.Sleep(50 * time.Millisecond)
				if open := a.scheduler.Stats().Slots["long_request"].Used; open != step.open {
					t.Errorf("%q: %d requests are open after %s", other, open, step.method)
				}
			}
		})
	}
}

// TestLoopWhileWaitingForShare checks that a job that schedules itself is still throttled.
func TestLoopWhileWaitingForShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newFixture(t, `
function POST()
  for _ = 1, 3 do http.send{ url = "https://a.example/hang", timeout = 3600, done = "GET" } end
  loop()
end
function loop() if state.incr("n") < 1000 then schedule.after(0, "loop") end end
function GET() return tostring(state.get("n")) end`, &streamServer{})
		a.scheduler.FitMemory(1 << 20)
		a.call("POST")
		time.Sleep(time.Second)
		if n, _ := strconv.Atoi(a.call("GET")); n < 50 || n > 500 {
			t.Errorf("the job ran %d times in a second, want about 100", n)
		}
	})
}
