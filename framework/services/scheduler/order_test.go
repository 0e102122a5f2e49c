package scheduler_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// slowServer delays each response by one second, or by the duration in the request path.
type slowServer struct {
	fakeMailer
	status  int
	started []string // bodies of the requests
	busy    int      // requests in progress
	overlap bool
}

func (s *slowServer) Do(_ context.Context, r *outgoing.Request) outgoing.Response {
	s.mu.Lock()
	s.started = append(s.started, r.Body.String())
	s.busy++
	s.overlap = s.overlap || s.busy > 1
	status := s.status
	s.mu.Unlock()
	took := time.Second
	if r.URL.String() == "https://a.example/9s" {
		took = 9 * time.Second
	}
	time.Sleep(took)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.busy--
	return outgoing.Response{URL: r.URL.String(), Status: status, Body: r.Body}
}

func (s *slowServer) respondWith(status int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status = status
}

func (s *slowServer) wantRequests(t *testing.T, want ...string) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(s.started, want) {
		t.Errorf("the server received %q, want %q", s.started, want)
	}
}

// withServer runs a test on a fake clock. Each POST to the object calls start(n) with the next number.
func withServer(t *testing.T, source string, test func(*testing.T, fixture, *slowServer)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		server := &slowServer{status: 200}
		test(t, newFixture(t, source+`
			function POST() start(tostring(state.incr("n"))) end
			function DELETE() schedule.cancel("sync") end
			function GET() return state.get("trace", "") end
			function trace(text) state.set("trace", state.get("trace", "") .. text .. ";") end`, server), server)
	})
}

func (a fixture) wantTrace(t *testing.T, want string) {
	t.Helper()
	time.Sleep(time.Minute)
	if got := a.call("GET"); got != want {
		t.Errorf("trace = %q, want %q", got, want)
	}
}

