package scheduler

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	standInTime = 15 * time.Second // how far a stand-in is postponed, and therefore how late it runs after a crash
	renewTime   = 5 * time.Second  // how long before its due time a stand-in is postponed

	// The pause after a batch is chunkPause, or streamPause for each slot that the script holds if that is longer. A script therefore
	// gets at most 1,000 batches a second.
	chunkPause   = 100 * time.Millisecond
	streamPause  = time.Millisecond
	chunkBytes   = 64 << 10 // a batch ends with the item that reaches this size
	itemOverhead = 32       // bytes that each item adds to that size
)

var (
	errGone      = errors.New("the job was canceled or replaced, or its object has moved")
	errPostponed = errors.New("the object could not process the response in time")
)

// LongRequest is one attempt of a long request, whose stand-in is stored; see jobs.Job.StandIn. It is not safe for concurrent use.
type LongRequest struct {
	Job     jobs.Job // as it was before the attempt
	Request *outgoing.Request

	s       *Scheduler
	object  id.Object
	run     *run
	standIn jobs.Job // as it is stored
}

func (l *LongRequest) send(ctx context.Context) {
	if l.s.Simulate != nil {
		l.s.Simulate(l)
		return
	}
	response, err := l.pump(ctx)
	l.Finish(ctx, response, err)
}

// pump sends the request and applies its stream in batches. If it returns an error, it has closed the connection.
func (l *LongRequest) pump(ctx context.Context) (response outgoing.Response, err error) {
	if await := l.s.Courier.awaitReplica; await != nil { // otherwise, a failover could lose the stand-in and repeat the request
		if err := await(ctx, l.object); err != nil {
			return l.Job.ErrorResponse("the request was not sent: " + errs.From(err).Text()), nil
		}
	}
	ctx, abort := context.WithCancel(ctx)
	defer abort()
	items, ended := l.start(ctx)
	renew := time.NewTimer(l.untilRenewal())
	defer renew.Stop()
	var batch []outgoing.Item
	var pause <-chan time.Time // nil if the next batch may start
	for size := 0; err == nil && (ended != nil || size > 0); {
		more := items
		if size >= chunkBytes { // the server has to wait
			more = nil
		}
		select {
		case item := <-more:
			batch = append(batch, item)
			size += itemOverhead + len(item.Event) + len(item.Data)
		case response = <-ended:
			ended, pause = nil, nil
		case <-pause:
			pause = nil
		case <-l.run.changed:
			err = onNewStack(func() error { return l.Check(ctx) })
		case <-renew.C:
			err = onNewStack(func() error { return l.Check(ctx) })
			renew.Reset(l.untilRenewal())
		}
		if err != nil || size == 0 || pause != nil {
			continue
		}
		err = onNewStack(func() error { return l.Apply(ctx, batch) })
		if errors.Is(err, errPostponed) && ctx.Err() == nil && time.Since(l.run.Started) < l.Request.TimeLimit() {
			err, pause = nil, time.After(firstPause)
			continue
		}
		batch, size = nil, 0
		pause = time.After(max(chunkPause, streamPause*time.Duration(l.s.longSlots.heldBy(l.object))))
	}
	return response, err
}

// onNewStack calls f in a goroutine of its own. A call into the kernel would otherwise leave each open request with a large stack,
// which costs a seventh of its memory.
func onNewStack(f func() error) error {
	result := make(chan error)
	go func() { result <- f() }()
	return <-result
}

// untilRenewal returns the time until Check must postpone the stand-in, or try that again. The upper bound guards against clock changes.
func (l *LongRequest) untilRenewal() time.Duration {
	return min(max(l.standIn.Due.Sub(l.s.Kernel.Now())-renewTime, firstPause), standInTime-renewTime)
}

// start sends the request in the background. The response arrives after the last item.
func (l *LongRequest) start(ctx context.Context) (<-chan outgoing.Item, <-chan outgoing.Response) {
	items, ended := make(chan outgoing.Item), make(chan outgoing.Response, 1)
	if l.Job.Chunk != "" {
		l.Request.Stream = func(item outgoing.Item) {
			if ctx.Err() != nil { // once an item has been dropped, no later one may pass
				return
			}
			select {
			case items <- item:
			case <-ctx.Done():
			}
		}
	}
	go func() { ended <- l.s.Outgoing.Do(ctx, l.Request) }()
	return items, ended
}

