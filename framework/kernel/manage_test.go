package kernel_test

import (
	"testing"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/errs"
)

// TestManageJob checks that a JobOrder affects only the named job, and only if the job's state allows the action.
func TestManageJob(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "a", `
function POST(request) schedule.after(3600, request.run, nil, { name = request.name, retries = 0 }) end
function work() end
function other() end
function broken() error("no") end`)
	schedule := func(name, run string) {
		t.Helper()
		if _, err := s.call("a", "POST", model.Field{Name: "name", Value: name}, model.Field{Name: "run", Value: run}); err != nil {
			t.Fatal(err)
		}
	}
	schedule("one", "work")
	schedule("two", "work")
	schedule("three", "other")
	schedule("bad", "broken")
	sending := ""
	manage := func(action scheduler.JobAction, name, job string, kind errs.Kind) {
		t.Helper()
		order := scheduler.JobOrder{Object: "a", Action: action, Name: name}
		j, err := s.ManageJob(t.Context(), order, func(j jobs.Job) bool { return j.Name == sending })
		if job != "" && (err != nil || j.Name != job) {
			t.Errorf("%s %s: got job %q, %v; want %q", action, name, j.Name, err, job)
		}
		if job == "" && !errs.Is(err, kind) {
			t.Errorf("%s %s: %v, want %v", action, name, err, kind)
		}
	}
	manage(scheduler.RunJob, "work", "", errs.Conflict) // ambiguous
	manage(scheduler.RunJob, "missing", "", errs.NotFound)
	manage(scheduler.RetryJob, "one", "", errs.Conflict)
	sending = "one"
	manage(scheduler.RunJob, "one", "", errs.Conflict)
	manage(scheduler.CancelJob, "one", "", errs.Conflict)
	sending = ""
	manage(scheduler.CancelJob, "one", "one", 0)
	manage(scheduler.CancelJob, "one", "", errs.NotFound)
	manage(scheduler.RunJob, "work", "two", 0)
	manage(scheduler.RunJob, "other", "three", 0)
	manage(scheduler.RunJob, "bad", "bad", 0)
	if ran := s.runDue(t, "a"); len(ran) != 3 {
		t.Errorf("ran %q", ran)
	}
	manage(scheduler.RunJob, "bad", "", errs.Conflict) // the job has failed permanently
	schedule("bad", "work")
	manage(scheduler.RetryJob, "bad", "", errs.Conflict) // the job with this name is waiting
	manage(scheduler.CancelJob, "bad", "bad", 0)
	manage(scheduler.RetryJob, "broken", "", errs.NotFound) // the newer job has replaced the failed one
	schedule("bad", "broken")
	manage(scheduler.RunJob, "bad", "bad", 0)
	s.runDue(t, "a")
	manage(scheduler.RetryJob, "broken", "bad", 0)
	if ran := s.runDue(t, "a"); len(ran) != 1 || ran[0] != "bad failed" {
		t.Errorf("ran %q", ran)
	}
}

// TestCancelFailedJobs checks that permanently failed jobs are removed and waiting ones stay.
func TestCancelFailedJobs(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "a", `
function POST()
  for i = 1, 3 do schedule.after(0, "broken", nil, { retries = 0 }) end
  schedule.after(3600, "broken", nil, { name = "later" })
end
function broken() error("no") end`)
	if _, err := s.call("a", "POST"); err != nil {
		t.Fatal(err)
	}
	s.runDue(t, "a")
	for _, want := range []int{3, 0} {
		if n, err := s.CancelFailedJobs(t.Context(), "a", "r1"); n != want || err != nil {
			t.Errorf("canceled %d jobs, %v; want %d", n, err, want)
		}
	}
	order := scheduler.JobOrder{Object: "a", Action: scheduler.CancelJob, Name: "later"}
	if _, err := s.ManageJob(t.Context(), order, func(jobs.Job) bool { return false }); err != nil {
		t.Errorf("canceling the waiting job: %v", err)
	}
}