func (a fixture) retry(t *testing.T) int {
	t.Helper()
	n, err := a.RetryJobs(t.Context(), "a", "r", func(jobs.Job) bool { return false })
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// namedJobs are scripts whose job "sync" sends n and then traces it.
var namedJobs = map[string]string{
	"idempotent fetch": `
		function start(n) schedule.after(0, "sync", { n = n }, { name = "sync", retries = 1 }) end
		function sync(job)
		  assert(http.fetch{ url = "https://a.example", body = job.n, idempotent = true }.status == 200)
		  trace(job.n)
		end`,
	"same due time": `
		function start(n) schedule.at(1, "sync", { n = n }, { name = "sync", retries = 1 }) end
		function sync(job)
		  assert(http.fetch{ url = "https://a.example", body = job.n, idempotent = true }.status == 200)
		  trace(job.n)
		end`,
	"send": `
		function start(n) http.send{ url = "https://a.example", body = n, name = "sync", done = "done", retries = 1 } end
		function done(response) if response.status == 200 then trace(response.body) end end`,
}

func eachNamedJob(t *testing.T, test func(*testing.T, fixture, *slowServer)) {
	for name, source := range namedJobs {
		t.Run(name, func(t *testing.T) { withServer(t, source, test) })
	}
}

// TestRunningJobSurvivesReplacement schedules jobs 2 and 3 while job 1 is running. Job 1 must finish, and job 3 must replace
// job 2 and start afterward.
func TestRunningJobSurvivesReplacement(t *testing.T) {
	eachNamedJob(t, func(t *testing.T, a fixture, server *slowServer) {
		for range 3 {
			a.call("POST")
			time.Sleep(300 * time.Millisecond)
		}
		a.wantTrace(t, "1;3;")
		server.wantRequests(t, "1", "3")
		if server.overlap {
			t.Error("two jobs with the same name ran at the same time")
		}
	})
}

func TestRunningJobSurvivesCancellation(t *testing.T) {
	eachNamedJob(t, func(t *testing.T, a fixture, server *slowServer) {
		a.call("POST")
		time.Sleep(300 * time.Millisecond)
		a.call("DELETE")
		a.wantTrace(t, "1;")
		server.wantRequests(t, "1")
	})
}

// TestReplacedJobIsNotRetried checks that a job that is replaced while running is not retried after a failure.
func TestReplacedJobIsNotRetried(t *testing.T) {
	eachNamedJob(t, func(t *testing.T, a fixture, server *slowServer) {
		server.respondWith(503)
		a.call("POST")
		time.Sleep(300 * time.Millisecond)
		server.respondWith(200)
		a.call("POST")
		a.wantTrace(t, "2;")
		if n := a.retry(t); n != 0 {
			t.Errorf("%d jobs were retried, want none", n)
		}
		server.wantRequests(t, "1", "2")
	})
}

func TestNewerJobReplacesFailedJob(t *testing.T) {
	eachNamedJob(t, func(t *testing.T, a fixture, server *slowServer) {
		server.respondWith(503)
		a.call("POST")
		a.wantTrace(t, "")
		server.respondWith(200)
		a.call("POST")
		a.wantTrace(t, "2;")
		a.retry(t)
		a.wantTrace(t, "2;")
		server.wantRequests(t, "1", "1", "2")
	})
}

// TestRunningJobEndsWithItsObject checks that a deleted object's job does not finish in a new object with the same ID.
func TestRunningJobEndsWithItsObject(t *testing.T) {
	eachNamedJob(t, func(t *testing.T, a fixture, _ *slowServer) {
		a.call("POST")
		time.Sleep(300 * time.Millisecond)
		if err := a.Delete(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
		a.Serve("a", a.source)
		a.wantTrace(t, "")
	})
}

// TestFailedJobsStay checks that all failed jobs are kept, even if they do not fit in one page or one commit, and that a
// retry runs them in their original order.
func TestFailedJobsStay(t *testing.T) {
	const source = `
		function start(batch)
		  for i = 1, 300 do
		    schedule.after(i / 1000, "work", { n = (batch - 1) * 300 + i }, { name = "job " .. batch .. -i, retries = 0 })
		  end
		end
		function PUT() state.set("fixed", true) end
		function work(job)
		  assert(state.get("fixed"))
		  if job.n == state.incr("done") and job.n == 1200 then trace("all in order") end
		end`
	withServer(t, source, func(t *testing.T, a fixture, _ *slowServer) {
		for range 4 {
			a.call("POST")
			time.Sleep(time.Minute)
		}
		a.call("PUT")
		if n := a.retry(t); n != 1200 {
			t.Errorf("%d jobs were retried, want 1200", n)
		}
		a.wantTrace(t, "all in order;")
	})
}

// TestFailedJobsCountTowardTheState checks that failed jobs count toward the state limit until the jobs are canceled.
func TestFailedJobsCountTowardTheState(t *testing.T) {
	const source = `
		function start() for _ = 1, 30 do schedule.after(0, "work", { padding = ("x"):rep(3800) }, { retries = 0 }) end end
		function work() error("broken") end`
	withServer(t, source, func(t *testing.T, a fixture, _ *slowServer) {
		for range 8 {
			a.call("POST")
			time.Sleep(time.Minute)
		}
		_, err := a.Invoke(t.Context(), model.Call{Object: "a", Method: "POST"})
		if err == nil || errs.From(err).CodeOf() != "state_limit" {
			t.Errorf("got %v, want state_limit", err)
		}
		if n, err := a.CancelFailedJobs(t.Context(), "a", "r"); n != 240 || err != nil {
			t.Errorf("canceled %d jobs, %v; want 240", n, err)
		}
		a.call("POST")
	})
}

// TestDueIsThePlannedTime checks that call.job.due is the planned time in every attempt, after an operator's retry, and in a
// response callback.
func TestDueIsThePlannedTime(t *testing.T) {
	const source = `
		function start()
		  state.set("began", time.now())
		  schedule.after(5, "work", nil, { retries = 1 })
		  http.send{ url = "https://a.example", done = "done" }
		end
		function PUT() state.set("fixed", true) end
		function done(_, call) trace(call.job.due - state.get("began")) end
		function work(_, call) assert(state.get("fixed") and call.job.attempt == 2) done(nil, call) end`
	withServer(t, source, func(t *testing.T, a fixture, _ *slowServer) {
		a.call("POST")
		a.wantTrace(t, "0;")
		a.call("PUT")
		a.retry(t)
		a.wantTrace(t, "0;5;")
	})
}

// TestSendIsRecordedAfterALongLock checks that the result of http.send is recorded and the request is not resent, even if a
// call holds the write lock for longer than other writers are allowed to wait.
func TestSendIsRecordedAfterALongLock(t *testing.T) {
	const source = `
		function start(n) http.send{ url = "https://a.example", body = n, done = "done" } end
		function done(response) trace(response.body) end
		function PUT() http.fetch{ url = "https://a.example/9s", body = "lock" } end`
	withServer(t, source, func(t *testing.T, a fixture, server *slowServer) {
		a.call("POST")
		time.Sleep(300 * time.Millisecond)
		a.call("PUT")
		time.Sleep(time.Hour)
		a.wantTrace(t, "1;")
		server.wantRequests(t, "1", "lock")
	})
}

// TestReplacedJobCannotRescheduleItself checks that a job that reschedules itself does not undo its replacement or
// cancellation.
func TestReplacedJobCannotRescheduleItself(t *testing.T) {
	const source = `
		function start(n) schedule.after(0, "sync", { n = n }, { name = "sync" }) end
		function sync(job)
		  http.fetch{ url = "https://a.example" }
		  trace(job.n)
		  schedule.after(3600, "sync", job, { name = "sync" })
		end`
	withServer(t, source, func(t *testing.T, a fixture, _ *slowServer) {
		a.call("POST")
		time.Sleep(300 * time.Millisecond)
		a.call("POST")
		time.Sleep(time.Second)
		a.call("DELETE")
		time.Sleep(2 * time.Hour)
		a.wantTrace(t, "1;2;")
	})
}

// TestShutdownLetsASendFinish checks that a shutdown lets an outgoing request finish, so that the request is not resent after
// the restart. Moving the object to another station also waits for the request.
func TestShutdownLetsASendFinish(t *testing.T) {
	withServer(t, namedJobs["send"], func(t *testing.T, a fixture, _ *slowServer) {
		a.call("POST")
		time.Sleep(300 * time.Millisecond)
		if !a.scheduler.Finishing("a") {
			t.Error("a move would not wait for the request")
		}
		a.stop()
		a.wantTrace(t, "1;")
		if due, _, err := a.DueJobs(t.Context(), "a"); len(due) > 0 || err != nil || a.scheduler.Finishing("a") {
			t.Errorf("jobs are left: %v, %v", due, err)
		}
	})
}

// TestWorkArrivesDuringEmptyCheck checks that the scheduler backs off after a check that found nothing only if nothing has arrived since.
func TestWorkArrivesDuringEmptyCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newMachine(t).start()
		defer r.stop()
		s := scheduler.New(scheduler.Options{NoJobs: true})
		var checks atomic.Int64
		with := dependencies(r.dispatch, r)
		with.MaintainInstance = func(_ context.Context, instance id.Object) (bool, error) {
			checks.Add(1)
			s.Due(instance, storage.DueNow)
			return false, nil
		}
		s.Attach(with)
		s.Wake("room:a")
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		s.Run(ctx)
		if n := checks.Load(); n != 2 {
			t.Errorf("the instance was checked %d times, want 2", n)
		}
	})
}