// Check returns an error if the stand-in is no longer stored on this station. It postpones the stand-in if necessary.
func (l *LongRequest) Check(ctx context.Context) (err error) {
	found, next, now := false, l.standIn, l.s.Kernel.Now()
	if next.Due.Sub(now) > renewTime {
		err = l.s.Kernel.View(ctx, l.object, func(_ context.Context, tx kernel.Tx) error {
			_, found = jobs.Lookup(tx.Get, next.Key(), next.RunKey())
			return nil
		})
	} else {
		next.Reschedule(now.Add(standInTime))
		found, err = l.s.ChangeJob(ctx, l.object, &l.standIn, func(jobs.Job) (*jobs.Job, storage.Entry) { return &next, storage.Entry{} })
	}
	switch {
	case err == nil && found:
		l.standIn = next
	case err == nil, errs.Is(err, errs.NotFound), !l.s.IsHome(l.object):
		return errGone
	}
	return nil // after any other error, the next check tries again
}

// Apply passes a nonempty batch to the chunk function. A batch that has committed cannot run again, because it changes the stand-in.
//
// Batches bypass Scheduler.call. They are never repeated after a crash, so the running log need not list them.
func (l *LongRequest) Apply(ctx context.Context, batch []outgoing.Item) error {
	release, ok := l.s.callbacks.Acquire(ctx, callbackShares(l.object)...)
	if !ok {
		return errPostponed
	}
	defer release()
	ctx, cancel := context.WithCancel(ctx) // as Invoke requires
	defer cancel()
	c := model.JobCall(l.object, l.run.RequestID, &l.standIn, func() {})
	c.Job.Run, c.Job.Items = l.Job.Chunk, batch
	c.Deadline = time.Now().Add(l.s.Kernel.Limits.MaxTime)
	_, err := l.s.Kernel.Invoke(ctx, c)
	switch {
	case err == nil && c.Job.Began:
		l.standIn.Batches++
		l.s.counts.batches.Add(1)
		return nil
	case err == nil:
		return errGone
	case c.Job.StaysScheduled(err), migration.Blocked(err):
		if !l.s.IsHome(l.object) {
			return errGone
		}
		return errPostponed
	}
	return fmt.Errorf("the function %s failed: %s", l.Job.Chunk, errs.From(err).Text())
}

// Finish records the attempt's outcome, which is either a response or an error from Check or Apply. Unless the request is retried or
// was canceled, Finish runs the done function.
func (l *LongRequest) Finish(ctx context.Context, response outgoing.Response, err error) {
	s, j := l.s, &l.Job
	if errors.Is(err, errGone) || ctx.Err() != nil { // a stopping station may have dropped items, so the stand-in is the outcome
		s.runs.finish(l.run, false, nil)
		return
	}
	if err == nil && response.BodyError != "" && response.Failure() == "" {
		err = errors.New(response.BodyError)
	}
	var after *jobs.Job
	if err != nil {
		response = j.ErrorResponse(err.Error())
		after = new(j.Ended(s.Kernel.Now(), response))
	} else {
		after = j.WithResponse(s.Kernel.Now(), response)
	}
	failed := failureOf(&response)
	note := noteOf(j, after, failed, l.run.RequestID)
	s.outcomes.add(time.Now(), l.object, j, after, response.Status, failed)
	stored, err := s.record(ctx, l.object, &l.standIn, func(jobs.Job) (*jobs.Job, storage.Entry) { return after, note })
	s.runs.finish(l.run, stored, failed)
	if err != nil {
		s.Log.Debug("cannot record the result of a long request, so it counts as interrupted", "object", l.object, "error", err)
		return
	}
	if !stored || after.Response == nil || ctx.Err() != nil {
		return
	}
	if release, ok := s.callbacks.Acquire(ctx, callbackShares(l.object)...); ok {
		defer release()
		s.runOne(ctx, l.object, *after, l.run.Started, func() {}) // if it cannot run now, it waits like any other job
	}
}

// abandon logs that a long request has lost its connection, and makes its done function due.
func (s *Scheduler) abandon(ctx context.Context, object id.Object, job *jobs.Job) progress {
	found, err := s.ChangeJob(ctx, object, job, func(j jobs.Job) (*jobs.Job, storage.Entry) {
		next := j.Ended(j.Due, *j.Response)
		note := noteOf(&j, &next, failureOf(j.Response), id.NewRequest())
		note.Message = "request interrupted"
		return &next, note
	})
	if err != nil {
		return stuck
	}
	if found {
		s.counts.interrupted.Add(1)
	}
	return done
}
