package kernel

import (
	"context"
	"time"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
)

// MinSecondBatch is the number of waiting commits at which a second batch is sent.
const MinSecondBatch = minSecondBatch

// Inflight returns the number of commits that storage has not acknowledged.
func (d *Dispatcher) Inflight(name id.Object) int {
	o := d.ensure(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.inflight
}

// Mailboxes returns the number of mailboxes.
func (d *Dispatcher) Mailboxes() int {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return len(d.objects)
}

// Slots returns the number of slots in use.
func (d *Dispatcher) Slots() int { return int(d.slots.held.Load()) }

// Queued returns the number of tasks waiting in a mailbox.
func (d *Dispatcher) Queued(name id.Object) int {
	o := d.ensure(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.queue)
}

// Awaits reports whether an object's running call is waiting for another mailbox.
func (d *Dispatcher) Awaits(name id.Object) bool {
	o := d.ensure(name)
	d.graph.Lock()
	defer d.graph.Unlock()
	return o.awaits != nil
}

// Warm reports whether an object is warm, and returns the total size of all warm objects in bytes.
func (d *Dispatcher) Warm(name id.Object) (warm bool, all int) {
	o := d.ensure(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	d.warm.mu.Lock()
	defer d.warm.mu.Unlock()
	return o.weight > 0, d.warm.bytes
}

// Busy reports whether an object has a worker or a detached call.
func (d *Dispatcher) Busy(name id.Object) bool { return d.ensure(name).isBusy() }

// Cool evicts an object if it is idle.
func (d *Dispatcher) Cool(name id.Object) {
	o := d.ensure(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.idle() {
		d.warm.drop(o)
	}
}

// Kept returns the approximate size in bytes of an object's newest commit.
func (d *Dispatcher) Kept(name id.Object) int {
	o := d.ensure(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	return sizeOf(&o.latest.commit)
}

// SetRetention overrides the number of tombstones that objects keep, and how long tombstones are kept.
func (d *Dispatcher) SetRetention(count int, time hlc.Time) { d.retention = retention{count, time} }

// Tombstones returns the number of tombstones that an idle object has in memory.
func (d *Dispatcher) Tombstones(name id.Object) int {
	o := d.ensure(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.live.deletions()
}

// Hold runs f as a task in an object's mailbox.
func (d *Dispatcher) Hold(ctx context.Context, name id.Object, f func()) error {
	return d.runInternal(ctx, name, func(_ context.Context, o *object) (*pending, error) {
		f()
		return o.latest, nil
	})
}

// Detached returns the number of an object's detached calls.
func (d *Dispatcher) Detached(name id.Object) int {
	o := d.ensure(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.waiting + o.running
}

// MaxWaiting is the maximum number of waiting detached calls per object.
const MaxWaiting = maxWaiting

// LoadTime returns the recorded load time of an object's script.
func (d *Dispatcher) LoadTime(name id.Object) time.Duration {
	o := d.ensure(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.load.took
}

// SetLoadTime overrides the recorded load time of an idle object's script.
func (d *Dispatcher) SetLoadTime(name id.Object, took time.Duration) {
	o := d.ensure(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.load.took = took
}

// DetachedVisitors returns the number of addresses for which an object counts detached calls.
func (d *Dispatcher) DetachedVisitors(name id.Object) int {
	o := d.locked(name)
	defer o.mu.Unlock()
	return len(o.detachedBy)
}

// LeastRecentlyUsed returns the warm object that would be evicted first.
func (d *Dispatcher) LeastRecentlyUsed() id.Object {
	d.warm.mu.Lock()
	defer d.warm.mu.Unlock()
	return d.warm.all.Front().Value.(*object).id
}
