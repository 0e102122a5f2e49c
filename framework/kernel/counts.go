package kernel

import (
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// count counts a call that has ended, and has it kept with the last ones of its object.
func (d *Dispatcher) count(t *task, err error, began time.Time) {
	now := time.Now()
	took := now.Sub(began) // which lacks the time in which the machine slept
	o := t.at              // nil if the call met no object here
	if o != nil && !(t.source.Version == 0 && isMoving(err)) {
		o.calls.Add(1)
		failed, version := t.failed(err), t.source.Version
		if failed {
			version = o.noteError(version, now)
		}
		o.record(t, err, failed, began, took)
		d.Figures.Count(o.id, version, failed, took, now)
	}
	if d.Calls == nil {
		return
	}
	path := ""
	if o != nil {
		path = d.PathOf(o.id)
	}
	d.Calls.Class(path).Count(t.call.Method, err, took)
}

// failed reports whether a call that ended with this error is one that the object, or the station, failed to answer. Of a job
// every error is one, since nobody gets its answer, unless it comes again.
func (t *task) failed(err error) bool {
	switch {
	case err == nil:
		return t.result.Status >= http.StatusInternalServerError
	case t.call.Job != nil:
		return !JobWaits(t.call.Job, err)
	}
	return errs.Is(err, errs.Source) || errs.From(err).HTTPStatus() >= http.StatusInternalServerError
}

// CallsOf says how often each object was called since the start, without those that never were.
func (d *Dispatcher) CallsOf() map[id.Object]uint64 {
	d.mu.RLock()
	defer d.mu.RUnlock()
	all := map[id.Object]uint64{}
	for name, o := range d.objects {
		if n := o.calls.Load(); n > 0 {
			all[name] = n
		}
	}
	return all
}

// Load is what a Dispatcher has to do at one moment.
type Load struct {
	Waiting  int // calls in mailboxes
	Longest  int // of them, in the fullest mailbox
	Running  int // scripts
	VMs      int // warm, or running
	Unstored int // bytes of commits that storage has not answered for
	Warm     int // bytes of warm objects, see Limits.Warm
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
	l.Unstored = d.pipe.bytes
	d.pipe.mu.Unlock()
	d.warm.mu.Lock()
	l.Warm = d.warm.bytes
	d.warm.mu.Unlock()
	return l
}
