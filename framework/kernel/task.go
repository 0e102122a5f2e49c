package kernel

import (
	"context"
	"errors"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
)

// task is a unit of work in a mailbox: a call, or a function that runs between calls.
type task struct {
	ctx        context.Context // the caller's context; it cancels waiting, but not a call that has started
	deadline   time.Time
	call       *model.Call
	work       func(ctx context.Context, o *object) (*pending, error) // runs if call is nil, with the state loaded
	object     *object                                                // the mailbox that has the task
	caller     *object                                                // the local object whose call waits for this one, or nil
	data       bool                                                   // work may change the object's data
	memoryOnly bool                                                   // work does not need a cold object to be loaded
	rank       rank

	passesLock bool // runs while the write lock is held, although data is set
	exclusive  bool // waits for the write lock, although data is not set

	ended    chan struct{} // closed once it has run; nil if it runs on its caller's goroutine
	queuedAt time.Time     // when it entered the queue

	// The remaining fields are set while the task runs.
	source      Source // the source that ran; zero if the call did not start
	result      model.Result
	err         error
	barrier     *pending // the commit that must be durable before the result is returned, or nil
	wrote       bool     // barrier is this task's own commit
	saved       bool     // that commit changes state, files or jobs, and not only the log
	cannotRetry bool     // see transaction.cannotRetry
	external    bool     // see transaction.external
	uploads     []string // uploads that the script created
	leftMailbox bool     // the call has detached at least once
	release     func()   // releases the mailbox after the call has reattached, or nil
	writer      bool     // it has returned to the mailbox in order to write
	retries     int      // number of times that the call was rerun

	refusedEmails []string // see transaction.refusedEmails

	memo            model.Memo
	releaseResponse func() // undoes Dispatcher.reserveResponse, or nil
}

// rank is a task's priority in the mailbox. Higher ranks run first.
type rank int

const (
	rankNew      rank = iota // new calls, and tasks that queue in order with them
	rankResumed              // detached calls that reattach
	rankInternal             // the station's own work, so that a fix for a busy object does not wait behind its calls
)

// between runs a task's work between two calls, with the timeout most.
func (o *object) between(ctx context.Context, most time.Duration, t *task) error {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	t.ctx = ctx
	t.deadline, _ = ctx.Deadline()
	return o.do(t)
}

// writes reports whether the task may change the object's data.
func (t *task) writes() bool { return t.call != nil || t.data }

// wait waits for c. It returns an error if the task's deadline passes or its context ends first.
func (t *task) wait(c <-chan struct{}) error { return waitUntil(t.ctx, t.deadline, c) }

func waitUntil(ctx context.Context, due time.Time, c <-chan struct{}) error {
	select {
	case <-c:
		return nil
	default: // the fast path above avoids a timer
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

// startContext returns the context in which the task waits to start. A rerun has already started, so it continues even
// if its caller has gone.
func (t *task) startContext() context.Context {
	if t.retries > 0 {
		return context.WithoutCancel(t.ctx)
	}
	return t.ctx
}

// expired returns an error if it is too late to start the task.
func (t *task) expired() error {
	if err := t.startContext().Err(); err != nil {
		return err
	}
	if !time.Now().Before(t.deadline) {
		return context.DeadlineExceeded
	}
	return nil
}

// grace is how long past its deadline a failed call may wait for its log entries to become durable. Without it, a call
// that timed out could never return its own error.
const grace = time.Second

// awaitDurable waits until a finished task's barrier is durable, and returns the task's error.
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
		return errs.Wrap(errs.Unavailable, "kernel", t.err,
			"The call failed and changed nothing, and what it logged was not acknowledged in time; try again.")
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
	return errs.Wrap(errs.Unavailable, "kernel", err,
		"The call failed and changed nothing, and what it logged could not be stored; try again.")
}

// tooLate converts the context error of a task that never ran into an error for its caller.
func tooLate(why error, message string) error {
	if errors.Is(why, context.DeadlineExceeded) {
		return errs.New(errs.Timeout, "", "%s", message)
	}
	return errs.Wrap(errs.Unavailable, "kernel", why, "The caller went away before the call ran.")
}
