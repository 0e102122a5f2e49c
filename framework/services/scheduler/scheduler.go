// Package scheduler runs background jobs. It tracks when each object is due, calls job functions through the kernel,
// and sends the jobs' requests, emails and messages.
package scheduler

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/dbbasic/station/framework/internal/fairqueue"
	"github.com/dbbasic/station/framework/internal/sorted"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/internal/wiring"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	// At most maxActiveObjects are searched for due jobs at once. An object stops counting when a job function starts, which needs a slot
	// of its own, or when it has been blocked for activeTime.
	maxActiveObjects = 256
	activeTime       = 500 * time.Millisecond
	// At most maxStarting jobs can be within their first startingTime at once, so that a burst of jobs barely delays visitors.
	// Jobs that run longer than startingTime spend most of their time waiting.
	maxStarting  = 4
	startingTime = 10 * time.Millisecond
	// If an object's jobs cannot run, the scheduler backs off exponentially from firstPause to lastPause.
	firstPause = time.Second
	lastPause  = time.Minute
	// An object that waits for a slot is normally woken. It also checks by itself, after heldPause for each object that waits.
	heldPause = time.Millisecond
	// Objects that are due again within the "soon" interval share the "repeats" rate limit. The limit does not delay other objects.
	soon    = 100 * time.Millisecond
	repeats = 100 // per second
	// longestSleep bounds how late a job runs after a clock change or a system suspend.
	longestSleep = 10 * time.Second
	// The scheduler reads the due times up to horizon from storage, and does so again after half of that time. It keeps no alarm for an
	// instance that is due later, so that its memory use does not grow with the number of instances.
	horizon = 20 * time.Minute
)

// Options configures a Scheduler. All fields are optional.
type Options struct {
	// Owns limits the alarms to the objects for which it returns true. Call Moved when its results have changed.
	Owns func(id.Object) bool
	// NoJobs limits the scheduler to calling MaintainInstance for instances with marks, so that indexes stay up to date.
	NoJobs bool
	// RunningJobsFile is the file that records the running jobs, so that a job that repeatedly kills the station can be marked as failed.
	RunningJobsFile string
	// Grace is how long in-flight requests and emails are allowed to continue after the scheduler is stopped.
	Grace time.Duration
	// Unthrottled removes the pause between batches of messages.
	Unthrottled bool
	// Simulate takes over each long request, so that a script test can deliver it in simulated time.
	Simulate func(*LongRequest)
}

// Dependencies holds what a Scheduler needs to run jobs. It is separate from Options because the kernel needs the Scheduler first.
// All fields are required.
type Dependencies struct {
	Queue
	Store interface {
		Due(ctx context.Context, q storage.DueQuery) ([]storage.ObjectInfo, error)
		ReadFile(ctx context.Context, object id.Object, name string, from int64) (storage.File, io.ReadCloser, error)
	}
	// IsHome reports whether this station currently runs an object's jobs.
	IsHome func(object id.Object) bool
	// MaintainInstance does an instance's due work other than jobs, and reports whether there was any.
	MaintainInstance func(ctx context.Context, instance id.Object) (worked bool, err error)
	Outgoing         Sender
	Courier          *Courier
	Log              *slog.Logger
}

// Scheduler tracks when objects are due. Its alarms are only hints: the jobs in storage are authoritative.
type Scheduler struct {
	Options
	Dependencies

	mu         sync.Mutex
	objects    map[id.Object]*alarm // objects that have a due time
	order      sorted.Tree[*alarm]
	changed    chan struct{} // signaled when an alarm changes
	relist     chan struct{} // signaled by Moved
	running    sync.WaitGroup
	runs       *runs
	sends      sends
	outcomes   outcomes
	runningLog runningLog
	alone      chan struct{} // semaphore, held while running a job that is suspected of crashing the station
	starting   chan struct{} // semaphore for maxStarting
	repeats    *rate.Limiter

	functionSlots *share
	sendSlots     *share
	longSlots     *share
	deliveries    fairqueue.Semaphores
	callbacks     fairqueue.Semaphores
	largeBodies   fairqueue.Semaphores
	counts        struct{ batches, interrupted atomic.Uint64 } // see Stats
}

