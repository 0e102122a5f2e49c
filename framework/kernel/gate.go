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

// gate says whether an object takes calls, and other tasks that change its data.
type gate int

const (
	opened  gate = iota // always, on a station on its own
	unbegun             // Options.Begin is asked first
	yielded             // not before Open
)

// errUnbegun is why an object takes no call yet.
var errUnbegun = errs.New(errs.Unavailable, "object_moving",
	"The object is being taken over by this station; nothing was changed. Try again shortly.")

func moves(name id.Object) error {
	return errs.New(errs.Unavailable, "object_moving",
		"The object %q is moving to another station; nothing was changed. Try again shortly.", name)
}

// isMoving reports whether a call was refused since another station runs the object, or soon will. Its calls are counted there.
func isMoving(err error) bool { return err != nil && errs.From(err).CodeOf() == "object_moving" }

// closed is why a gate that is not open lets nobody in. The caller holds o.mu.
func (o *object) closed() error {
	if o.gate == unbegun {
		return errUnbegun
	}
	return moves(o.id)
}

// awaitOpen has an object opened that refused a task since it was not begun. With nil the task can be
// tried again.
func (o *object) awaitOpen(t *task, refused error) error {
	if !errors.Is(refused, errUnbegun) {
		return refused
	}
	if o.d.Others != nil {
		if home := o.d.Others.Home(o.id); home != "" && home != o.d.Station {
			return moves(o.id)
		}
	}
	ctx, cancel := context.WithDeadline(t.ctx, t.due)
	defer cancel()
	return o.d.Begin(ctx, o.id)
}

// Open lets the calls of an object run. What they change belongs to that epoch of its line.
func (d *Dispatcher) Open(name id.Object, epoch uint64) {
	o := d.locked(name)
	defer o.mu.Unlock()
	o.epoch.Store(epoch)
	if o.gate != opened {
		o.opened.Add(1)
		if o.source.Program != nil && o.source.Program.HasSchedules() {
			d.Jobs.Look(name)
		}
	}
	o.gate = opened
}

// Yield stops an object for another station, and says how far it came. From now on its calls are
// errs.Unavailable (object_moving), those that wait too, until Open is called. It returns once what
// runs has ended and is durable, or else with an error when ctx ends; the object stays stopped then.
func (d *Dispatcher) Yield(ctx context.Context, name id.Object) (lineage.Tip, error) {
	for _, t := range d.shut(name) {
		t.err = moves(name)
		t.unlink()
		close(t.ended)
	}
	if err := d.awaitUnlocked(ctx, name); err != nil {
		return lineage.Tip{}, err
	}
	return d.Tip(ctx, name)
}

// shut closes an object's gate, and removes and returns the queued tasks that may write.
func (d *Dispatcher) shut(name id.Object) (refused []*task) {
	o := d.locked(name)
	defer o.mu.Unlock()
	o.gate, o.since = yielded, time.Now()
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
	return o.gate == opened
}
