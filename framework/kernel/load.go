package kernel

import (
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/sdk/id"
)

// Load is a snapshot of a Dispatcher's workload.
type Load struct {
	Waiting      int // calls queued in all mailboxes
	Longest      int // calls queued in the fullest mailbox
	Running      int // running scripts
	VMs          int // cached and running VMs
	PendingBytes int // bytes of commits that storage has not acknowledged
	Warm         int // memory used by warm objects, in bytes; see Limits.Warm
}

func (d *Dispatcher) mailboxes() []*object {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return slices.Collect(maps.Values(d.objects))
}

// Load returns the current workload. It visits every mailbox, which takes a few microseconds per hundred objects.
func (d *Dispatcher) Load() Load {
	l := Load{Running: int(d.slots.held.Load()), VMs: int(d.vms.Load())}
	for _, o := range d.mailboxes() {
		o.mu.Lock()
		n := o.queued()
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
	Oldest time.Time // arrival time of the oldest waiting call
}

// Backlogs returns the backlog of each open object in which a call has been waiting since before the given time.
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

// Status returns an object's current activity without waiting in its mailbox.
func (d *Dispatcher) Status(name id.Object) (model.Status, error) {
	o, err := d.inService(name)
	if err != nil {
		return model.Status{}, err
	}
	defer o.unpin()
	o.mu.Lock()
	defer o.mu.Unlock()
	// o.live is read only while the object is not busy, because no worker can change o.live then.
	status := model.Status{
		Running: o.busy || o.waiting+o.running > 0,
		Queued:  o.queued(),
		Warm:    o.busy || o.live != nil,
		Retries: int(o.retries.Load()),
		Usage:   o.usage,
	}
	o.describeCondition(&status)
	return status, nil
}

// measure updates o.usage from the object's data in memory. It runs between tasks. The caller is the worker and holds o.mu.
func (o *object) measure() {
	if o.live == nil {
		return
	}
	o.usage.HasState, o.usage.State = true, o.live.state.Bytes()
	o.usage.HistoryEvicted = history.Evicted(&o.live.state)
	if files := o.live.files; files != nil {
		o.usage.HasFiles, o.usage.FileCount, o.usage.FileBytes = true, int64(files.Len()), files.Bytes()
	}
	if o.failed == o.live { // storage holds different data
		o.usage = model.Usage{}
	}
}