// alarm records when to check an object for due jobs.
type alarm struct {
	object id.Object
	since  time.Time     // when the alarm was created, such as at startup or when the jobs were resumed
	due    time.Time     // zero if nothing is due
	after  time.Time     // earliest time of the next check, for backoff
	pause  time.Duration // the current backoff
	busy   bool          // the object's jobs are running
	woken  bool          // check now, regardless of due
	held   bool          // a job waits for a slot
	moved  bool          // due has changed since the last check began
}

func (a *alarm) at() time.Time {
	if a.woken || a.due.Before(a.after) {
		return a.after
	}
	return a.due
}

func earlier(a, b *alarm) bool {
	return cmp.Or(a.at().Compare(b.at()), cmp.Compare(a.object, b.object)) < 0
}

// New returns a Scheduler that records due times. It runs no jobs until Run is called.
func New(o Options) *Scheduler {
	s := &Scheduler{
		Options:  o,
		objects:  map[id.Object]*alarm{},
		order:    sorted.NewTree(earlier),
		changed:  make(chan struct{}, 1),
		relist:   make(chan struct{}, 1),
		runs:     newRuns(),
		sends:    newSends(),
		outcomes: outcomes{of: map[outcomeKey][]sendOutcome{}},
		alone:    make(chan struct{}, 1),
		starting: make(chan struct{}, maxStarting),
		repeats:  rate.NewLimiter(repeats, 1),
	}
	s.functionSlots = newShare(maxFunctions, s.Wake)
	s.sendSlots = newShare(maxSends, s.Wake)
	s.longSlots = newShare(maxLong, s.Wake)
	return s
}

// Attach completes the Scheduler. Call it once, before any job runs. It panics if a dependency is missing.
func (s *Scheduler) Attach(d Dependencies) {
	wiring.Require(d)
	s.Dependencies = d
}

var _ kernel.Jobs = (*Scheduler)(nil)

// Due implements kernel.Jobs.
func (s *Scheduler) Due(object id.Object, at uint64) {
	s.runs.notify(object)
	distant := object.IsInstance() && at > uint64(time.Now().Add(horizon).UnixMicro())
	if distant || s.NoJobs && at != storage.DueNow { // see instance.Due
		at = 0
	}
	s.change(object, func(a *alarm) {
		before := a.due
		a.due = time.Time{}
		if at > storage.Held && at < jobs.FailedOnly {
			a.due = time.UnixMicro(int64(at))
		}
		if a.due.Equal(before) {
			return
		}
		a.moved = true
		if a.held { // the next work may need no slot
			a.woken, a.after = true, time.Time{}
		}
	})
}

// Wake implements kernel.Jobs.
func (s *Scheduler) Wake(object id.Object) {
	s.runs.notify(object)
	s.change(object, func(a *alarm) { a.woken, a.after, a.pause = true, time.Time{}, 0 })
}

// change applies f to an object's alarm, and removes the alarm if nothing is due.
func (s *Scheduler) change(object id.Object, f func(*alarm)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.objects[object]
	if a == nil {
		a = &alarm{object: object, since: time.Now()}
		s.objects[object] = a
	}
	s.order.Delete(a)
	f(a)
	switch {
	case a.busy:
	case a.due.IsZero() && !a.woken, s.Owns != nil && !s.Owns(object):
		delete(s.objects, object)
	default:
		s.order.Set(a)
	}
	timeutil.Wake(s.changed)
}

// next returns a due object's alarm and marks the alarm as busy. If no object is due, next returns nil and the time to wait.
func (s *Scheduler) next() (a *alarm, wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first, ok := s.order.Min()
	if !ok {
		return nil, longestSleep
	}
	if wait = time.Until(first.at()); wait > 0 {
		return nil, min(wait, longestSleep)
	}
	s.order.Delete(first)
	first.busy, first.woken, first.moved = true, false, false
	return first, 0
}

