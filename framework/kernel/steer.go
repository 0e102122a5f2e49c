package kernel

import (
	"context"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// SteerJob does with one job what people order, and gives the job: as it waits now, or as it was if it is cancelled. sends reports
// whether something is just being sent for a job, which nobody can take back. Errors are those of a call; errs.NotFound; errs.Conflict.
func (d *Dispatcher) SteerJob(ctx context.Context, order model.JobOrder, sends func(jobs.Job) bool) (j jobs.Job, err error) {
	_, err = d.operate(ctx, order.Object, order.RequestID, func(_ context.Context, tx *transaction) (done, error) {
		tx.removeReplacedJobs()
		if j, err = tx.find(order); err != nil {
			return done{}, err
		}
		what := done{"job cancelled", map[string]any{"job": j.Name}}
		switch {
		case sends(j):
			return what, errs.New(errs.Conflict, "job_mismatch",
				"The job %q is sending at this moment: see what becomes of it.", j.Name)
		case order.Action == model.CancelJob:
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

// RetryJobs runs all jobs now whose last attempt failed, except those that are being sent. They run in the order in
// which they were planned. It returns their number, and after an error the number so far.
func (d *Dispatcher) RetryJobs(ctx context.Context, name id.Object, requestID string, sends func(jobs.Job) bool) (int, error) {
	var due time.Time
	return d.changeJobs(ctx, name, requestID, jobBatch{
		message: "failed jobs started",
		runs:    true,
		selects: func(j jobs.Job) bool { return j.Error != "" && !sends(j) },
		change: func(tx *transaction, j jobs.Job) {
			// Jobs that are due at the same time run in the order of their names, so each gets a time of its own.
			due = due.Add(time.Microsecond)
			if now := time.Now(); now.After(due) {
				due = now
			}
			tx.drop(j.Key())
			j = j.Now(due)
			tx.keep(&j)
		},
	})
}

// CancelFailedJobs removes all jobs that failed permanently. It returns their number, and after an error the number so far.
func (d *Dispatcher) CancelFailedJobs(ctx context.Context, name id.Object, requestID string) (int, error) {
	return d.changeJobs(ctx, name, requestID, jobBatch{
		message: "failed jobs cancelled",
		selects: func(j jobs.Job) bool { return j.GaveUp },
		change:  func(tx *transaction, j jobs.Job) { tx.drop(j.Key()) },
	})
}

// jobBatch is an operator's change of many jobs.
type jobBatch struct {
	message string // for the object's log
	runs    bool   // the change starts the jobs, which is an error while they are paused
	selects func(jobs.Job) bool
	change  func(*transaction, jobs.Job)
}

// jobRef identifies a stored job without holding its payload.
type jobRef struct {
	key, runKey string
	planned     time.Time
}

// changeJobs applies a batch to the jobs that it selects at the start, in the order in which they were planned. Failed
// jobs can fill the whole state, so it uses as many commits as Limits.Staged requires.
func (d *Dispatcher) changeJobs(ctx context.Context, name id.Object, requestID string, b jobBatch) (total int, err error) {
	var left []jobRef
	for first := true; first || len(left) > 0; first = false {
		n := 0
		_, err := d.operate(ctx, name, requestID, func(_ context.Context, tx *transaction) (done, error) {
			if b.runs && tx.live().info.Due == storage.Held {
				return done{}, HeldJobsError(name)
			}
			if first {
				tx.removeReplacedJobs()
				left = tx.live().selectJobs(b.selects)
			}
			for size := 0; len(left) > 0 && size < d.Limits.Staged; left = left[1:] {
				ref := left[0]
				if j, found := tx.live().job(ref.key, ref.runKey); found && b.selects(j) {
					value, _ := tx.Get(ref.key)
					size += len(value) + 2*(len(ref.key)+changeOverhead)
					b.change(tx, j)
					n++
				}
			}
			return done{b.message, map[string]any{"jobs": n}}, nil
		})
		if err != nil {
			return total, err
		}
		total += n
	}
	return total, nil
}

// selectJobs returns the jobs that match, in the order in which they were planned.
func (l *live) selectJobs(matches func(jobs.Job) bool) (refs []jobRef) {
	l.eachJob(func(j jobs.Job) bool {
		if matches(j) {
			refs = append(refs, jobRef{j.Key(), j.RunKey(), j.Planned()})
		}
		return true
	})
	slices.SortStableFunc(refs, func(a, b jobRef) int { return a.planned.Compare(b.planned) })
	return refs
}

// HeldJobsError says why the jobs of an imported object do not run.
func HeldJobsError(name id.Object) error {
	return errs.New(errs.Conflict, "jobs_stopped", "The object %q was imported, and runs no job until you say \"station jobs resume %[1]s\".", name)
}

// find returns the job that an order refers to.
func (tx *transaction) find(order model.JobOrder) (jobs.Job, error) {
	var named, calling []jobs.Job
	others := 0 // jobs of that name for another action
	tx.live().eachJob(func(j jobs.Job) bool {
		fits := order.Action == model.CancelJob && (j.Schedule == nil || j.GaveUp) || order.Action != model.CancelJob && j.GaveUp == (order.Action == model.RetryJob)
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
	case len(named) > 0:
		return named[0], nil
	case len(calling) == 1:
		return calling[0], nil
	case len(calling) > 1:
		return jobs.Job{}, errs.New(errs.Conflict, "job_mismatch",
			"%d jobs do %q: give the name of one, as \"station jobs ls %s\" shows it.", len(calling), order.Name, order.Object)
	case others > 0:
		return jobs.Job{}, errs.New(errs.Conflict, "job_mismatch", "%s", map[model.JobAction]string{
			model.RunJob: "This job failed permanently: retry it.", model.RetryJob: "This job has not failed permanently: run it.",
			model.CancelJob: "This is a schedule of the script: remove it from object.schedules there.",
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
