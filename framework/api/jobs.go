package api

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model/messages"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// jobsPage is the default page size of /api/jobs.
const jobsPage = 100

// jobs serves GET /api/jobs. The cursor is the last object ID.
func (x jobHandler) jobs(ctx context.Context, _ id.Object, p args) (*apitypes.JobSummaryList, error) {
	q := storage.ObjectsQuery{Limit: p.number("limit", jobsPage)}
	var err error
	if after, ok := p["cursor"]; ok {
		q.After, err = id.ParseObject(after)
		if err != nil {
			return nil, badCursor()
		}
	}
	list, more, err := x.Jobs.Summaries(ctx, q, x.req.scope())
	next := id.Object("")
	if more {
		next = list[len(list)-1].Object
	}
	return &apitypes.JobSummaryList{
		Objects:        convertAll(list, toJobSummary),
		Count:          len(list),
		NextCursor:     string(next),
		DisabledReason: x.Jobs.DisabledReason(),
	}, err
}

func toJobSummary(s *scheduler.Summary) apitypes.JobSummary {
	return apitypes.JobSummary{
		ObjectID:  s.Object,
		State:     string(s.State),
		NextRunAt: apitypes.Time(s.Next),
		Waiting:   s.Waiting,
		Retrying:  s.Retried,
		Failed:    s.Failed,
		Error:     s.Reason,
		CopyOf:    s.CopyOf,
	}
}

// objectJobs serves GET /api/objects/{id}/jobs.
func (x jobHandler) objectJobs(ctx context.Context, object id.Object, _ args) (*apitypes.JobList, error) {
	l, err := x.Jobs.ObjectJobs(ctx, object)
	return &apitypes.JobList{
		JobSummary:     toJobSummary(&l.Summary),
		DisabledReason: x.Jobs.DisabledReason(),
		Jobs:           convertAll(l.Jobs, toJob),
		JobsTruncated:  l.More,
		RecentRuns:     convertAll(l.Ended, toJobRun),
	}, err
}

func toJob(j *scheduler.ListedJob) apitypes.Job {
	return apitypes.Job{
		Name:     j.Name,
		State:    string(j.State),
		Action:   j.Action,
		Due:      apitypes.Time(j.Due),
		Failures: j.Failed,
		Error:    j.Error,
		Payload:  orNil(j.Payload),

		QueuedMessages: j.Queued,
	}
}

func toJobRun(r *scheduler.JobRun) apitypes.JobRun {
	state := "done"
	if r.Error != "" {
		state = "error"
	}
	return apitypes.JobRun{
		Name:       r.Name,
		State:      state,
		Action:     r.Action,
		Due:        apitypes.Time(r.Due),
		Attempt:    r.Attempt,
		StartedAt:  apitypes.Time(r.Started),
		DurationMS: milliseconds(r.Took, time.Microsecond),
		Error:      r.Error,
		RequestID:  r.RequestID,
	}
}

// manageJobs serves POST /api/objects/{id}/jobs.
func (x jobHandler) manageJobs(ctx context.Context, object id.Object, _ args) (*apitypes.JobResult, error) {
	var sent apitypes.JobRequest
	if err := x.req.readJSON("job", &sent); err != nil {
		return nil, err
	}
	x.req.entry.Target, x.req.entry.Detail = sent.Name, sent.Action
	order := scheduler.JobOrder{Object: object, Action: scheduler.JobAction(sent.Action), Name: sent.Name, RequestID: x.req.id}
	result := func(message string) *apitypes.JobResult {
		return &apitypes.JobResult{ObjectConfirmation: confirmObject(object, message)}
	}
	discards := order.Action == scheduler.CancelJob && strings.HasPrefix(sent.Name, messages.JobPrefix)
	switch {
	case discards:
		discarded, left, err := x.Jobs.DiscardMessages(ctx, order, sent.All)
		return result(fmt.Sprintf("Discarded %s; %d left in the queue", textutil.Count(discarded, "message"), left)), err
	case sent.All:
		return nil, errs.New(errs.Invalid, "bad_body", `The option "all" applies only to canceling a job named "%sID".`, messages.JobPrefix)
	case order.Action == scheduler.ResumeJobs:
		resumed, err := x.Jobs.Queue.ResumeJobs(ctx, object, x.req.id)
		if !resumed {
			return result("The object's jobs were not paused"), err
		}
		return result("Resumed the object's jobs"), err
	case order.Action != scheduler.RunJob && order.Action != scheduler.RetryJob && order.Action != scheduler.CancelJob:
		return nil, errs.New(errs.Invalid, "bad_body", `The field "action" must be "run", "retry", "cancel" or "resume".`)
	case order.Action == scheduler.RetryJob && sent.Name == "":
		n, err := x.Jobs.RetryJobs(ctx, object, x.req.id)
		return result(fmt.Sprintf("Failed jobs queued for retry: %d", n)), err
	case order.Action == scheduler.CancelJob && sent.Name == "":
		message, err := x.cancelFailedJobs(ctx, object)
		return result(message), err
	case sent.Name == "":
		return nil, errs.New(errs.Invalid, "bad_body", `The field "name" is missing. Set it to the name of the job.`)
	}
	run, err := x.Jobs.ManageJob(ctx, order)
	switch {
	case run == nil && order.Action == scheduler.CancelJob:
		return result("Canceled the job"), err
	case run == nil:
		return result("The job will run as soon as its object is free"), err
	}
	response := result(fmt.Sprintf("The job finished in %v", run.Took.Round(time.Millisecond)))
	if run.Error != "" {
		response.Message = "The job failed: " + run.Error
	}
	response.Run = new(toJobRun(run))
	return response, err
}

// cancelFailedJobs cancels an object's permanently failed jobs and describes the result.
func (x jobHandler) cancelFailedJobs(ctx context.Context, object id.Object) (string, error) {
	n, err := x.Jobs.Queue.CancelFailedJobs(ctx, object, x.req.id)
	if err != nil {
		return "", err
	}
	message := fmt.Sprintf("Permanently failed jobs canceled: %d", n)
	left, err := x.Jobs.ObjectJobs(ctx, object)
	if slices.ContainsFunc(left.Jobs, func(j scheduler.ListedJob) bool { return j.State == scheduler.JobFailed && j.Queued > 0 }) {
		message += ". Failed messages were kept: to discard one, cancel its job by name"
	}
	return message, err
}
