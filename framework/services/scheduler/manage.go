package scheduler

import (
	"context"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// ManageJob applies an operator's action to one job. It returns the rescheduled job or, for a cancellation, the job as it
// was before. sending reports whether a job's request or email is being sent; only a long request can then be canceled.
// ManageJob returns errs.NotFound if there is no such job, and errs.Conflict if the action is not valid in the job's current state.
func (q Queue) ManageJob(ctx context.Context, order JobOrder, sending func(jobs.Job) bool) (j jobs.Job, err error) {
	err = q.update(ctx, order.Object, order.RequestID, func(_ context.Context, tx kernel.Tx) error {
		if j, err = findJob(tx.Jobs(), order); err != nil {
			return err
		}
		switch {
		case j.Delivers() && order.Action == CancelJob: // see Admin.DiscardMessages
			return errs.New(errs.Conflict, "job_mismatch", "The job %q delivers messages. Use that name to cancel it.", j.Name)
		case j.Delivers() && sending(j):
			return errs.New(errs.Conflict, "job_mismatch", "The job %q is already delivering its messages.", j.Name)
		case sending(j) && (order.Action != CancelJob || !j.IsLong()):
			return errs.New(errs.Conflict, "job_mismatch", "The job %q is sending its request or email. Wait for it to finish.", j.Name)
		case order.Action == CancelJob:
			tx.DeleteJob(j.Key())
			return tx.AnnounceEdit("job canceled", map[string]any{"job": j.Name})
		case tx.JobsPaused():
			return errPaused(order.Object)
		}
		j = reschedule(tx, j, time.Now())
		return tx.AnnounceEdit("job started", map[string]any{"job": j.Name})
	})
	return j, err
}

// reschedule sets the due time of a waiting or failed job, and returns the updated job.
func reschedule(tx kernel.Tx, j jobs.Job, due time.Time) jobs.Job {
	tx.DeleteJob(j.Key())
	j = j.Now(due)
	tx.PutJob(&j)
	return j
}

func errPaused(object id.Object) error {
	return errs.New(errs.Conflict, "jobs_stopped",
		"Jobs for %q are paused because the object was restored. Run \"station jobs resume %[1]s\" to start them.", object)
}

// findJob returns the job named in the JobOrder, or else the only job whose function or request has that name.
func findJob(table jobs.Table, order JobOrder) (jobs.Job, error) {
	var calling []jobs.Job
	wrongState := false
	for j := range table.All() {
		switch {
		case j.Name != order.Name && j.Does() != order.Name:
		case !order.Action.appliesTo(&j):
			wrongState = true
		case j.Name == order.Name:
			return j, nil
		default:
			calling = append(calling, j)
		}
	}
	switch {
	case len(calling) == 1:
		return calling[0], nil
	case len(calling) > 1:
		return jobs.Job{}, errs.New(errs.Conflict, "job_mismatch",
			"%d jobs match %q. Run \"station jobs ls %s\" and specify one by name.", len(calling), order.Name, order.Object)
	case wrongState:
		return jobs.Job{}, errs.New(errs.Conflict, "job_mismatch", "%s", order.Action.refusal())
	}
	return jobs.Job{}, errs.New(errs.NotFound, "no_such_job",
		"The object %q has no job %q. The job may have run already.", order.Object, order.Name)
}

// appliesTo reports whether the action is possible in the job's state.
func (a JobAction) appliesTo(j *jobs.Job) bool {
	switch a {
	case CancelJob:
		return j.Schedule == nil || j.GaveUp
	case RetryJob:
		return j.GaveUp
	}
	return !j.GaveUp
}

// refusal explains why the action does not apply to a job.
func (a JobAction) refusal() string {
	switch a {
	case CancelJob:
		return "A schedule cannot be canceled. Remove it from object.schedules in the script."
	case RetryJob:
		return "This job has not failed permanently. Use \"run\" instead of \"retry\"."
	}
	return "This job has failed permanently. Use \"retry\" instead of \"run\"."
}

// RetryJobs makes every job whose last attempt failed due immediately, except jobs with a send in progress. The jobs run in
// their originally planned order. RetryJobs returns the number of rescheduled jobs, even if it also returns an error.
func (q Queue) RetryJobs(ctx context.Context, object id.Object, requestID string, sending func(jobs.Job) bool) (int, error) {
	var due time.Time
	return q.changeJobs(ctx, object, requestID, jobBatch{
		message: "failed jobs started",
		starts:  true,
		selects: func(j jobs.Job) bool { return j.Error != "" && !sending(j) },
		change: func(tx kernel.Tx, j jobs.Job) {
			// Jobs that are due at the same time run in the order of their names, so each gets a distinct time.
			due = due.Add(time.Microsecond)
			if now := time.Now(); now.After(due) {
				due = now
			}
			reschedule(tx, j, due)
		},
	})
}

// CancelFailedJobs removes all jobs that failed permanently, except those that deliver messages. It returns the number of jobs removed,
// even if it also returns an error.
func (q Queue) CancelFailedJobs(ctx context.Context, object id.Object, requestID string) (int, error) {
	return q.changeJobs(ctx, object, requestID, jobBatch{
		message: "failed jobs canceled",
		selects: func(j jobs.Job) bool { return j.GaveUp && !j.Delivers() },
		change:  func(tx kernel.Tx, j jobs.Job) { tx.DeleteJob(j.Key()) },
	})
}

// jobBatch is an operator's bulk change to many jobs.
type jobBatch struct {
	message string // for the object's log
	starts  bool   // the change starts the jobs, which is an error while jobs are paused
	selects func(jobs.Job) bool
	change  func(kernel.Tx, jobs.Job)
}

// jobRef identifies a stored job without holding its payload.
type jobRef struct {
	key, runKey string
	planned     time.Time
}

// changeJobs selects the jobs that match b, then applies b to them in the order in which they were planned. Failed jobs
// can fill an object's entire state, so the work is split into as many commits as Limits.Staged requires.
func (q Queue) changeJobs(ctx context.Context, object id.Object, requestID string, b jobBatch) (total int, err error) {
	var left []jobRef
	for first := true; first || len(left) > 0; first = false {
		n := 0
		err := q.update(ctx, object, requestID, func(_ context.Context, tx kernel.Tx) error {
			if b.starts && tx.JobsPaused() {
				return errPaused(object)
			}
			if first {
				left = selectJobs(tx.Jobs(), b.selects)
			}
			for size := 0; len(left) > 0 && size < q.Kernel.Limits.Staged; left = left[1:] {
				ref := left[0]
				if j, found := jobs.Lookup(tx.Get, ref.key, ref.runKey); found && b.selects(j) {
					value, _ := tx.Get(ref.key)
					size += len(value) + 2*(len(ref.key)+kernel.ChangeOverhead)
					b.change(tx, j)
					n++
				}
			}
			return tx.AnnounceEdit(b.message, map[string]any{"jobs": n})
		})
		if err != nil {
			return total, err
		}
		total += n
	}
	return total, nil
}

// selectJobs returns the jobs that match, in the order in which they were planned.
func selectJobs(table jobs.Table, matches func(jobs.Job) bool) (refs []jobRef) {
	for j := range table.All() {
		if matches(j) {
			refs = append(refs, jobRef{j.Key(), j.RunKey(), j.Planned()})
		}
	}
	slices.SortStableFunc(refs, func(a, b jobRef) int { return a.planned.Compare(b.planned) })
	return refs
}

// ResumeJobs lets an imported object run its jobs. resumed is false if the jobs were not paused.
func (q Queue) ResumeJobs(ctx context.Context, object id.Object, requestID string) (resumed bool, err error) {
	err = q.update(ctx, object, requestID, func(_ context.Context, tx kernel.Tx) error {
		resumed = tx.JobsPaused()
		if !resumed {
			return nil
		}
		if err := tx.Delete(keyspace.Original); err != nil {
			return err
		}
		tx.ResumeJobs()
		return tx.AnnounceEdit("jobs resumed", nil)
	})
	if err == nil && resumed {
		q.Kernel.Jobs.Wake(object)
	}
	return resumed, err
}
