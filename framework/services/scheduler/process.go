package scheduler

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/internal/retryable"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// progress describes how far an object got with its due jobs. Higher values are worse.
type progress int

const (
	done              progress = iota // all jobs ran
	later                             // some jobs cannot run now
	held                              // some jobs wait for a slot; see share
	stuck                             // no job could run
	maintenanceFailed                 // MaintainInstance failed
	away                              // this station is not the object's home, or cannot confirm that it is
)

// process runs an object's due jobs and sets its next alarm. It calls leave before each job function.
func (s *Scheduler) process(ctx context.Context, object id.Object, leave func()) {
	began := time.Now()
	some, how := s.runDue(ctx, object, leave)
	var next time.Time
	if how == held { // the object's due time is that of the waiting job, so it says nothing about later ones
		next = s.nextAfter(ctx, object, began)
	}
	waiting := 0
	for _, slots := range []*share{s.functionSlots, s.sendSlots, s.longSlots} {
		if how != held {
			slots.forget(object)
		}
		waiting += slots.usage().Waiting
	}
	s.change(object, func(a *alarm) {
		now := time.Now()
		a.busy, a.held = false, how == held
		switch {
		case a.woken || how == done && (some || a.moved || a.due.After(now)): // any job that is due now is new
			a.after, a.pause = time.Time{}, 0
			if a.held { // its due time stays in the past, so it would use up the shared limit
				a.after = now.Add(time.Second / repeats).Round(0)
			} else if some && a.due.Before(now.Add(soon)) && !a.due.IsZero() {
				a.after = now.Add(s.repeats.Reserve().Delay()).Round(0)
			}
			return
		case how == held:
			a.pause = min(max(heldPause*time.Duration(waiting), firstPause), lastPause)
			if !next.IsZero() {
				a.pause = min(a.pause, next.Sub(now))
			}
		case how == away || how == later:
			a.pause = firstPause
		default: // also back off if nothing was due after all
			a.woken = how == maintenanceFailed // an instance with paused jobs has no due time
			a.pause = min(max(2*a.pause, firstPause), lastPause)
		}
		a.after = now.Add(a.pause).Round(0) // strip the monotonic reading, because a.due has none either
	})
}

// maxWaiting limits how many of an object's jobs can wait for other servers concurrently.
const maxWaiting = 20

// runDue runs an object's due jobs in order, and reports whether any jobs or expired keys were due. While a job is waiting for
// another server, runDue starts the next job.
func (s *Scheduler) runDue(ctx context.Context, object id.Object, leave func()) (some bool, how progress) {
	if !s.IsHome(object) {
		return false, away
	}
	if object.IsInstance() {
		worked, err := s.MaintainInstance(ctx, object)
		if awaitsRepair(err) {
			return false, later
		}
		if err != nil { // the jobs can still run
			s.Log.Debug("an instance's index update or cleanup was postponed", "object", object, "error", err)
			defer func() { how = max(how, maintenanceFailed) }()
		}
		defer func() { some = some || worked }()
	}
	if s.NoJobs {
		return false, done
	}
	due, swept, err := s.DueJobs(ctx, object)
	if err != nil {
		s.Log.Debug("jobs postponed", "object", object, "error", err)
		if kernel.IsQueueTimeout(err) || awaitsRepair(err) { // neither is a reason to back off
			return false, later
		}
		return false, stuck
	}
	var waiting []<-chan progress
	defer func() {
		for _, end := range waiting {
			how = max(how, <-end)
		}
	}()
	functionsHeld := false // keeps the functions in order
	for i, j := range due {
		var now progress
		if len(waiting) == maxWaiting {
			how = max(how, <-waiting[0])
			waiting = waiting[1:]
		}
		switch {
		case ctx.Err() != nil:
			return true, stuck
		case s.sends.holds(object, j.Name): // an older job with this name has to finish first
			now = later
		case s.runningLog.ranBefore(object, j.Key()):
			return true, s.interrupted(ctx, object, &j)
		case j.Open || j.Restored:
			now = s.abandon(ctx, object, &j)
		case j.Sends():
			now = s.send(ctx, object, j)
		case functionsHeld || !s.functionSlots.acquire(object, 1):
			functionsHeld, now = true, held
		default:
			leave()
			end, waits := make(chan progress, 1), make(chan struct{})
			go func() {
				result := s.runOne(ctx, object, j, time.Time{}, sync.OnceFunc(func() { close(waits) }))
				s.functionSlots.release(object, 1)
				end <- result
			}()
			select {
			case now = <-end:
			case <-waits:
				waiting = append(waiting, end)
			}
		}
		if now == away || now == stuck && i == 0 {
			return true, now
		}
		if now == stuck {
			return true, later
		}
		how = max(how, now)
	}
	return swept || len(due) > 0, how
}

// RunNext does an object's next due work, including at most one job, and waits for it. Script tests call it instead of Run, after
// setting s.Options. It returns the job that it ran, if any, and reports whether anything was due. A job's failure is not an error.
func (s *Scheduler) RunNext(ctx context.Context, object id.Object) (ran *jobs.Job, some bool, err error) {
	if object.IsInstance() {
		if some, err = s.MaintainInstance(ctx, object); err != nil {
			return nil, false, err
		}
	}
	due, swept, err := s.firstDue(ctx, object, 1)
	switch {
	case err != nil || len(due) == 0:
		return nil, some || swept, err
	case due[0].Sends():
		s.send(ctx, object, due[0])
		s.running.Wait()
	default:
		s.runOne(ctx, object, due[0], time.Time{}, func() {})
	}
	return &due[0], true, nil
}

