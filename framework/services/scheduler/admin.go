package scheduler

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/framework/access/token"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/messages"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Admin lists and manages jobs for operators. All exported fields are required. It is safe for concurrent use.
type Admin struct {
	Queue     Queue
	Scheduler *Scheduler
	Store     Store
	// InService returns the reason why an object is not in service, or nil.
	InService func(id.Object) error
	// Elsewhere returns the station that runs an object, or an empty ID if the object runs on this station.
	Elsewhere func(id.Object) id.Station
	// HasLeader reports whether the cluster has a leader. Jobs do not run without a leader.
	HasLeader func() bool
	// Disabled is set if the station was started with no_jobs.
	Disabled bool

	problems problemScan
	delays   atomic.Pointer[[]Delay]
}

// Store is the part of storage that Admin uses to list jobs.
type Store interface {
	Objects(ctx context.Context, q storage.ObjectsQuery) ([]storage.ObjectInfo, error)
	Due(ctx context.Context, q storage.DueQuery) ([]storage.ObjectInfo, error)
	State(ctx context.Context, q storage.StateQuery) (storage.StatePage, error)
}

// Summaries returns a page of the objects that have jobs, and reports whether more pages follow. It reads from storage,
// which holds every object in the cluster. Only q.After and q.Limit are used.
func (a *Admin) Summaries(ctx context.Context, q storage.ObjectsQuery, only token.Scope) (list []Summary, more bool, err error) {
	limit := q.Limit
	for q.Limit = storage.MaxPage; ; {
		page, err := a.Store.Objects(ctx, q)
		if err != nil {
			return nil, false, err
		}
		for i := range page {
			q.After = page[i].Object
			if page[i].Due == 0 || !only.Contains(page[i].Object) {
				continue
			}
			if len(list) == limit {
				return list, true, nil
			}
			o, err := a.jobsOf(ctx, &page[i])
			damaged := errs.Is(err, errs.Corrupt) // one damaged object must not hide the others
			if damaged {
				o.State, o.Reason, o.Next = JobsStopped, errs.From(err).Text(), time.Time{}
			} else if err != nil {
				return nil, false, err
			}
			if damaged || o.Waiting+o.Failed > 0 { // an operator may have canceled all jobs of an imported object
				list = append(list, o.Summary)
			}
		}
		if len(page) < q.Limit {
			return list, false, nil
		}
	}
}

// DisabledReason explains why this station runs no jobs at all. It returns "" if jobs are enabled.
func (a *Admin) DisabledReason() string {
	switch {
	case a.Disabled:
		return "Jobs, outgoing requests and email are disabled because the station was started with no_jobs or is in rehearsal."
	case !a.HasLeader():
		return "Jobs are paused until this station can reach the cluster's leader."
	}
	return ""
}

// checkActive returns an error unless an object is in service or has undelivered messages.
func (a *Admin) checkActive(ctx context.Context, object id.Object) error {
	return a.Queue.unlessSending(ctx, object, a.InService(object))
}

// ObjectJobs lists the jobs of an object that runs on this station. The jobs are read from storage, so ObjectJobs works
// even if calls to the object hang.
func (a *Admin) ObjectJobs(ctx context.Context, object id.Object) (JobList, error) {
	if err := a.checkActive(ctx, object); err != nil {
		return JobList{}, err
	}
	info, err := a.Queue.Kernel.Info(ctx, object)
	if err != nil {
		return JobList{}, err
	}
	l, err := a.jobsOf(ctx, &info)
	if err != nil {
		return l, err
	}
	if object.IsInstance() && !instance.Exists(info) && len(l.Jobs) == 0 { // a deleted instance can still have messages to deliver
		return l, kernel.NotInService(object)
	}
	lengths, err := a.queueLengths(ctx, object)
	if err != nil {
		return l, err
	}
	record, err := storage.FirstKey(ctx, a.Store.State, storage.StateQuery{Object: object, Prefix: keyspace.Instance})
	if err != nil {
		return l, err
	}
	created := instance.Parse(record.Value).Created // earlier runs belong to the name's previous owner
	running, ended := a.Scheduler.Runs(object)
	l.Ended = slices.DeleteFunc(ended, func(r JobRun) bool { return r.Started.Before(created) })
	for i := range l.Jobs {
		j := &l.Jobs[i]
		j.Queued = lengths[j.Name]
		if at := slices.IndexFunc(running, func(r JobRun) bool { return r.Key == j.Key }); at >= 0 {
			j.State, j.Due = JobRunning, running[at].Due
			if j.standIn {
				j.State = JobOpen
			}
		}
	}
	slices.SortStableFunc(l.Jobs, func(x, y ListedJob) int { return x.State.Rank() - y.State.Rank() })
	return l, nil
}

