package kernel

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/id"
)

// freezes holds the objects that restores are about to replace.
type freezes struct {
	running atomic.Int32 // lets commits skip the lookup
	sets    sync.Map     // for each call of Freeze, a *sync.Map whose keys are the objects, with that call's context
}

// Freeze makes objects refuse changes by calls and operators, and makes their jobs and messages wait, until ctx is done or Thaw is called.
// The objects need not exist. When Freeze returns nil, all earlier changes to them are durable.
func (d *Dispatcher) Freeze(ctx context.Context, names []id.Object) error {
	set := new(sync.Map)
	for _, name := range names {
		set.Store(name, nil)
	}
	d.freezes.sets.Store(set, ctx)
	d.freezes.running.Add(1)
	context.AfterFunc(ctx, func() {
		d.freezes.running.Add(-1)
		d.freezes.sets.Delete(set)
	})
	for _, o := range d.mailboxes() {
		if _, frozen := set.Load(o.id); !frozen {
			continue
		}
		if err := d.quiesce(ctx, o.id); err != nil {
			return err
		}
	}
	return nil
}

// Thaw ends all freezes of an object, which has been replaced.
func (d *Dispatcher) Thaw(name id.Object) {
	for set := range d.freezes.sets.Range {
		set.(*sync.Map).Delete(name)
	}
}

// AnyFrozen reports whether any freeze is in effect.
func (d *Dispatcher) AnyFrozen() bool { return d.freezes.running.Load() > 0 }

// CheckNotFrozen returns the error of model.Frozen if Freeze applies to a name. It is for changes outside a
// transaction, and does not load the object.
func (d *Dispatcher) CheckNotFrozen(name id.Object) error {
	if d.isFrozen(name) {
		return model.Frozen.Err(name)
	}
	return nil
}

func (d *Dispatcher) isFrozen(name id.Object) bool {
	if !d.AnyFrozen() {
		return false
	}
	for set, ctx := range d.freezes.sets.Range {
		if _, frozen := set.(*sync.Map).Load(name); frozen && ctx.(context.Context).Err() == nil {
			return true
		}
	}
	return false
}