// Run runs due jobs until ctx ends, and returns once no job is running.
func (s *Scheduler) Run(ctx context.Context) {
	defer s.runningLog.close() //nolint:errcheck // the file's content is no longer needed
	defer s.running.Wait()
	if err := s.runningLog.open(s.RunningJobsFile); err != nil {
		s.Log.Error("cannot track running jobs; a job that crashes the station will be retried indefinitely", "error", err)
	}
	s.running.Go(func() { s.listLoop(ctx) })
	if !s.NoJobs {
		s.running.Go(func() { s.sweepStopped(ctx) })
	}
	free, looked := make(chan struct{}, maxActiveObjects), time.Now()
	for ctx.Err() == nil {
		now := time.Now()
		if isSetBack(looked, now) {
			s.Log.Info("the system clock was set back; recomputing schedules", "clock", now)
			s.wakeAll()
		}
		looked = now
		a, wait := s.next()
		if a == nil {
			timer := time.NewTimer(wait)
			select {
			case <-ctx.Done():
			case <-s.changed:
			case <-timer.C:
			}
			timer.Stop()
			continue
		}
		select {
		case free <- struct{}{}:
		case <-ctx.Done():
			return
		}
		s.running.Go(func() {
			leave := sync.OnceFunc(func() { <-free })
			defer leave()
			defer time.AfterFunc(activeTime, leave).Stop()
			s.process(ctx, a.object, leave)
		})
	}
}

// isSetBack reports whether the clock was set back by more than a minute between the two readings. Such a change would
// delay schedules by the same amount.
func isSetBack(before, now time.Time) bool {
	return now.Round(0).Before(before.Round(0).Add(-time.Minute)) // Round(0) strips the monotonic reading
}

// wakeAll wakes every object that has jobs.
func (s *Scheduler) wakeAll() {
	s.mu.Lock()
	all := slices.Collect(maps.Keys(s.objects))
	s.mu.Unlock()
	for _, object := range all {
		s.Wake(object)
	}
}

// Moved drops the alarms of the objects that have left this station, and reads the due times of those that have arrived.
func (s *Scheduler) Moved() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for object, a := range s.objects {
		if s.Owns(object) {
			continue
		}
		s.order.Delete(a)
		a.due = time.Time{}
		if !a.busy {
			delete(s.objects, object)
		}
	}
	timeutil.Wake(s.relist)
}

// listLoop reads the due times within the horizon from storage, again and again until ctx ends. It follows the wall clock, which can jump.
func (s *Scheduler) listLoop(ctx context.Context) {
	var listed time.Time
	for ctx.Err() == nil {
		now := time.Now().Round(0)
		if now.Sub(listed).Abs() < horizon/2 {
			select {
			case <-ctx.Done():
			case <-time.After(longestSleep):
			case <-s.relist:
				listed = time.Time{}
			}
			continue
		}
		err := s.eachDue(ctx, storage.Held, now.Add(horizon), func(o *storage.ObjectInfo) { s.found(o.Object, o.Due) })
		if err == nil {
			listed = now
		} else if ctx.Err() == nil {
			s.Log.Warn("cannot list the objects that have jobs; retrying", "error", err)
			timeutil.Sleep(ctx, firstPause)
		}
	}
}

// eachDue calls f for every object whose stored due time is above after, and not later than until.
func (s *Scheduler) eachDue(ctx context.Context, after uint64, until time.Time, f func(*storage.ObjectInfo)) error {
	for q := (storage.DueQuery{AfterDue: after + 1, Until: uint64(until.UnixMicro()), Limit: storage.MaxPage}); ; {
		page, err := s.Store.Due(ctx, q)
		if err != nil {
			return err
		}
		for i := range page {
			f(&page[i])
			q.AfterDue, q.After = page[i].Due, page[i].Object
		}
		if len(page) < q.Limit {
			return nil
		}
	}
}

// found is like Due, but for a time read from storage. It does not override a time that a commit has set in the meantime.
func (s *Scheduler) found(object id.Object, at uint64) {
	s.mu.Lock()
	a := s.objects[object]
	unknown := a == nil || a.due.IsZero()
	s.mu.Unlock()
	if unknown {
		s.Due(object, at)
	}
}
