package kernel

import (
	"context"
	"errors"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
)

// task is one thing to do between two others: a call, or some work of the kernel.
type task struct {
	ctx        context.Context // the caller's; ends the wait, and a call that has begun goes on to the deadline
	deadline   time.Time       // the deadline
	call       *model.Call
	work       func(ctx context.Context, o *object) (*pending, error) // instead of call; it finds the object live
	object     *object                                                // whose mailbox it is in
	caller     *object                                                // whose running call waits for it; nil where that is none of this station
	data       bool                                                   // work changes the object's data, as a call may
	memoryOnly bool                                                   // work takes what is in memory, and leaves a cold object cold
	rank       rank

	passesLock bool // runs while the write lock is held, although data is set
	exclusive  bool // waits for the write lock, although data is not set

	ended    chan struct{} // closed once it has run; nil if it runs on its caller's goroutine
	queuedAt time.Time     // into the queue

	// Set by the run.
	source      Source // that ran; none if the task did not begin
	result      model.Result
	err         error
	barrier     *pending // must be durable before anything of this leaves; nil if nothing must
	wrote       bool     // gate is this task's own commit
	saved       bool     // that commit changes state, files or jobs, and not only the log
	cannotRetry bool     // see transaction.reached
	external    bool     // see transaction.external
	uploads     []string // uploads that the script made
	leftMailbox bool     // it gave up its turn before it ended
	release     func()   // gives up the turn that it has taken again; nil if it has none
	writer      bool     // it has returned to the mailbox in order to write
	retries     int      // how often it had to run again

	refusedEmails []string // see transaction.unsent

	memo            model.Memo
	releaseResponse func() // gives back the room of its answer, see Dispatcher.leave; nil for none
}

// rank says what goes first in a mailbox.
type rank int

const (
	rankNew      rank = iota // calls, and what takes its place among them
	rankResumed              // calls that have begun, and take their turn again
	rankInternal             // the station's own work: whoever mends a busy object must not stand behind its calls
)

// between does the work of a task between two calls of an object, for so long at most.
func (o *object) between(ctx context.Context, most time.Duration, t *task) error {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	t.ctx = ctx
	t.deadline, _ = ctx.Deadline()
	return o.do(t)
}

// writes reports whether the task may change the object's data.
func (t *task) writes() bool { return t.call != nil || t.data }

// wait waits for c, and says why it gave up, where the task's time ended first or its caller went away.
func (t *task) wait(c <-chan struct{}) error { return waitUntil(t.ctx, t.deadline, c) }

func waitUntil(ctx context.Context, due time.Time, c <-chan struct{}) error {
	select {
	case <-c:
		return nil
	default: // without a timer
	}
	timer := time.NewTimer(time.Until(due))
	defer timer.Stop()
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return context.DeadlineExceeded
	}
}

// startContext gives the context in which the task waits for what it needs to begin. A call that runs again has begun: it goes on
// though its caller has gone away.
func (t *task) startContext() context.Context {
	if t.retries > 0 {
		return context.WithoutCancel(t.ctx)
	}
	return t.ctx
}

// expired says why the task may not begin any more; nil while it may.
func (t *task) expired() error {
	if err := t.startContext().Err(); err != nil {
		return err
	}
	if !time.Now().Before(t.deadline) {
		return context.DeadlineExceeded
	}
	return nil
}

// grace is how long beyond its deadline a call that failed may wait until storage has what it logged. Without
// it no call that timed out could be answered with its own error.
const grace = time.Second

// awaitDurable gives the error of a task that has run, once what it depends on is durable.
func (t *task) awaitDurable() error {
	if t.barrier == nil {
		return t.err
	}
	ctx, due := t.ctx, t.deadline
	if t.err != nil {
		ctx, due = context.Background(), due.Add(grace)
	}
	late := waitUntil(ctx, due, t.barrier.done) != nil
	switch {
	case late && t.err != nil:
		return errs.Wrap(errs.Unavailable, "kernel", t.err, "The call failed and changed nothing, and what it logged was not acknowledged in time; try again.")
	case late && t.wrote:
		return errs.New(errs.Unknown, "", "The storage did not acknowledge the change in time; it may or may not be stored.")
	case late:
		return errs.New(errs.Unavailable, "storage_slow", "The storage did not acknowledge in time what this answer depends on; try again.")
	case t.barrier.err == nil:
		return t.err
	case t.err != nil:
		return notLogged(errors.Join(t.barrier.err, t.err))
	case t.wrote:
		return t.barrier.err
	}
	return errs.Wrap(errs.Unavailable, "kernel", t.barrier.err, "What this answer depends on could not be stored; try again.")
}

func notLogged(err error) error {
	return errs.Wrap(errs.Unavailable, "kernel", err, "The call failed and changed nothing, and what it logged could not be stored; try again.")
}

// tooLate is the error of a task whose time ended before it ran, from the error of its context.
func tooLate(why error, message string) error {
	if errors.Is(why, context.DeadlineExceeded) {
		return errs.New(errs.Timeout, "", "%s", message)
	}
	return errs.Wrap(errs.Unavailable, "kernel", why, "The caller went away before the call ran.")
}
