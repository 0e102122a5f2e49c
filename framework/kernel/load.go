package kernel

import (
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/id"
)

// Load is what a Dispatcher has to do at one moment.
type Load struct {
	Waiting      int // calls in mailboxes
	Longest      int // of them, in the fullest mailbox
	Running      int // scripts
	VMs          int // warm, or running
	PendingBytes int // bytes of commits that storage has not answered for
	Warm         int // bytes of warm objects, see Limits.Warm
}

func (d *Dispatcher) mailboxes() []*object {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return slices.Collect(maps.Values(d.objects))
}

// Load looks at all objects: some microseconds for each hundred.
func (d *Dispatcher) Load() Load {
	l := Load{Running: int(d.slots.held.Load()), VMs: int(d.vms.Load())}
	for _, o := range d.mailboxes() {
		o.mu.Lock()
		n := len(o.queue)
		o.mu.Unlock()
		l.Waiting += n
		l.Longest = max(l.Longest, n)
	}
	d.pipe.mu.Lock()
	l.PendingBytes = d.pipe.bytes
	d.pipe.mu.Unlock()
	d.warm.mu.Lock()
	l.Warm = d.warm.bytes
	d.warm.mu.Unlock()
	return l
}

// Backlog describes the calls that wait in an object's mailbox.
type Backlog struct {
	Object id.Object
	Calls  int
	Oldest time.Time // when the first of them arrived
}

// Backlogs returns the open objects with a call that has been waiting since before a time.
func (d *Dispatcher) Backlogs(before time.Time) (list []Backlog) {
	for _, o := range d.mailboxes() {
		if b := o.backlog(); b.Calls > 0 && b.Oldest.Before(before) {
			list = append(list, b)
		}
	}
	return list
}

func (o *object) backlog() Backlog {
	o.mu.Lock()
	defer o.mu.Unlock()
	b := Backlog{Object: o.id}
	for _, t := range o.queue {
		if t.call == nil || o.state != stateOpen {
			continue
		}
		if b.Calls == 0 || t.queuedAt.Before(b.Oldest) {
			b.Oldest = t.queuedAt
		}
		b.Calls++
	}
	return b
}

// Status says what an object does now, past its mailbox.
func (d *Dispatcher) Status(name id.Object) (model.Status, error) {
	o, err := d.inService(name)
	if err != nil {
		return model.Status{}, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	// Nobody works for an object that is not busy, so its state may be looked at.
	return model.Status{Running: o.busy || o.waiting+o.running > 0, Queued: len(o.queue), Warm: o.busy || o.live != nil, Retries: int(o.retries.Load())}, nil
}
