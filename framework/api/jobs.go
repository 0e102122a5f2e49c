package api

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/dbbasic/station/framework/scheduler"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// jobsPage is how many objects are listed, unless a client asks for another number.
const jobsPage = 100

// jobs serves GET /api/jobs. Its cursor is the last id.
func (x *exchange) jobs(ctx context.Context, _ id.Object, p args) (fields, error) {
	q := storage.ObjectsQuery{}
	var err error
	if q.Limit, err = limit(p, jobsPage); err != nil {
		return nil, err
	}
	if after, ok := p["cursor"]; ok {
		if q.After, err = id.ParseObject(after); err != nil {
			return nil, badCursor()
		}
	}
	list, more, err := x.Jobs.Summaries(ctx, q)
	next := id.Object("")
	if more {
		next = list[len(list)-1].Object
	}
	return fields{"objects", rows(list, jobsRow), "count", len(list), "next_cursor", some(next), "no_jobs", some(x.Jobs.NoJobs())}, err
}

func jobsRow(o *scheduler.JobsOf) fields {
	return fields{"object_id", o.Object, "state", o.State, "next", some(o.Next), "waiting", o.Waiting, "retried", o.Retried, "failed", o.Failed, "error", some(o.Why)}
}

// objectJobs serves GET /api/objects/{id}/jobs.
func (x *exchange) objectJobs(ctx context.Context, object id.Object, _ args) (fields, error) {
	l, err := x.Jobs.ObjectJobs(ctx, object)
	return append(
		jobsRow(&l.JobsOf), "no_jobs", some(x.Jobs.NoJobs()),
		"jobs", rows(l.Jobs, func(j *scheduler.ListedJob) fields {
			var payload any
			if len(j.Payload) > 0 {
				payload = j.Payload
			}
			return fields{"name", j.Name, "state", j.State, "does", j.Does, "due", j.Due, "failures", j.Failed, "error", some(j.Error), "payload", payload}
		}), "jobs_cut", some(l.More), "ended", rows(l.Ends, runRow),
	), err
}

func runRow(r *scheduler.JobRun) fields {
	state := "done"
	if r.Error != "" {
		state = "error"
	}
	return fields{
		"name", r.Name, "state", state, "does", r.Does, "due", r.Due, "attempt", r.Attempt, "began", r.Began,
		"duration_seconds", r.Took.Round(time.Microsecond).Seconds(), "error", some(r.Error), "request_id", r.RequestID,
	}
}

// steerJobs serves POST /api/objects/{id}/jobs.
func (x *exchange) steerJobs(ctx context.Context, object id.Object, _ args) (fields, error) {
	var sent struct {
		Action scheduler.JobAction `json:"action"`
		Name   string              `json:"name"`
	}
	if err := x.order("job", &sent); err != nil {
		return nil, err
	}
	order := scheduler.JobOrder{Object: object, Action: sent.Action, Name: sent.Name, RequestID: x.id}
	switch {
	case sent.Action == scheduler.ResumeJobs:
		resumed, err := x.Jobs.Queue.ResumeJobs(ctx, object, x.id)
		return fields{"message", map[bool]string{true: "The object runs its jobs from now on", false: "The object runs its jobs already"}[resumed], "object_id", object}, err
	case sent.Action != scheduler.RunJob && sent.Action != scheduler.RetryJob && sent.Action != scheduler.CancelJob:
		return nil, errs.New(errs.Invalid, "bad_body", `"action" is run, retry, cancel or resume.`)
	case sent.Action == scheduler.RetryJob && sent.Name == "":
		n, err := x.Jobs.RetryJobs(ctx, object, x.id)
		return fields{"message", fmt.Sprintf("Jobs that have failed run now: %d", n), "object_id", object}, err
	case sent.Action == scheduler.CancelJob && sent.Name == "":
		n, err := x.Jobs.Queue.CancelFailedJobs(ctx, object, x.id)
		return fields{"message", fmt.Sprintf("Permanently failed jobs cancelled: %d", n), "object_id", object}, err
	case sent.Name == "":
		return nil, errs.New(errs.Invalid, "bad_body", `"name" is missing: that of the job.`)
	}
	run, err := x.Jobs.ManageJob(ctx, order)
	answer := fields{"message", "The job is cancelled", "object_id", object}
	switch {
	case run != nil:
		answer[1] = "The job has " + cmp.Or(map[bool]string{true: "failed: " + run.Error}[run.Error != ""], fmt.Sprintf("run, in %v", run.Took.Round(time.Millisecond)))
		answer = append(answer, "run", runRow(run))
	case sent.Action != scheduler.CancelJob:
		answer[1] = "The job runs as soon as its object is free"
	}
	return answer, err
}
