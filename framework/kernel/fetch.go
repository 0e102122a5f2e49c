package kernel

import (
	"context"
	"errors"
	"time"

	"github.com/dbbasic/station/framework/internal/fairqueue"
	"github.com/dbbasic/station/framework/outgoing"
)

// These limit the concurrent requests of http.fetch.
const (
	maxFetches        = 64 // per object, so that one slow server cannot use up all connections
	maxStationFetches = 1024
	maxLargeFetches   = 32 // per station; see outgoing.Request.Large
)

// Fetch implements model.Object.
func (tx *transaction) Fetch(ctx context.Context, r *outgoing.Request) (response outgoing.Response, err error) {
	began, sent, seen := time.Now(), false, tx.seen()
	tx.locked = tx.locked || tx.cannotRetry // after a nested change, hold the lock for every request so that reads can continue
	job, locks := tx.task.call.Job, tx.wantsLock()
	from := lane{tx.task.visitor, tx.Urgent()}
	late := tx.wait(func() {
		if job != nil && !locks { // the next job could not start anyway
			job.Waits()
		}
		// The request may reveal any data that the call has read, so that data must be durable first.
		if err = seen.acknowledged(ctx); err != nil {
			return
		}
		response, sent = tx.o.send(ctx, *r, from)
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

// send waits for a slot of the object and of the station, then sends r. sent is false if the wait timed out.
func (o *object) send(ctx context.Context, r outgoing.Request, from lane) (_ outgoing.Response, sent bool) {
	if r.Timeout > 0 {
		limited, cancel := context.WithTimeout(ctx, r.TimeLimit())
		defer cancel()
		ctx = limited
	}
	r.Visitor = from.visitor
	r.Urgent = from.urgent
	var shares []fairqueue.Share
	if from.visitor.IsValid() {
		shares = append(shares, fairqueue.Share{Key: [2]any{o, from}, Limit: maxFetches / 2})
	}
	shares = append(shares, fairqueue.Share{Key: o, Limit: maxFetches})
	release, ok := o.d.fetches.Acquire(ctx, append(shares, o.fetchShares(from, maxStationFetches)...)...)
	if !ok {
		return outgoing.Response{URL: r.URL.String(), Error: outgoing.ErrBusy.Error()}, false
	}
	defer release()
	r.Large = func(ctx context.Context) (func(), bool) {
		return o.d.fetches.Acquire(ctx, o.fetchShares(from, maxLargeFetches)...)
	}
	return o.d.Outgoing.Do(ctx, &r), true
}

// fetchShares divides a station's limit so that a tenant gets half, and a visitor half of that.
func (o *object) fetchShares(from lane, limit int) []fairqueue.Share {
	return o.stationShares(from, limit/4, limit)
}
