package kernel

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/dbbasic/station/sdk/errs"
)

// slots limits the number of scripts that run concurrently. A long-running script yields its slot periodically. Only
// one such script at a time queues for a slot, so a short call waits for just one time slice, no matter how many
// long-running scripts there are. Urgent scripts have a second such place, so they alternate with all the others.
type slots struct {
	free   *semaphore.Weighted
	long   *semaphore.Weighted // held by the long-running script that is queued on the free semaphore
	urgent *semaphore.Weighted // the same for urgent scripts
	held   atomic.Int64
}

func newSlots(n int) *slots {
	return &slots{
		free:   semaphore.NewWeighted(int64(n)),
		long:   semaphore.NewWeighted(1),
		urgent: semaphore.NewWeighted(1),
	}
}

func (s *slots) acquire(ctx context.Context) error {
	err := s.free.Acquire(ctx, 1)
	if err == nil {
		s.held.Add(1)
	}
	return err
}

// tryAcquire acquires a slot if one is free.
func (s *slots) tryAcquire() bool {
	acquired := s.free.TryAcquire(1)
	if acquired {
		s.held.Add(1)
	}
	return acquired
}

func (s *slots) release() {
	s.held.Add(-1)
	s.free.Release(1)
}

// yield releases a long-running script's slot and waits to acquire a slot again.
func (s *slots) yield(urgent bool) {
	place := s.long
	if urgent {
		place = s.urgent
	}
	s.release()
	ctx := context.Background() // never canceled, so acquiring cannot fail
	_ = place.Acquire(ctx, 1)
	_ = s.acquire(ctx)
	place.Release(1)
}

// yieldSlot lets other scripts run while a slow script is running or loading.
func (d *Dispatcher) yieldSlot() {
	d.notifySlow()
	d.slots.yield(false)
}

func (d *Dispatcher) notifySlow() {
	if d.OnSlowScript != nil {
		d.OnSlowScript()
	}
}

// acquireSlot waits for a script slot until the task's deadline.
func (d *Dispatcher) acquireSlot(t *task) error {
	if d.slots.tryAcquire() {
		return nil
	}
	ctx, cancel := context.WithDeadline(t.startContext(), t.deadline)
	defer cancel()
	if err := d.slots.acquire(ctx); err != nil {
		return tooLate(err, "The call timed out while the station was busy running other scripts.")
	}
	return nil
}

// withoutSlot releases the running script's slot while the work function blocks, so that another script can use the slot.
func (d *Dispatcher) withoutSlot(work func()) {
	d.slots.release()
	defer d.slots.acquire(context.Background()) //nolint:errcheck // it cannot fail without a deadline
	work()
}

// Occupy runs f in a script slot, for script work outside any mailbox. f should call yield periodically to let other
// scripts run. Occupy returns an error if ctx ends before a slot is free.
func (d *Dispatcher) Occupy(ctx context.Context, f func(yield func())) error {
	if err := d.slots.acquire(ctx); err != nil {
		return tooLate(err, "The operation timed out while the station was busy running other scripts.")
	}
	defer d.slots.release()
	f(d.yieldSlot)
	return nil
}

// smallResponse is the largest body, in bytes, that does not count toward Limits.Responses.
const smallResponse = 32 << 10

// reserveResponse applies backpressure: a script with a large response keeps its slot until the response fits within
// Limits.Responses. The reservation lasts until the call's context is done, that is, until the response is sent or abandoned.
// A call that reaches its deadline while waiting continues without a reservation, because its work is already done.
func (d *Dispatcher) reserveResponse(t *task) {
	body := t.result.Body
	if t.err != nil {
		body = errs.From(t.err).Body
	}
	size := min(int64(len(body)), int64(d.Limits.Responses))
	if size <= smallResponse || t.caller != nil || t.ctx.Done() == nil {
		return
	}
	if !d.responseBytes.TryAcquire(size) {
		ctx, cancel := context.WithDeadline(t.ctx, t.deadline)
		defer cancel()
		if d.responseBytes.Acquire(ctx, size) != nil {
			return
		}
	}
	release := func() { d.responseBytes.Release(size) }
	stop := context.AfterFunc(t.ctx, release)
	t.releaseResponse = func() {
		if stop() {
			release()
		}
	}
}
