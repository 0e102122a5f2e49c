package server

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Jobs says of each object that has jobs what they are like, and whether others follow. It asks storage, which has a copy of all
// objects in a cluster too. Only After and Limit of q count.
func (h *Host) Jobs(ctx context.Context, q storage.ObjectsQuery) (list []model.JobsOf, more bool, err error) {
	most := q.Limit
	for q.Limit = storage.MaxPage; ; {
		page, err := h.Store.Objects(ctx, q)
		if err != nil {
			return nil, false, err
		}
		for i := range page {
			if q.After = page[i].Object; page[i].Due == 0 {
				continue
			}
			if len(list) == most {
				return list, true, nil
			}
			o, err := h.jobsOf(ctx, &page[i])
			damaged := errs.Is(err, errs.Corrupt) // which must not hide the others
			if damaged {
				o.State, o.Why, o.Next = model.JobsStopped, errs.From(err).Text(), time.Time{}
			} else if err != nil {
				return nil, false, err
			}
			if damaged || o.Waiting+o.Failed > 0 { // people may have cancelled all jobs of an import
				list = append(list, o.JobsOf)
			}
		}
		if len(page) < q.Limit {
			return list, false, nil
		}
	}
}

// NoJobs says why no job runs at this station, whatever its object; empty if jobs run.
func (h *Host) NoJobs() string {
	switch {
	case h.outgoing.Off:
		return "No job runs, and no request or mail leaves, since the station was started with no_jobs."
	case !h.Cluster.HasLeader():
		return "No job runs as long as this station hears of no leader of its cluster."
	}
	return ""
}

// ObjectJobs lists the jobs of an object that runs here. It asks storage and not the object, so that one whose calls hang answers too.
func (h *Host) ObjectJobs(ctx context.Context, object id.Object) (model.JobList, error) {
	if err := h.Sources.CheckInService(object); err != nil {
		return model.JobList{}, err
	}
	info, err := h.Kernel.Info(ctx, object)
	if err != nil {
		return model.JobList{}, err
	}
	l, err := h.jobsOf(ctx, &info)
	if err != nil {
		return l, err
	}
	running, ended := h.scheduler.Runs(object)
	l.Ends = ended
	for i := range l.Jobs {
		j := &l.Jobs[i]
		if at := slices.IndexFunc(running, func(r model.JobRun) bool { return r.Key == j.Key }); at >= 0 {
			j.State, j.Due = model.JobRunning, running[at].Due
		}
	}
	slices.SortStableFunc(l.Jobs, func(a, b model.ListedJob) int { return a.State.Rank() - b.State.Rank() })
	return l, nil
}

// jobsOf reads the jobs of an object: those that wait, then those that failed permanently.
func (h *Host) jobsOf(ctx context.Context, info *storage.ObjectInfo) (l model.JobList, err error) {
	l.JobsOf = model.JobsOf{Object: info.Object, State: model.JobsWaiting}
	add := func(j *jobs.Job) {
		if l.Jobs = append(l.Jobs, listed(j)); j.Error == "" {
			return
		}
		l.State, l.Why = model.JobsFailing, title(j)+": "+j.Error
	}
	l.More, err = h.eachJob(ctx, storage.StateQuery{Object: info.Object, Prefix: jobs.Reserved, Limit: model.MaxListed}, func(j *jobs.Job) bool {
		if !j.GaveUp {
			if l.Waiting++; l.Next.IsZero() {
				l.Next = j.Due
			}
			if j.Error != "" {
				l.Retried++
			}
			add(j)
		}
		return !j.GaveUp
	})
	if err != nil {
		return l, err
	}
	err = h.eachFailedJob(ctx, info.Object, func(j *jobs.Job) {
		l.Failed++
		if l.Failed > model.MaxListed {
			l.More = true
			return
		}
		add(j)
	})
	if stopped := h.Sources.CheckInService(info.Object); stopped != nil {
		l.State, l.Why, l.Next = model.JobsStopped, errs.From(stopped).Text(), time.Time{}
	} else if info.Due == storage.Held {
		l.State, l.Why, l.Next = model.JobsStopped, errs.From(kernel.HeldJobsError(info.Object)).Text(), time.Time{}
	}
	return l, err
}

