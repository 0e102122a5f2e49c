package kernel

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// serviceState says whether an object takes calls, and other tasks that change its data.
type serviceState int

const (
	stateOpen      serviceState = iota // always, on a station on its own
	stateUnstarted                     // Options.Begin is asked first
	stateYielded                       // not before Open
)

// errUnstarted is why an object takes no call yet.
var errUnstarted = errs.New(errs.Unavailable, "object_moving",
	"The object is being taken over by this station; nothing was changed. Try again shortly.")

func errMoving(name id.Object) error {
	return errs.New(errs.Unavailable, "object_moving",
		"The object %q is moving to another station; nothing was changed. Try again shortly.", name)
}

// isMoving reports whether a call was refused since another station runs the object, or soon will. Its calls are counted there.
func isMoving(err error) bool { return err != nil && errs.From(err).CodeOf() == "object_moving" }

// errNotOpen is why a gate that is not open lets nobody in. The caller holds o.mu.
func (o *object) errNotOpen() error {
	if o.state == stateUnstarted {
		return errUnstarted
	}
	return errMoving(o.id)
}

// awaitOpen has an object opened that refused a task since it was not begun. With nil the task can be
// tried again.
func (o *object) awaitOpen(t *task, refused error) error {
	if !errors.Is(refused, errUnstarted) {
		return refused
	}
	if o.d.Peers != nil {
		if home := o.d.Peers.Home(o.id); home != "" && home != o.d.Station {
			return errMoving(o.id)
		}
	}
	ctx, cancel := context.WithDeadline(t.ctx, t.deadline)
	defer cancel()
	return o.d.StartEpoch(ctx, o.id)
}

// Open lets the calls of an object run. What they change belongs to that epoch of its line.
func (d *Dispatcher) Open(name id.Object, epoch uint64) {
	o := d.locked(name)
	defer o.mu.Unlock()
	o.epoch.Store(epoch)
	if o.state != stateOpen {
		o.openings.Add(1)
		if o.source.Program != nil && o.source.Program.HasSchedules() {
			d.Jobs.Wake(name)
		}
	}
	o.state = stateOpen
}

// Yield stops an object for another station, and says how far it came. From now on its calls are
// errs.Unavailable (object_moving), those that wait too, until Open is called. It returns once what
// runs has ended and is durable, or else with an error when ctx ends; the object stays stopped then.
func (d *Dispatcher) Yield(ctx context.Context, name id.Object) (lineage.Tip, error) {
	for _, t := range d.closeMailbox(name) {
		t.err = errMoving(name)
		t.unlink()
		close(t.ended)
	}
	if err := d.awaitUnlocked(ctx, name); err != nil {
		return lineage.Tip{}, err
	}
	return d.Tip(ctx, name)
}

// closeMailbox closes an object's gate, and removes and returns the queued tasks that may write.
func (d *Dispatcher) closeMailbox(name id.Object) (refused []*task) {
	o := d.locked(name)
	defer o.mu.Unlock()
	o.state, o.since = stateYielded, time.Now()
	d.Observer.ObjectChanged(ObjectEvent{Object: name, Kind: ObjectYielded})
	o.queue = slices.DeleteFunc(o.queue, func(t *task) bool {
		if t.writes() {
			refused = append(refused, t)
		}
		return t.writes()
	})
	return refused
}

// isOpen reports whether calls may change the object at this moment.
func (o *object) isOpen() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.state == stateOpen
}
