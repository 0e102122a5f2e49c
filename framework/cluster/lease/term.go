package lease

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	renewalsPerLease = 5
	releaseTimeout   = 2 * time.Second // a lease that cannot be released expires instead
)

var (
	errExpired  = errs.New(errs.Unavailable, "", "The lease could not be renewed in time.")
	errRevoked  = errs.New(errs.Unavailable, "", "The database no longer has this station's lease.")
	errReleased = errors.New("the lease was released")
)

// Term is an uninterrupted period during which a station holds its lease. A Term that has ended never resumes.
type Term struct {
	candidate *Candidate
	store     storage.Leaser
	ctx       context.Context
	cancel    context.CancelCauseFunc
	deadline  atomic.Pointer[time.Time]
	probation time.Time     // the station is Unreliable until then
	stopped   chan struct{} // closed when the renewals have stopped
}

// startTerm starts renewing a lease. sent is the time at which the Acquire request was sent.
func (c *Candidate) startTerm(store storage.Leaser, sent time.Time) *Term {
	t := &Term{candidate: c, store: store, stopped: make(chan struct{})}
	t.ctx, t.cancel = context.WithCancelCause(context.Background())
	if !c.terms.Allow() {
		t.probation = time.Now().Add(termInterval)
	}
	t.extend(sent)
	go t.keep()
	return t
}

// extend sets the term's deadline to one lease duration after sent, the time just before the request was sent. A peer can see the
// updated lease and start its timer at any time after that, so measuring from the response could let two terms overlap.
func (t *Term) extend(sent time.Time) { t.deadline.Store(new(sent.Add(t.candidate.claim.Duration))) }

// Context returns a context that is canceled when the term ends.
func (t *Term) Context() context.Context { return t.ctx }

// Valid reports whether the station holds the lease. It compares the deadline with the clock, so its result is correct even if the process
// has just resumed from a pause and Context has not been canceled yet.
func (t *Term) Valid() bool {
	now, deadline := time.Now(), *t.deadline.Load()
	// The monotonic clock stops while the machine is suspended, so check the wall clock as well.
	if !now.Before(deadline) || !now.Round(0).Before(deadline) {
		t.cancel(errExpired)
	}
	return t.ctx.Err() == nil
}

// keep renews the lease until the term ends.
func (t *Term) keep() {
	defer close(t.stopped)
	duration := t.candidate.claim.Duration
	var failure error // of the last renewal
	for {
		remaining := time.Until(*t.deadline.Load())
		pause := duration/renewalsPerLease - (duration - remaining)
		if failure != nil {
			pause = min(pollInterval, remaining)
		}
		timeutil.Sleep(t.ctx, pause)
		if !t.Valid() {
			break
		}
		failure = t.renew()
		if errs.Is(failure, errs.Fenced) {
			t.cancel(failure)
		}
	}
	if cause := context.Cause(t.ctx); !errors.Is(cause, errReleased) {
		cause = cmp.Or(failure, cause)
		t.candidate.status.Store(&Status{Problem: failed(cause).Problem})
		t.candidate.log.Error("station lost the lease and is no longer serving", "error", cause)
	}
}

func (t *Term) renew() error {
	ctx, cancel := context.WithDeadline(t.ctx, *t.deadline.Load())
	defer cancel()
	sent := time.Now()
	err := t.store.Renew(ctx)
	if err == nil && t.Valid() {
		t.extend(sent)
	}
	return err
}

// Release ends the term and lets the peers take over without waiting. It reports whether storage confirmed the release. If the term has
// already ended, Release does not contact storage and returns false.
func (t *Term) Release() bool {
	valid := t.Valid()
	t.cancel(errReleased)
	<-t.stopped
	if !valid {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	defer cancel()
	err := t.store.Release(ctx)
	if err != nil {
		t.candidate.log.Warn("cannot release the lease; no other station can take over until it expires", "error", err)
	}
	return err == nil
}
