package kernel_test

import (
	"testing"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/scheduler"
	"github.com/dbbasic/station/sdk/errs"
)

// An order is about one job, and never about another one than people mean.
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
	steer := func(action scheduler.JobAction, name, job string, kind errs.Kind) {
		t.Helper()
		j, err := s.ManageJob(t.Context(), scheduler.JobOrder{Object: "a", Action: action, Name: name}, func(j jobs.Job) bool { return j.Name == sending })
		if job != "" && (err != nil || j.Name != job) {
			t.Errorf("%s %s: the job %q, %v; want %q", action, name, j.Name, err, job)
		}
		if job == "" && !errs.Is(err, kind) {
			t.Errorf("%s %s: %v, want %v", action, name, err, kind)
		}
	}
	steer(scheduler.RunJob, "work", "", errs.Conflict) // which of the two?
	steer(scheduler.RunJob, "nobody", "", errs.NotFound)
	steer(scheduler.RetryJob, "one", "", errs.Conflict)
	sending = "one"
	steer(scheduler.RunJob, "one", "", errs.Conflict)
	steer(scheduler.CancelJob, "one", "", errs.Conflict)
	sending = ""
	steer(scheduler.CancelJob, "one", "one", 0)
	steer(scheduler.CancelJob, "one", "", errs.NotFound)
	steer(scheduler.RunJob, "work", "two", 0)
	steer(scheduler.RunJob, "other", "three", 0)
	steer(scheduler.RunJob, "bad", "bad", 0)
	if ran := s.runDue(t, "a"); len(ran) != 3 {
		t.Errorf("ran %q", ran)
	}
	steer(scheduler.RunJob, "bad", "", errs.Conflict) // it has failed permanently
	schedule("bad", "work")
	steer(scheduler.RetryJob, "bad", "", errs.Conflict) // the job with this name is waiting
	steer(scheduler.CancelJob, "bad", "bad", 0)
	steer(scheduler.RetryJob, "broken", "", errs.NotFound) // the newer job has replaced the failed one
	schedule("bad", "broken")
	steer(scheduler.RunJob, "bad", "bad", 0)
	s.runDue(t, "a")
	steer(scheduler.RetryJob, "broken", "bad", 0)
	if ran := s.runDue(t, "a"); len(ran) != 1 || ran[0] != "bad failed" {
		t.Errorf("ran %q", ran)
	}
}

// TestCancelFailedJobs: all jobs that failed permanently go, and those that wait stay.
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
			t.Errorf("%d jobs are cancelled, %v; want %d", n, err, want)
		}
	}
	order := scheduler.JobOrder{Object: "a", Action: scheduler.CancelJob, Name: "later"}
	if _, err := s.ManageJob(t.Context(), order, func(jobs.Job) bool { return false }); err != nil {
		t.Errorf("the job that waits: %v", err)
	}
}