// jobsOf reads an object's waiting jobs, followed by its permanently failed jobs.
func (a *Admin) jobsOf(ctx context.Context, info *storage.ObjectInfo) (l JobList, err error) {
	l.Summary = Summary{Object: info.Object, State: JobsWaiting}
	add := func(j *jobs.Job) {
		l.Jobs = append(l.Jobs, listed(j))
		if j.Error == "" {
			return
		}
		l.State, l.Reason = JobsFailing, title(j)+": "+j.Error
	}
	q := storage.StateQuery{Object: info.Object, Prefix: keyspace.Reserved, Limit: MaxListed}
	l.More, err = a.eachJob(ctx, q, func(j *jobs.Job) bool {
		if !j.GaveUp {
			l.Waiting++
			if l.Next.IsZero() {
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
	err = a.eachFailedJob(ctx, info.Object, func(j *jobs.Job) {
		l.Failed++
		if l.Failed > MaxListed {
			l.More = true
			return
		}
		add(j)
	})
	if err != nil {
		return l, err
	}
	if info.Due == storage.Held && a.checkActive(ctx, info.Object) == nil {
		l.State, l.Reason, l.Next = JobsStopped, errs.From(errPaused(info.Object)).Text(), time.Time{}
		err = a.describeCopy(ctx, &l.Summary)
	} else if a.InService(info.Object) != nil {
		l.State, l.Next = JobsStopped, time.Time{}
		l.Reason = strings.TrimSpace("The object is out of service, so it only delivers the messages that it has sent. " + l.Reason)
	}
	return l, err
}

// describeCopy sets s.CopyOf and s.Reason if the object is a copy of one that may still be in service.
func (a *Admin) describeCopy(ctx context.Context, s *Summary) error {
	row, err := storage.FirstKey(ctx, a.Store.State, storage.StateQuery{Object: s.Object, Prefix: keyspace.Original})
	if err != nil || row.Key == "" {
		return err
	}
	original := id.Object(bytes.Trim(row.Value, `"`))
	exists, err := a.Queue.Kernel.Exists(ctx, original)
	if !exists && err == nil {
		return nil
	}
	s.CopyOf = original
	s.Reason = fmt.Sprintf(`Jobs for %q are paused because it is a copy of %q. Run "station jobs resume %[1]s" if both should run them.`,
		s.Object, original)
	if err != nil { // a problem with the original must not hide the copy's jobs
		s.Reason += " Cannot check whether the original still exists: " + errs.From(err).Text()
	}
	return nil
}

// title returns a job's display name.
func title(j *jobs.Job) string {
	if j.Name == j.ID { // the script did not name the job
		return j.Does()
	}
	return j.Name
}

// eachJob yields up to q.Limit jobs, and reports whether there are more.
func (a *Admin) eachJob(ctx context.Context, q storage.StateQuery, yield func(*jobs.Job) bool) (more bool, err error) {
	// Start with a small page. Most objects have no jobs, so a large page would mostly contain the history keys that sort after the job
	// keys, and their values can be large.
	for left, size := q.Limit, 2; left > 0; size = min(16*size, storage.MaxPage) {
		q.Limit = min(left, size)
		page, err := a.Store.State(ctx, q)
		if err != nil {
			return false, err
		}
		for _, row := range page.Items {
			if !keyspace.IsJob(row.Key) {
				return false, nil
			}
			if j, ok := jobs.Parse(row.Key, row.Value); ok && !yield(&j) {
				return false, nil
			}
		}
		q.After = page.Next
		if q.After == "" {
			return false, nil
		}
		left -= len(page.Items)
	}
	return true, nil
}

// eachFailedJob yields all of an object's permanently failed jobs, in the order in which they failed.
func (a *Admin) eachFailedJob(ctx context.Context, object id.Object, yield func(*jobs.Job)) error {
	q := storage.StateQuery{Object: object, Prefix: jobs.FailedPrefix, Limit: math.MaxInt}
	_, err := a.eachJob(ctx, q, func(j *jobs.Job) bool {
		yield(j)
		return true
	})
	return err
}

// Waiting counts the work that is waiting for an object and its instances, by the function that it calls.
type Waiting struct {
	Jobs     map[string]int // without schedules, which change with the script
	Messages map[string]int
	Caveats  []string // sentences that explain why the counts may be too low
}

// WaitingByFunction counts the jobs of an object and one page of its instances. withMessages adds the messages that are sent to them.
func (a *Admin) WaitingByFunction(ctx context.Context, object id.Object, withMessages bool) (w Waiting, err error) {
	page, err := a.Store.Objects(ctx, storage.ObjectsQuery{Prefix: instance.Prefix(object), Limit: storage.MaxPage})
	if err != nil {
		return w, err
	}
	names := []id.Object{object}
	for _, info := range page {
		if info.Due != 0 {
			names = append(names, info.Object)
		}
	}
	w.Jobs, w.Messages = map[string]int{}, map[string]int{}
	for _, name := range names {
		q := storage.StateQuery{Object: name, Prefix: keyspace.Reserved, Limit: math.MaxInt}
		_, err := a.eachJob(ctx, q, func(j *jobs.Job) bool {
			if j.Run != "" && j.Schedule == nil && !j.GaveUp {
				w.Jobs[j.Run]++
			}
			if j.Chunk != "" && (j.Open || j.Sends()) {
				w.Jobs[j.Chunk]++
			}
			return !j.GaveUp // waiting jobs precede failed ones
		})
		if err != nil {
			return w, err
		}
	}
	if len(page) == storage.MaxPage {
		w.Caveats = append(w.Caveats, fmt.Sprintf("Jobs were counted in only the first %d instances.", storage.MaxPage))
	}
	if withMessages {
		err = a.countMessages(ctx, object, &w)
	}
	return w, err
}

// countMessages counts up to a page of the messages that are queued for a script. Only senders record a message, so it searches the first
// page of the objects that have work due.
func (a *Admin) countMessages(ctx context.Context, script id.Object, w *Waiting) error {
	senders, err := a.Store.Due(ctx, storage.DueQuery{Until: math.MaxInt64, Limit: storage.MaxPage})
	if err != nil {
		return err
	}
	left, partial := storage.MaxPage, len(senders) == storage.MaxPage
	for _, sender := range senders {
		prefixes := []string{messages.Queue(script).Prefix(), keyspace.Outbox + instance.Prefix(script)}
		if sender.Object.Script() == script {
			prefixes = append(prefixes, messages.Self.Prefix())
		}
		for i := 0; i < len(prefixes) && left > 0; i++ {
			page, err := a.Store.State(ctx, storage.StateQuery{Object: sender.Object, Prefix: prefixes[i], Limit: left})
			if err != nil && !errs.Is(err, errs.Corrupt) { // a damaged sender must not hide the others
				return err
			}
			left -= len(page.Items)
			partial = partial || err != nil || page.Next != "" || left == 0
			for _, row := range page.Items {
				if m, ok := messages.Parse(row.Key, row.Value); ok && m.Run != instance.DeleteMessage {
					w.Messages[m.Run]++
				}
			}
		}
	}
	if partial {
		w.Caveats = append(w.Caveats, fmt.Sprintf("At most %d queued messages were counted, in at most %[1]d objects.", storage.MaxPage))
	}
	return nil
}

// shortPayload is the maximum size, in bytes, of a payload that is included in a job listing.
const shortPayload = 1 << 10

func listed(j *jobs.Job) ListedJob {
	l := ListedJob{State: JobWaiting, Key: j.RunKey(), Name: j.Name, Action: j.Does(), Due: j.Due, Failed: j.Failed, Error: j.Error}
	if j.Open {
		l.Key, l.standIn = j.ID, true
	}
	if j.GaveUp {
		l.State = JobFailed
	}
	if len(j.Payload) <= shortPayload {
		l.Payload = j.Payload
	}
	return l
}

// ManageJob applies an operator's action to a job. If the action starts the job, ManageJob waits for the run to finish
// and returns it. run is nil if the job takes longer than the call time limit.
func (a *Admin) ManageJob(ctx context.Context, order JobOrder) (run *JobRun, err error) {
	runs := order.Action != CancelJob
	if why := a.DisabledReason(); why != "" && runs {
		return nil, errs.New(errs.Conflict, "jobs_stopped", "%s", why)
	}
	began := time.Now()
	j, err := a.Queue.ManageJob(ctx, order, func(j jobs.Job) bool { return a.Scheduler.IsSending(order.Object, j) })
	if err != nil || !runs {
		return nil, err
	}
	a.Scheduler.Wake(order.Object) // the scheduler may be backing off
	ctx, cancel := context.WithTimeout(ctx, a.Queue.Kernel.Limits.Time)
	defer cancel()
	if ended, ok := a.Scheduler.Await(ctx, order.Object, j.RunKey(), began); ok {
		run = &ended
	}
	return run, nil
}

// RetryJobs restarts each job in an object if the job's last attempt failed. It returns the number of jobs restarted.
func (a *Admin) RetryJobs(ctx context.Context, object id.Object, requestID string) (n int, err error) {
	if why := a.DisabledReason(); why != "" {
		return 0, errs.New(errs.Conflict, "jobs_stopped", "%s", why)
	}
	n, err = a.Queue.RetryJobs(ctx, object, requestID, func(j jobs.Job) bool { return a.Scheduler.IsSending(object, j) })
	a.Scheduler.Wake(object) // the scheduler may be backing off
	return n, err
}
