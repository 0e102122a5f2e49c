package kernel

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
)

// slots bound how many scripts run at the same time. A script that has run for long gives its slot up
// now and then. Only one such script stands in the queue with all others, so a short call waits for one
// time slice, however many scripts run for long.
type slots struct {
	free *semaphore.Weighted
	long *semaphore.Weighted // held by the long script that stands in the queue
	held atomic.Int64
}

func newSlots(n int) *slots {
	return &slots{free: semaphore.NewWeighted(int64(n)), long: semaphore.NewWeighted(1)}
}

func (s *slots) acquire(ctx context.Context) error {
	err := s.free.Acquire(ctx, 1)
	if err == nil {
		s.held.Add(1)
	}
	return err
}

func (s *slots) release() {
	s.held.Add(-1)
	s.free.Release(1)
}

// yield lets others run before a script that has run for long.
func (s *slots) yield() {
	s.release()
	ctx := context.Background() // it has no end, so there are no errors
	_ = s.long.Acquire(ctx, 1)
	_ = s.acquire(ctx)
	s.long.Release(1)
}

// yieldSlot lets others run before a script, or its load, that runs for long.
func (d *Dispatcher) yieldSlot() {
	d.notifySlow()
	d.slots.yield()
}

func (d *Dispatcher) notifySlow() {
	if d.OnSlowScript != nil {
		d.OnSlowScript()
	}
}

// acquireSlot waits for the slot of a script, as long as the task has time.
func (d *Dispatcher) acquireSlot(t *task) error {
	if d.slots.free.TryAcquire(1) {
		d.slots.held.Add(1)
		return nil
	}
	ctx, cancel := context.WithDeadline(t.startContext(), t.deadline)
	defer cancel()
	if err := d.slots.acquire(ctx); err != nil {
		return tooLate(err, "The call waited too long for scripts of other objects.")
	}
	return nil
}

// withoutSlot runs work that waits, on behalf of a script that runs: meanwhile another script may run in its place.
func (d *Dispatcher) withoutSlot(work func()) {
	d.slots.release()
	defer d.slots.acquire(context.Background()) //nolint:errcheck // there is none without a deadline
	work()
}

// Occupy runs f in the place of a script that no mailbox waits for: f holds one of the slots of scripts,
// and calls pass now and then, so that others run first. Its error is ctx's, where that ends before there
// is a slot.
func (d *Dispatcher) Occupy(ctx context.Context, f func(pass func())) error {
	if err := d.slots.acquire(ctx); err != nil {
		return tooLate(err, "The work waited too long for the scripts that were running.")
	}
	defer d.slots.release()
	f(d.yieldSlot)
	return nil
}

// smallResponse is the most bytes of a body that are not counted while they leave.
const smallResponse = 32 << 10

// reserveResponse has a script that made a large answer wait, in its slot, until there is room
// among those that are leaving. The answer has that until the context of the call ends:
// it has left by then, or nobody waits for it. A call whose time ends first goes on
// without room, since what it did is done.
func (d *Dispatcher) reserveResponse(t *task) {
	size := min(int64(len(t.result.Body)), int64(d.Limits.Responses))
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
