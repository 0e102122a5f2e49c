package scheduler

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	// scanTime limits the duration of one scan for problems. Each scan resumes where the previous scan stopped.
	scanTime = 300 * time.Millisecond
	// The pause between scans is scanPause, or scanShare times the duration of the last scan if that is longer.
	scanPause = time.Second
	scanShare = 100
	// stuckAfter is the number of consecutive failures after which a queue of messages counts as stuck. Fewer are normal during a move.
	stuckAfter = 3
)

// problemScan tracks the objects that have paused or permanently failed jobs. It reads the jobs directly from storage without
// loading the objects, and rescans an object only if the object has changed.
type problemScan struct {
	mu     sync.Mutex
	next   time.Time // when to scan again
	after  id.Object // where the next scan begins
	before map[id.Object]Problems
	now    map[id.Object]Problems // results of the current round, up to the object in the after field
	found  map[id.Object]Problems // the entries of before and now that have a problem; read-only

	instances instanceScan
}

// Problems summarizes an object's jobs that need an operator's attention.
type Problems struct {
	Paused bool // jobs are waiting to be resumed; if so, failed jobs are not counted

	Failed int       // number of permanently failed jobs
	Since  time.Time // when the first job failed

	Stuck *StuckQueue // a queue whose first message keeps failing or has failed permanently, or nil; not counted in Failed

	incarnation, sequence uint64 // the commit that was scanned
}

func (p *Problems) any() bool { return p.Failed > 0 || p.Paused || p.Stuck != nil }

// StuckQueue describes a queue of messages that makes no progress.
type StuckQueue struct {
	Job    string // the name of the delivery job
	Length int
	GaveUp bool
}

// Problems returns the objects on this station that have paused or permanently failed jobs, or stuck messages. The scan is incremental,
// so the result can be out of date. After an error, the result is incomplete. The caller must not modify the result.
func (a *Admin) Problems(ctx context.Context) (map[id.Object]Problems, error) {
	return a.problems.list(ctx, a)
}

// list runs a scan if one is due and returns the objects in which problems have been found so far.
func (f *problemScan) list(ctx context.Context, a *Admin) (map[id.Object]Problems, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var err error
	if began := time.Now(); !began.Before(f.next) {
		err = errors.Join(f.scan(ctx, a), f.instances.scan(ctx, a, time.Now().Add(scanTime)))
		f.found = map[id.Object]Problems{}
		for _, seen := range []map[id.Object]Problems{f.before, f.now, f.instances.watched} {
			for object, s := range seen {
				f.found[object] = s
				if !s.any() {
					delete(f.found, object)
				}
			}
		}
		f.next = time.Now().Add(max(scanPause, scanShare*min(time.Since(began), scanTime))) // storage may have hung
	}
	return f.found, err
}

// scan visits the objects after f.after, until none are left or scanTime has elapsed.
func (f *problemScan) scan(ctx context.Context, a *Admin) error {
	end := time.Now().Add(scanTime)
	if f.now == nil {
		f.now = map[id.Object]Problems{}
	}
	for {
		page, err := a.Store.Objects(ctx, storage.ObjectsQuery{After: f.after, Limit: storage.MaxPage})
		if err != nil {
			return err
		}
		for i := range page {
			if time.Now().After(end) {
				return nil
			}
			if page[i].Object.IsInstance() {
				f.after = instance.Past(page[i].Object.Script())
				continue
			}
			if err := f.scanObject(ctx, a, &page[i]); err != nil {
				return err
			}
			f.after = page[i].Object
		}
		if len(page) < storage.MaxPage {
			f.before, f.now, f.after = f.now, nil, ""
			return nil
		}
	}
}

// scanObject finds the problems of an object that runs on this station. Objects that have not changed are not read again.
func (f *problemScan) scanObject(ctx context.Context, a *Admin, o *storage.ObjectInfo) error {
	if o.Due == 0 || a.Elsewhere(o.Object) != "" || a.checkActive(ctx, o.Object) != nil {
		return nil //nolint:nilerr // such an object runs no jobs
	}
	seen := f.before[o.Object]
	if seen.incarnation != o.Incarnation || seen.sequence != o.Sequence {
		var err error
		seen, err = a.readProblems(ctx, o)
		if errs.Is(err, errs.Corrupt) { // calls to the object report the damage; keep scanning the other objects
			err = nil
		}
		if err != nil {
			return err
		}
	}
	f.now[o.Object] = seen
	return nil
}

// readProblems reads an object's problems from storage.
func (a *Admin) readProblems(ctx context.Context, o *storage.ObjectInfo) (p Problems, err error) {
	p = Problems{incarnation: o.Incarnation, sequence: o.Sequence}
	if o.Due == storage.Held { // an operator may have canceled all jobs instead of resuming them
		first := storage.StateQuery{Object: o.Object, Prefix: keyspace.Reserved, Limit: 1}
		_, err = a.eachJob(ctx, first, func(j *jobs.Job) bool {
			p.Paused = !j.GaveUp // waiting jobs precede failed ones
			return false
		})
		return p, err
	}
	err = a.eachFailedJob(ctx, o.Object, func(j *jobs.Job) {
		if j.Delivers() {
			return
		}
		p.Failed++
		if p.Failed == 1 {
			p.Since = j.Due
		}
	})
	if err == nil {
		p.Stuck, err = a.stuckQueue(ctx, o.Object)
	}
	return p, err
}

// stuckQueue returns one of an object's stuck queues, preferably one that has failed permanently, or nil.
func (a *Admin) stuckQueue(ctx context.Context, object id.Object) (stuck *StuckQueue, err error) {
	lengths, err := a.queueLengths(ctx, object)
	if err != nil || len(lengths) == 0 {
		return nil, err
	}
	q := storage.StateQuery{Object: object, Prefix: keyspace.Reserved, Limit: math.MaxInt}
	_, err = a.eachJob(ctx, q, func(j *jobs.Job) bool {
		if j.Delivers() && (j.GaveUp || j.Failed >= stuckAfter) { // failed jobs come last
			stuck = &StuckQueue{Job: j.Name, Length: lengths[j.Name], GaveUp: j.GaveUp}
		}
		return true
	})
	return stuck, err
}
