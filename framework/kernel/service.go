package kernel

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// serviceState controls whether an object accepts calls and other data-changing tasks.
type serviceState int

const (
	stateOpen      serviceState = iota // the only state on a standalone station
	stateUnstarted                     // the next call triggers Options.StartEpoch
	stateYielded                       // calls are rejected until Open is called
)

// errUnstarted rejects a task for an object that has not been opened yet.
var errUnstarted = errs.New(errs.Unavailable, model.ObjectMoving,
	"This station is still taking over the object. Nothing was changed. Try again shortly.")

// isMoving reports whether a call was rejected because another station runs the object, or soon will. The call is
// counted in that station's stats.
func isMoving(err error) bool { return err != nil && errs.From(err).CodeOf() == model.ObjectMoving }

// awaitOpen opens an object that rejected a task with errUnstarted. If awaitOpen returns nil, the task can be enqueued again.
func (o *object) awaitOpen(t *task, refused error) error {
	if !errors.Is(refused, errUnstarted) {
		return refused
	}
	if o.d.Peers != nil {
		if home := o.d.Peers.Home(o.id); home != "" && home != o.d.Station {
			return model.MovingError(o.id)
		}
	}
	// StartEpoch needs the object's state. Load the state in a separate task first, so that the time spent loading does not count toward
	// the time limit.
	load := &task{ctx: t.ctx, deadline: t.deadline, loadWait: t.loadWait, rank: rankInternal, work: noWork}
	err := o.do(load)
	t.excludeLoad(load.loadWait - t.loadWait)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithDeadline(t.ctx, t.deadline)
	defer cancel()
	return o.d.StartEpoch(ctx, o.id.Script())
}

// Open lets an object and its instances accept calls. The resulting commits belong to the given epoch.
func (d *Dispatcher) Open(name id.Object, epoch uint64) {
	o := d.locked(name)
	o.epoch.Store(epoch)
	opens := o.state != stateOpen
	if opens {
		o.opening.Store(d.openings.Add(1))
		o.stream = "" // a branch may still hold undelivered messages of the previous stream
		d.Migrator.Wake(name, o.source.Program)
		if o.source.Program != nil && o.source.Program.HasSchedules() {
			d.Jobs.Wake(name)
		}
	}
	o.state = stateOpen
	o.mu.Unlock()
	d.share(o)
	if opens && d.Instances != nil {
		d.Instances.Opened(name)
	}
}

// Yield stops an object and its instances so that another station can run them. Until the next Open, queued and new calls return
// errs.Unavailable (object_moving). Yield waits until running calls have finished and their commits are durable, and loads nothing. If ctx
// is done first, Yield returns an error and the object stays stopped.
func (d *Dispatcher) Yield(ctx context.Context, name id.Object) error {
	o := d.locked(name)
	o.state, o.since = stateYielded, time.Now()
	o.hub.CloseListeners()
	d.Migrator.Wake(name, nil)
	d.Observer.ObjectChanged(ObjectEvent{Object: name, Kind: ObjectYielded})
	o.mu.Unlock()
	working := append(d.share(o), o)
	for _, o := range working {
		o.refuseWriters()
	}
	for _, o := range working {
		if err := d.quiesce(ctx, o.id); err != nil {
			return err
		}
	}
	return nil
}

// refuseWriters fails the queued tasks of a yielded object that may write.
func (o *object) refuseWriters() {
	var refused []*task
	o.mu.Lock()
	o.queue = slices.DeleteFunc(o.queue, func(t *task) bool {
		if t.writes() {
			refused = append(refused, t)
		}
		return t.writes()
	})
	o.mu.Unlock()
	for _, t := range refused {
		t.err = model.MovingError(o.id)
		t.unlink()
		close(t.ended)
	}
}

// isOpen reports whether calls may currently change the object.
func (o *object) isOpen() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.state == stateOpen
}
