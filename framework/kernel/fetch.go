package kernel

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/dbbasic/station/framework/outgoing"
)

// maxFetches limits the number of concurrent requests per object, so that one slow server cannot use up all connections.
const maxFetches = 64

// Fetch implements model.Object.
func (tx *transaction) Fetch(ctx context.Context, r *outgoing.Request) (response outgoing.Response, err error) {
	began, sent, seen := time.Now(), false, tx.seen()
	tx.locked = tx.locked || tx.cannotRetry // after a nested change, hold the lock for every request so that reads can continue
	job, locks := tx.task.call.Job, tx.wantsLock()
	late := tx.wait(func() {
		if job != nil && !locks { // the next job could not start anyway
			job.Waits()
		}
		// The request may reveal any data that the call has read, so that data must be durable first.
		if err = seen.acknowledged(ctx); err != nil {
			return
		}
		response, sent = tx.o.send(ctx, r)
		err = tx.o.d.dryRun.errPendingRequest()
	})
	if sent && r.SideEffects {
		tx.cannotRetry, tx.external = true, true
	}
	tx.ExcludeWait(began)
	return response, errors.Join(late, err)
}

// seen returns the newest commit that is visible to the call.
func (tx *transaction) seen() *pending {
	if tx.detached != nil {
		return tx.detached.seen
	}
	return tx.o.latest // only the call running in the mailbox may read this field
}

// ExcludeWait implements model.Object.
func (tx *transaction) ExcludeWait(began time.Time) {
	if t := tx.task; t != nil && t.call.Deadline.IsZero() {
		t.deadline = t.deadline.Add(time.Since(began))
	}
}

// send waits until the object has fewer than maxFetches requests in progress, then sends r. sent is false if the wait timed out.
func (o *object) send(ctx context.Context, r *outgoing.Request) (_ outgoing.Response, sent bool) {
	if r.Timeout > 0 {
		limited, cancel := context.WithTimeout(ctx, r.TimeLimit())
		defer cancel()
		ctx = limited
	}
	select {
	case o.fetching <- struct{}{}:
		defer func() { <-o.fetching }()
		return o.d.Outgoing.Do(ctx, r), true
	case <-ctx.Done():
		why := fmt.Sprintf("the object already has %d requests in progress", maxFetches)
		return outgoing.Response{URL: r.URL.String(), Error: why}, false
	}
}
