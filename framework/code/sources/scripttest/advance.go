package scripttest

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// clock is a test's time. Neither the expiration of keys nor the set of jobs that run may depend on the machine's speed.
type clock struct {
	ahead   time.Duration // how far Advance has moved the clock
	stopped time.Time     // the time while Advance runs; otherwise zero
	keyTime time.Time     // the time for keys, which only Advance moves
}

// Now implements model.TestStation.
func (c *clock) Now() time.Time {
	if !c.stopped.IsZero() {
		return c.stopped
	}
	return time.Now().Add(c.ahead)
}

// Advance implements model.TestStation. It has no deadline of its own, because the test's VM checks its time limit after each job.
func (s *station) Advance(d time.Duration) error {
	ctx := s.ctx
	return s.outside(ctx, func() error {
		s.stopped, s.failure = s.Now(), nil
		defer func() { s.ahead, s.stopped = time.Until(s.stopped), time.Time{} }() // after a failure, the clock stays at that job's time
		until, keysUntil := s.stopped.Add(d), s.keyTime.Add(d)
		if err := s.runJobs(ctx, until, keysUntil); err != nil {
			return err
		}
		s.stopped, s.keyTime = until, keysUntil
		return nil
	})
}

// runJobs moves the clock from one due time to the next, and has a scheduler do the work that is due.
func (s *station) runJobs(ctx context.Context, until, keysUntil time.Time) error {
	mock := &sender{station: s}
	jobs := scheduler.New(scheduler.Options{
		Unthrottled: true,
		Simulate:    func(l *scheduler.LongRequest) { s.openStream(l, mock.Do(ctx, l.Request)) },
	})
	jobs.Attach(scheduler.Dependencies{
		Queue: scheduler.Queue{Kernel: s.kernel}, Store: s.store, Outgoing: mock, Log: s.kernel.Log,
		Courier: &scheduler.Courier{Kernel: s.kernel, Instances: s.instances},
		IsHome:  func(id.Object) bool { return true }, MaintainInstance: s.instances.Maintain,
	})
	plan := func(ctx context.Context, tx kernel.Tx) error { return tx.PlanSchedules(ctx) }
	err := s.kernel.UpdateJobs(ctx, s.call.Object, model.Normal, plan)
	for last := uint64(until.UnixMicro()); err == nil; {
		object, due := s.firstDue()
		streams := len(s.streams) > 0 && (object == "" || s.streams[0].due <= due)
		if streams {
			due = s.streams[0].due
		}
		if due == 0 || due > last {
			break
		}
		began, scripted := time.Now(), s.scripted
		at := time.UnixMicro(int64(due))
		s.stopped = slices.MaxFunc([]time.Time{s.stopped, at}, time.Time.Compare)
		if at.After(s.keyTime) {
			s.keyTime = slices.MinFunc([]time.Time{at, keysUntil}, time.Time.Compare)
		}
		var refused error
		if streams {
			s.stepStream()
		} else {
			refused = s.runJob(ctx, jobs, mock, object, last)
		}
		if err = cmp.Or(s.failure, refused, s.runCleanups()); err == nil {
			err = s.test.Script.AfterJob(time.Since(began) - (s.scripted - scripted))
		}
	}
	return err
}

// runJob does an object's next due work. last is the time at which Advance ends, in Unix microseconds.
func (s *station) runJob(ctx context.Context, jobs *scheduler.Scheduler, mock *sender, object id.Object, last uint64) error {
	due := s.due[object]
	j, some, err := jobs.RunNext(ctx, object)
	if !some && s.due[object] == due { // a key expires after the time for keys, but a job may still be due by last
		s.due[object] = max(last, due+1)
	}
	if j != nil && j.Sends() && j.Send != nil {
		if next := j.WithResponse(s.stopped, mock.response); next != nil && next.GaveUp {
			return errs.New(errs.Script, "", "the request to %s failed: %s", j.Send.URL, next.Error)
		}
	}
	return err
}

// firstDue returns the object with the earliest due time, or "" if no object has one.
func (s *station) firstDue() (first id.Object, at uint64) {
	for object, due := range s.due {
		if due != 0 && (first == "" || due < at || due == at && object < first) {
			first, at = object, due
		}
	}
	return first, at
}

// jobFailure returns the error with which a failed call ends Advance, or nil if the call is neither a job nor a message.
func (s *station) jobFailure(c *model.Call, e *errs.Error) error {
	switch {
	case c.Job == nil && c.Message == nil:
		return nil
	case c.Object == s.call.Object:
		return e
	case c.Job != nil:
		return errs.New(errs.Script, "", "the job %s of the object '%s' failed: %s", c.Job.Run, c.Object, e.Text())
	}
	return errs.New(errs.Script, "", "the message %s to the object '%s' failed: %s", c.Message.Run, c.Object, e.Text())
}

// answer passes a request to the test's mock function.
func (s *station) answer(r *outgoing.Request) (response outgoing.Response, err error) {
	err = s.inside(func() error {
		response, err = s.test.Script.Answer(r)
		return err
	})
	return response, err
}

// Fetch implements model.TestStation.
func (s *station) Fetch(r *outgoing.Request) (outgoing.Response, error) {
	response, err := s.answer(r)
	if err != nil {
		s.fail(err)
	}
	return response, err
}

// sender is the scheduler.Sender of a test. If the mock function fails, so does Advance.
type sender struct {
	station  *station
	response outgoing.Response // the latest one
}

// Do implements scheduler.Sender.
func (m *sender) Do(_ context.Context, r *outgoing.Request) outgoing.Response {
	var err error
	if m.response, err = m.station.answer(r); err != nil {
		m.station.failure, m.response = err, outgoing.Response{URL: r.URL.String(), Error: errs.From(err).Text()}
	}
	return m.response
}

// Mail implements scheduler.Sender.
func (m *sender) Mail(_ context.Context, mail *outgoing.Mail, _ string) error {
	s := m.station
	s.failure = s.inside(func() error { return s.test.Script.Mail(mail) })
	return s.failure
}
