package kernel

import (
	"context"
	"slices"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// The write lock lets a call detach from the mailbox without risking a conflict. A task that runs in the mailbox
// excludes all other tasks and needs no lock. A detached call that holds the lock (object.lock) excludes only writers:
// the mailbox keeps writers queued and runs the remaining tasks.

// LockForWrite implements model.Object.
func (tx *transaction) LockForWrite() error {
	began := time.Now()
	if err := tx.beginWrite(); err != nil {
		return err
	}
	tx.ExcludeWait(began)
	if !tx.o.d.Store.Up() {
		return storageDown() // fail now, while the client can still safely retry
	}
	if err := tx.checkCondition(); err != nil {
		return err
	}
	tx.locked, tx.lockedEarly = true, true
	return nil
}

// beginWrite waits until the call runs in the mailbox and no other call holds the write lock. It returns
// model.ErrRetry if the object has changed since the call began. Any error ends the call.
func (tx *transaction) beginWrite() error {
	if err := tx.detachIfLocked(); err != nil {
		return err
	}
	return tx.ensureAttached(true)
}

// detachIfLocked detaches a call that is about to write while another call holds the write lock. The detached call then
// waits for the lock in reattach.
func (tx *transaction) detachIfLocked() error {
	o := tx.o
	o.mu.Lock()
	locked := o.lock != nil
	o.mu.Unlock()
	if tx.detached != nil || !locked {
		return nil
	}
	return tx.detach(detachment{waits: true, must: true})
}

// writes reports whether the finished call has to wait for the write lock. Log entries count as changes once the script
// reads its log, but a call that only reads and logs never waits for another call's HTTP request.
func (tx *transaction) writes() bool {
	if !tx.changes() {
		return false
	}
	o := tx.o
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.lock == nil || !o.lock.sideEffects || tx.changesData()
}

// wantsLock reports whether the call acquires the write lock on detaching: the call must not be rerun, or has already been rerun.
func (tx *transaction) wantsLock() bool {
	return tx.locked || tx.task.retries > 0 && tx.task.writer
}

// blocks reports whether the write lock keeps a task in the queue. Jobs and messages always count as writers. Other calls are
// allowed to start, and wait only if they try to write. The caller holds o.mu.
func (o *object) blocks(t *task) bool {
	return o.lock != nil && (t.exclusive || t.data && !t.passesLock || t.call != nil && (t.call.Job != nil || t.call.Message != nil))
}

// firstRunnable returns the index of the first queued task that is not blocked, or -1. The caller holds o.mu.
func (o *object) firstRunnable() int {
	return slices.IndexFunc(o.queue, func(t *task) bool { return !o.blocks(t) })
}

// quiesce waits until no call holds the object's write lock, and storage has processed the object's commits.
func (d *Dispatcher) quiesce(ctx context.Context, name id.Object) error {
	wait := func(ctx context.Context, o *object) (*pending, error) { return nil, o.awaitDrained(ctx) }
	return d.onMailbox(ctx, name, task{rank: rankInternal, exclusive: true, memoryOnly: true, work: wait})
}

// outcomeUnknown returns the error for a call that caused an external side effect and then could not finish.
func outcomeUnknown(cause error) error {
	if errs.Is(cause, errs.Unknown) {
		return cause
	}
	return errs.Wrap(errs.Unknown, "kernel", cause,
		"The call sent a request or changed another object, and then could not finish. Changes to its own object were not saved. "+
			"Check what took effect before you retry.")
}
