package kernel

import (
	"context"
	"time"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
)

// MinSecondBatch is how many commits go to storage ahead of its answer.
const MinSecondBatch = minSecondBatch

// What tests may see of a mailbox.

// Inflight is the number of commits that storage has not answered.
func (d *Dispatcher) Inflight(name id.Object) int {
	o := d.ensure(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.inflight
}

// Mailboxes is how many there are.
func (d *Dispatcher) Mailboxes() int {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return len(d.objects)
}

// Slots is the number of scripts that hold one.
func (d *Dispatcher) Slots() int { return int(d.slots.held.Load()) }

// Queued is the number of tasks that wait in a mailbox.
func (d *Dispatcher) Queued(name id.Object) int {
	o := d.ensure(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.queue)
}

// Awaits reports whether the running call waits for another mailbox.
func (d *Dispatcher) Awaits(name id.Object) bool {
	o := d.ensure(name)
	d.graph.Lock()
	defer d.graph.Unlock()
	return o.awaits != nil
}

// Warm reports whether an object is warm, and how many bytes all warm ones are
// counted with.
func (d *Dispatcher) Warm(name id.Object) (warm bool, all int) {
	o := d.ensure(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	d.warm.mu.Lock()
	defer d.warm.mu.Unlock()
	return o.weight > 0, d.warm.bytes
}

// Busy reports whether a goroutine works through a mailbox.
func (d *Dispatcher) Busy(name id.Object) bool { return d.ensure(name).isBusy() }

// Cool makes a resting object cold.
func (d *Dispatcher) Cool(name id.Object) {
	o := d.ensure(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.idle() {
		d.warm.drop(o)
	}
}

// Kept is about how many bytes the newest commit of an object holds.
func (d *Dispatcher) Kept(name id.Object) int {
	o := d.ensure(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	return sizeOf(&o.latest.commit)
}

// SetRetention has objects keep other deletions than they would.
func (d *Dispatcher) SetRetention(most int, time hlc.Time) { d.retention = retention{most, time} }

// Tombstones is how many deletions a resting object keeps in memory.
func (d *Dispatcher) Tombstones(name id.Object) int {
	o := d.ensure(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.live.deletions()
}

// Hold runs f as a task of an object's mailbox.
func (d *Dispatcher) Hold(ctx context.Context, name id.Object, f func()) error {
	return d.runInternal(ctx, name, func(_ context.Context, o *object) (*pending, error) {
		f()
		return o.latest, nil
	})
}

// Detached is the number of calls that others of their object have overtaken.
func (d *Dispatcher) Detached(name id.Object) int {
	o := d.ensure(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.waiting + o.running
}

// MaxWaiting is how many calls of an object wait aside.
const MaxWaiting = maxWaiting

// LoadTime is how long the object's script takes to load.
func (d *Dispatcher) LoadTime(name id.Object) time.Duration {
	o := d.ensure(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.load.took
}

// Loaded has the script of a resting object count as one whose load took so long.
func (d *Dispatcher) Loaded(name id.Object, took time.Duration) {
	o := d.ensure(name)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.load.took = took
}
