package kernel

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/dbbasic/station/framework/outgoing"
)

// maxFetches limits the concurrent requests of one object, so that one slow server cannot use up all connections.
const maxFetches = 64

// Fetch implements model.Object.
func (tx *transaction) Fetch(ctx context.Context, r *outgoing.Request) (response outgoing.Response, err error) {
	began, sent := time.Now(), false
	var seen *pending
	if tx.detached != nil {
		seen = tx.detached.seen
	} else {
		seen = tx.o.latest // only the call in the mailbox may read this
	}
	tx.locked = tx.locked || tx.cannotRetry // after a nested change, the lock lets reads continue during any request
	job, locks := tx.task.call.Job, tx.wantsLock()
	late := tx.wait(func() {
		if job != nil && !locks { // the next job could not start anyway
			job.Waits()
		}
		// The request may reveal anything that the call has read, so that must be durable first.
		if err = seen.acknowledged(ctx); err != nil {
			return
		}
		response, sent = tx.o.send(ctx, r)
		err = tx.o.d.dryRun.errPendingRequest()
	})
	if sent && r.SideEffects {
		tx.cannotRetry, tx.external = true, true
	}
	tx.task.excludeWait(began)
	return response, errors.Join(late, err)
}

// excludeWait extends the call's deadline by the time since began, unless the caller has set the deadline.
func (t *task) excludeWait(began time.Time) {
	if t.call.Deadline.IsZero() {
		t.deadline = t.deadline.Add(time.Since(began))
	}
}

// send sends a request once the object has fewer than maxFetches in progress. It reports whether it tried.
func (o *object) send(ctx context.Context, r *outgoing.Request) (_ outgoing.Response, sent bool) {
	if r.Timeout > 0 {
		limited, cancel := context.WithTimeout(ctx, time.Duration(r.Timeout*float64(time.Second)))
		defer cancel()
		ctx = limited
	}
	inProgress := o.fetches()
	select {
	case inProgress <- struct{}{}:
		defer func() { <-inProgress }()
		return o.d.Outgoing.Do(ctx, r), true
	case <-ctx.Done():
		why := fmt.Sprintf("the object already has %d requests in progress", maxFetches)
		return outgoing.Response{URL: r.URL.String(), Error: why}, false
	}
}

// fetches returns the semaphore that counts the object's requests in progress.
func (o *object) fetches() chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.fetching == nil {
		o.fetching = make(chan struct{}, maxFetches)
	}
	return o.fetching
}
