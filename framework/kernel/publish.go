package kernel

import (
	"context"
	"errors"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Publication is the newest source version of an object.
type Publication struct {
	Object   id.Object
	Version  storage.Version
	Program  Program // what runs; nil leaves the object out of service, as modules are
	FromFile bool    // the object's script file holds the text
}

// Publish puts a source version into service, and stores it unless that was done before. That
// the file holds that version is stored with it. Errors: what storage gives; nothing has changed
// then, except after errs.Unknown.
func (d *Dispatcher) Publish(ctx context.Context, p Publication) error {
	number := p.Version.Number
	err := d.runInternal(ctx, p.Object, func(_ context.Context, o *object) (*pending, error) {
		tx := transaction{}
		if number > o.live.info.Head {
			tx.version = &p.Version
		}
		if p.FromFile && o.live.info.Working != number {
			tx.working = number
		}
		if tx.empty() {
			return o.latest, nil
		}
		return o.commit(&tx, "", 0)
	})
	if err == nil && p.Program != nil {
		d.Serve(p.Object, Source{Version: number, Program: p.Program})
	}
	return err
}

// SetWorking notes which version an object's script file holds. Errors:
// errs.Invalid where there is no such version, and what storage gives.
func (d *Dispatcher) SetWorking(ctx context.Context, name id.Object, number uint64) error {
	return d.runInternal(ctx, name, func(_ context.Context, o *object) (*pending, error) {
		switch {
		case number == 0 || number > o.live.info.Head:
			return o.latest, errs.New(errs.Invalid, "", "The object %q has no version %d.", name, number)
		case number == o.live.info.Working:
			return o.latest, nil
		}
		return o.commit(&transaction{working: number}, "", 0)
	})
}

// Imported gives what storage has of an object that was imported past the mailbox,
// and makes the object go on from that.
func (d *Dispatcher) Imported(ctx context.Context, name id.Object) (storage.ObjectInfo, error) {
	err := d.runInternal(ctx, name, func(_ context.Context, o *object) (*pending, error) {
		o.reload() // what is in memory may be from before the import
		return nil, nil
	})
	if err != nil {
		return storage.ObjectInfo{}, err
	}
	return d.Info(ctx, name)
}

// runInternal does something of the station's own between two calls of an object, in service or not.
func (d *Dispatcher) runInternal(ctx context.Context, name id.Object, work func(context.Context, *object) (*pending, error)) error {
	return d.onMailbox(ctx, name, task{rank: rankInternal, work: work})
}

// onMailbox runs a task of an object, which gets a mailbox if it has none.
func (d *Dispatcher) onMailbox(ctx context.Context, name id.Object, t task) error {
	for {
		try := t
		err := d.ensure(name).between(ctx, d.Limits.MaxTime, &try)
		if !errors.Is(err, errDropped) {
			return err
		}
	}
}

// deleted is the Program of an object whose deletion is on its way to storage: calls go through the
// mailbox, so that what they learn waits for storage as all answers do.
type deleted struct{ object id.Object }

func (d deleted) NewVM(func()) (VM, error) { return nil, NotInService(d.object) }
func (deleted) HasSchedules() bool         { return false }
func (deleted) Recorded() bool             { return false }

// Delete begins another life of an object, with nothing in it, and takes it out of
// service. Calls that came before end before, and those behind it are
// errs.NotFound. Errors: what storage gives. The object is in service as it was then,
// except after errs.Unknown.
func (d *Dispatcher) Delete(ctx context.Context, name id.Object) error {
	var was Source
	err := d.onMailbox(ctx, name, task{exclusive: true, work: func(_ context.Context, o *object) (*pending, error) {
		p, err := o.commit(&transaction{o: o, deletesObject: true}, "", 0)
		if err != nil {
			return nil, err
		}
		o.dropVM()
		o.mu.Lock()
		defer o.mu.Unlock()
		if d.StartEpoch != nil {
			o.state = stateUnstarted // the next life has another line
		}
		if was = o.source; was.Program != nil {
			o.source.Program = deleted{name}
		}
		return p, nil
	}})
	switch {
	case err == nil, errs.Is(err, errs.Unknown):
		d.Withdraw(name)
	case was.Program != nil:
		d.Serve(name, was)
	}
	return err
}

// checkService says why an object answers nothing: it is being deleted, or was taken out of service since it was found.
func (o *object) checkService() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, gone := o.source.Program.(deleted); gone || o.source.Program == nil {
		return NotInService(o.id)
	}
	return nil
}

// clear empties the state for another life. The table of files is there, though
// empty: storage may not know of the new life yet.
func (l *live) clear() {
	files := newTable[file]()
	l.state, l.files = newTable[item](), &files
	l.info.Hash, l.info.Working, l.info.Forgotten, l.info.Runs = "", 0, 0, ""
}