// awaitsRepair reports whether err lasts until an operator's command has finished, so that it must not use up attempts.
func awaitsRepair(err error) bool {
	codes := []string{model.StateLost, model.Restoring, model.InstanceDeleting, model.OldID}
	return err != nil && slices.Contains(codes, errs.From(err).Code)
}

// runOne calls a job's function and records any failure. started and waits are as in model.Job.
func (s *Scheduler) runOne(ctx context.Context, object id.Object, j jobs.Job, started time.Time, waits func()) progress {
	release, ok := s.isolate(ctx, &j)
	if !ok {
		return stuck
	}
	defer release()
	if started.IsZero() && !s.IsHome(object) { // once a job has started, moving the object waits for the job
		return away
	}
	now := s.runs.start(object, &j, id.NewRequest(), false)
	c := model.JobCall(object, now.RequestID, &j, waits)
	job := c.Job
	job.Started = started
	err := s.call(ctx, c)
	defer func() { s.runs.finish(now, !job.StaysScheduled(err), err) }() // after the job's outcome is stored
	switch {
	case err == nil:
		return done
	case !job.Began, migration.Blocked(err):
		s.Log.Debug("jobs postponed", "object", object, "job", j.Name, "error", err)
		return stuck
	case job.StaysScheduled(err):
		s.Log.Debug("job postponed", "object", object, "job", j.Name, "error", err)
		return later
	}
	_, failed := s.record(ctx, object, &j, func(j jobs.Job) (*jobs.Job, storage.Entry) {
		next := j.Again(s.Kernel.Now(), errs.From(err).Text(), 0)
		return &next, storage.Entry{}
	})
	if failed != nil {
		return stuck
	}
	return done
}

// isolate keeps a job that is suspected of crashing the station from running at the same time as another suspect. The caller must call
// release after the job has run. ok is false if ctx ends first.
func (s *Scheduler) isolate(ctx context.Context, j *jobs.Job) (release func(), ok bool) {
	if j.Killed == 0 {
		return func() {}, true
	}
	select {
	case s.alone <- struct{}{}:
	case <-ctx.Done():
		return nil, false
	}
	if j.Killed > 1 { // give the operator time to diagnose a station that crashes on every startup
		timeutil.Sleep(ctx, jobs.Wait(min(j.Killed, 4)))
	}
	return func() { <-s.alone }, true
}

// record stores the result of an attempt with ChangeJob. An unrecorded attempt would be repeated, so record retries while
// the object is locked or busy, or while storage is down. It makes at least one try, even if ctx is already done.
func (s *Scheduler) record(
	ctx context.Context, object id.Object, j *jobs.Job, change func(jobs.Job) (*jobs.Job, storage.Entry),
) (found bool, err error) {
	for {
		found, err = s.ChangeJob(context.WithoutCancel(ctx), object, j, change)
		again := retryable.Read(err) || retryable.Storage(err) // ChangeJob reads the job, then commits
		if !again || ctx.Err() != nil || !s.IsHome(object) {
			return found, err
		}
		if !kernel.IsQueueTimeout(err) {
			timeutil.Sleep(ctx, firstPause)
		}
	}
}

// call calls a job's function. A call that has started continues even if ctx ends.
func (s *Scheduler) call(ctx context.Context, c model.Call) error {
	return s.whileRunning(c.Object, c.Job.Key, c.Job.Name, func() error {
		s.starting <- struct{}{}
		old := sync.OnceFunc(func() { <-s.starting })
		defer old()
		defer time.AfterFunc(startingTime, old).Stop()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		c.Deadline = time.Now().Add(s.Kernel.Limits.MaxTime) // includes queueing time; the script still has the usual time limit
		_, err := s.Kernel.Invoke(ctx, c)
		return err
	})
}

// whileRunning calls work while the running log lists the job with the given key and name.
func (s *Scheduler) whileRunning(object id.Object, key, name string, work func() error) error {
	if err := s.runningLog.add(object, key); err != nil {
		return errs.Wrap(errs.Unavailable, "scheduler", err, "The station cannot record that the job has started.")
	}
	err := work()
	if failed := s.runningLog.remove(object, key); failed != nil {
		s.Log.Warn("cannot record that a job has ended", "object", object, "job", name, "error", failed)
	}
	return err
}

// interrupted updates a job to record that the station was killed while the job was running.
func (s *Scheduler) interrupted(ctx context.Context, object id.Object, job *jobs.Job) progress {
	_, err := s.ChangeJob(ctx, object, job, func(j jobs.Job) (*jobs.Job, storage.Entry) {
		next, note := j.Interrupted(time.Now()), storage.Entry{}
		if next.Key() != job.Key() {
			s.Log.Error("job suspended because the station was killed each time it ran",
				"object", object, "job", j.Name, "times", next.Killed)
			note = storage.Entry{
				Level:   storage.Error,
				Message: "job " + j.Name + " suspended because the station was killed each time it ran",
			}
		}
		return &next, note
	})
	if err != nil {
		return stuck
	}
	return done
}
