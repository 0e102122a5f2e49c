package dispatch

import (
	"context"
	"time"

	"github.com/dbbasic/station/framework/host"
	"github.com/dbbasic/station/framework/jobs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// SteerJob does with one job what people order, and gives the job: as it waits now, or as it was if it is cancelled. sends reports
// whether something is just being sent for a job, which nobody can take back. Errors are those of a call; errs.NotFound; errs.Conflict.
func (d *Dispatcher) SteerJob(ctx context.Context, order host.JobOrder, sends func(jobs.Job) bool) (j jobs.Job, err error) {
	_, err = d.operate(ctx, order.Object, order.RequestID, func(_ context.Context, tx *transaction) (done, error) {
		if j, err = tx.find(order); err != nil {
			return done{}, err
		}
		what := done{"job cancelled", map[string]any{"job": j.Name}}
		switch {
		case sends(j):
			return what, errs.New(errs.Conflict, "other_job", "The job %q is sending at this moment: see what becomes of it.", j.Name)
		case order.Action == host.CancelJob:
			tx.drop(j.Key())
			return what, nil
		case tx.live().info.Due == storage.Held:
			return what, HeldJobsError(order.Object)
		}
		what.message = "job started"
		tx.drop(j.Key())
		j = j.Now(time.Now())
		tx.keep(&j)
		return what, nil
	})
	return j, err
}

// mostRetried is how many jobs RetryJobs runs at most.
const mostRetried = 1000

// RetryJobs has all jobs run now that have failed, for good or so far, except those that are just being sent. It says how many.
func (d *Dispatcher) RetryJobs(ctx context.Context, name id.Object, requestID string, sends func(jobs.Job) bool) (n int, err error) {
	_, err = d.operate(ctx, name, requestID, func(_ context.Context, tx *transaction) (done, error) {
		if tx.live().info.Due == storage.Held {
			return done{}, HeldJobsError(name)
		}
		var failed []jobs.Job
		tx.live().eachJob(func(j jobs.Job) bool {
			if j.Error != "" && !sends(j) {
				failed = append(failed, j)
			}
			return len(failed) < mostRetried
		})
		now := time.Now()
		for i := range failed {
			tx.drop(failed[i].Key())
			again := failed[i].Now(now)
			tx.keep(&again)
		}
		n = len(failed)
		return done{"failed jobs started", map[string]any{"jobs": n}}, nil
	})
	return n, err
}

// CancelFailedJobs removes all jobs that failed for good, and says how many.
func (d *Dispatcher) CancelFailedJobs(ctx context.Context, name id.Object, requestID string) (n int, err error) {
	_, err = d.operate(ctx, name, requestID, func(_ context.Context, tx *transaction) (done, error) {
		var failed []string // at most mostFailed
		tx.live().eachJob(func(j jobs.Job) bool {
			if j.GaveUp {
				failed = append(failed, j.Key())
			}
			return true
		})
		for _, key := range failed {
			tx.drop(key)
		}
		n = len(failed)
		return done{"failed jobs cancelled", map[string]any{"jobs": n}}, nil
	})
	return n, err
}

// HeldJobsError says why the jobs of an imported object do not run.
func HeldJobsError(name id.Object) error {
	return errs.New(errs.Conflict, "jobs_stopped", "The object %q was imported, and runs no job until you say \"station jobs resume %[1]s\".", name)
}

// find gives the job that an order is about. Of several that failed for good it is the newest.
func (tx *transaction) find(order host.JobOrder) (jobs.Job, error) {
	var named, calling []jobs.Job
	others, waits := 0, false // jobs of that name for another action; one waits
	tx.live().eachJob(func(j jobs.Job) bool {
		fits := order.Action == host.CancelJob && (j.Schedule == nil || j.GaveUp) || order.Action != host.CancelJob && j.GaveUp == (order.Action == host.RetryJob)
		waits = waits || j.Name == order.Name && !j.GaveUp
		switch {
		case j.Name != order.Name && j.Does() != order.Name:
		case !fits:
			others++
		case j.Name == order.Name:
			named = append(named, j)
		default:
			calling = append(calling, j)
		}
		return true
	})
	switch {
	case len(named) > 0 && order.Action == host.CancelJob:
		return named[0], nil // one that waits stands before those that failed
	case len(named) > 0:
		found := named[len(named)-1]
		if found.GaveUp && waits {
			return found, errs.New(errs.Conflict, "other_job", "A newer job %q waits: run or cancel that one.", found.Name)
		}
		return found, nil
	case len(calling) == 1:
		return calling[0], nil
	case len(calling) > 1:
		return jobs.Job{}, errs.New(errs.Conflict, "other_job", "%d jobs do %q: give the name of one, as \"station jobs ls %s\" shows it.", len(calling), order.Name, order.Object)
	case others > 0:
		return jobs.Job{}, errs.New(errs.Conflict, "other_job", "%s", map[host.JobAction]string{
			host.RunJob: "This job failed for good: retry it.", host.RetryJob: "This job has not failed for good: run it.",
			host.CancelJob: "This is a schedule of the script: remove it from object.schedules there.",
		}[order.Action])
	}
	return jobs.Job{}, errs.New(errs.NotFound, "no_such_job", "The object %q has no job %q; if it had one, that has run.", order.Object, order.Name)
}

// HeldJobs counts what an object that was imported would do by itself. If that is nothing, it need not wait for Resume.
func (d *Dispatcher) HeldJobs(ctx context.Context, name id.Object) (waiting, schedules int, err error) {
	_, err = d.between(ctx, name, true, func(ctx context.Context, o *object) (*pending, error) {
		if o.live.info.Due != storage.Held {
			return o.latest, nil
		}
		p, err := o.plan(ctx)
		if err != nil {
			return o.latest, err
		}
		o.live.eachJob(func(j jobs.Job) bool {
			switch {
			case j.Schedule != nil:
				schedules++
			case !j.GaveUp:
				waiting++
			}
			return !j.GaveUp
		})
		if waiting+schedules > 0 {
			return p, nil
		}
		return o.commit(&transaction{o: o, redue: true}, "", 0)
	})
	return waiting, schedules, err
}