// title names a job for people.
func title(j *jobs.Job) string {
	if j.Name == j.ID { // the script gave it none
		return j.Does()
	}
	return j.Name
}

// eachJob yields as many jobs as a query asks for, and says whether there are more.
func (h *Host) eachJob(ctx context.Context, q storage.StateQuery, yield func(*jobs.Job) bool) (more bool, err error) {
	for left := q.Limit; left > 0; {
		q.Limit = min(left, storage.MaxPage)
		page, err := h.Store.State(ctx, q)
		if err != nil {
			return false, err
		}
		for _, row := range page.Items {
			if j, ok := jobs.Parse(row.Key, row.Value); ok && !yield(&j) {
				return false, nil
			}
		}
		if q.After = page.Next; q.After == "" {
			return false, nil
		}
		left -= len(page.Items)
	}
	return true, nil
}

// eachFailedJob yields all jobs of an object that failed permanently, in the order in which they failed.
func (h *Host) eachFailedJob(ctx context.Context, object id.Object, yield func(*jobs.Job)) error {
	q := storage.StateQuery{Object: object, Prefix: jobs.FailedPrefix, Limit: math.MaxInt}
	_, err := h.eachJob(ctx, q, func(j *jobs.Job) bool {
		yield(j)
		return true
	})
	return err
}

// shortPayload is how many bytes of a payload are listed.
const shortPayload = 1 << 10

func listed(j *jobs.Job) model.ListedJob {
	l := model.ListedJob{State: model.JobWaiting, Key: j.RunKey(), Name: j.Name, Does: j.Does(), Due: j.Due, Failed: j.Failed, Error: j.Error}
	if j.GaveUp {
		l.State = model.JobFailed
	}
	if len(j.Payload) <= shortPayload {
		l.Payload = j.Payload
	}
	return l
}

// SteerJob does with a job what people order. If it runs now, run says how it ended; that is nil if the job takes longer than a call may.
func (h *Host) SteerJob(ctx context.Context, order model.JobOrder) (run *model.JobRun, err error) {
	runs := order.Action != model.CancelJob
	if why := h.NoJobs(); why != "" && runs {
		return nil, errs.New(errs.Conflict, "jobs_stopped", "%s", why)
	}
	began := time.Now()
	j, err := h.Kernel.SteerJob(ctx, order, func(j jobs.Job) bool { return h.scheduler.Sends(order.Object, j) })
	if err != nil || !runs {
		return nil, err
	}
	h.scheduler.Look(order.Object) // it may rest after jobs that could not run
	ctx, cancel := context.WithTimeout(ctx, h.Kernel.Limits.Time)
	defer cancel()
	if ended, ok := h.scheduler.Await(ctx, order.Object, j.RunKey(), began); ok {
		run = &ended
	}
	return run, nil
}

// RetryJobs runs all jobs of an object now that have failed, and says how many.
func (h *Host) RetryJobs(ctx context.Context, object id.Object, requestID string) (n int, err error) {
	if why := h.NoJobs(); why != "" {
		return 0, errs.New(errs.Conflict, "jobs_stopped", "%s", why)
	}
	n, err = h.Kernel.RetryJobs(ctx, object, requestID, func(j jobs.Job) bool { return h.scheduler.Sends(object, j) })
	h.scheduler.Look(object) // it may rest after jobs that could not run
	return n, err
}

// CancelFailedJobs removes all jobs of an object that failed permanently, and says how many.
func (h *Host) CancelFailedJobs(ctx context.Context, object id.Object, requestID string) (n int, err error) {
	return h.Kernel.CancelFailedJobs(ctx, object, requestID)
}

// ResumeJobs has an object act that was imported, and so waited. resumed is false if it did not wait.
func (h *Host) ResumeJobs(ctx context.Context, object id.Object, requestID string) (resumed bool, err error) {
	return h.Kernel.Resume(ctx, object, requestID)
}
