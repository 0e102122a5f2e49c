package kernel

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Invoke implements model.Object. While it waits the caller has no slot.
func (tx *transaction) Invoke(c model.Call) (model.Result, error) {
	d := tx.o.d
	if err := tx.beginWrite(); err != nil {
		return model.Result{}, err
	}
	c.RequestID, c.Caller = tx.task.call.RequestID, tx.task.call.Caller
	c.Chain = append(slices.Clip(tx.task.call.Chain), tx.o.id)
	r, err := tx.invoke(c)
	if err != nil {
		level := slog.LevelDebug
		if Grave(err) {
			level = slog.LevelWarn
		}
		d.Log.Log(context.Background(), level, "nested call failed", "object", c.Object, "method", c.Method,
			"caller", tx.o.id, "request_id", c.RequestID, "error", err)
	}
	return r, err
}

// Grave reports an error whose cause the station's log should tell, since
// nobody else does.
func Grave(err error) bool {
	switch errs.KindOf(err) {
	case errs.Internal, errs.Corrupt, errs.Unknown, errs.OutOfSequence, errs.StaleEpoch:
		return true
	}
	return false
}

func (tx *transaction) invoke(c model.Call) (model.Result, error) {
	d := tx.o.d
	if tx.slotless {
		return model.Result{}, abandoned()
	}
	to, err := d.homeOf(c)
	if err != nil {
		return model.Result{}, err
	}
	ctx, cancel := context.WithDeadline(context.Background(), c.Deadline)
	defer cancel()
	d.slots.release()
	defer func() { tx.slotless = d.slots.acquire(ctx) != nil }()
	// What leaves the object may tell of everything that it has committed.
	if err := tx.o.latest.acknowledged(ctx); err != nil {
		return model.Result{}, err
	}
	if to != d.Station {
		tx.o.abroad.Store(true)
		r, err := d.Others.Forward(ctx, to, c)
		tx.o.abroad.Store(false)
		tx.reached = tx.reached || !harmless(err)
		tx.external = tx.external || r.Changed || err != nil && !harmless(err)
		return r, err
	}
	t := &task{ctx: ctx, due: c.Deadline, call: &c, from: tx.o}
	r, err := d.invoke(t)
	tx.reached = tx.reached || t.nested || t.wrote && !harmless(err)
	tx.external = tx.external || t.external || t.saved && !harmless(err)
	if t.over() != nil {
		return model.Result{}, abandoned()
	}
	return r, err
}

// homeOf gives the station that runs a call. An object has one home, whichever station the
// call names; of a station on its own others cannot be named.
func (d *Dispatcher) homeOf(c model.Call) (id.Station, error) {
	if d.trial != nil { // of which all run here
		_, err := d.trial.of.homeOf(c)
		return d.Station, err
	}
	if d.Others == nil {
		if c.Station != "" && c.Station != d.Station {
			return "", errs.New(errs.NotFound, "no_such_station", "There is no station %q: this station is in no cluster.", c.Station)
		}
		return d.Station, nil
	}
	return cmp.Or(d.Others.Home(c.Object), d.Station), nil
}

// jamTime is how long a call from another station waits for an object that waits for another
// station itself. The two may wait for each other, which neither station can see.
const jamTime = time.Second

// jammed waits for a queued task, and reports whether it gave up since the object waits for
// another station.
func (o *object) jammed(t *task) bool {
	if t.call == nil || len(t.call.Chain) == 0 || t.from != nil {
		return false
	}
	for {
		look := time.Now().Add(jamTime)
		if look.After(t.due) || waitUntil(t.ctx, look, t.ended) == nil || t.ctx.Err() != nil {
			return false
		}
		if o.awaitsAbroad() {
			return o.withdraw(t)
		}
	}
}

// awaitsAbroad reports whether the running call waits for another station, be it through other objects of this one.
func (o *object) awaitsAbroad() bool {
	o.d.graph.Lock()
	defer o.d.graph.Unlock()
	for ; !o.abroad.Load(); o = o.awaits.at {
		if o.awaits == nil {
			return false
		}
	}
	return true
}

// harmless reports that a call which gave this error changed nothing.
func harmless(err error) bool {
	switch errs.KindOf(err) {
	case errs.NotFound, errs.Invalid, errs.MethodNotAllowed, errs.Busy, errs.Loop, errs.Source, errs.Unavailable:
		return err != nil
	}
	return false
}

// abandoned is the error of a nested call that its caller no longer waits for. The
// caller's script sees none of it: it ends.
func abandoned() error {
	return errs.New(errs.Timeout, "", "The call that made this one ended before it was answered.")
}

// outcome returns the error that the caller of a task sees. After side effects, an error that means "nothing happened,
// try again" would make the client repeat them, so it becomes errs.Unknown. So does any failure to commit.
func (t *task) outcome(err error) error {
	if !t.nested || err == nil {
		return err
	}
	switch errs.KindOf(err) {
	case errs.Busy, errs.Unavailable, errs.OutOfSequence, errs.StaleEpoch:
		return outcomeUnknown(err)
	}
	if t.err == nil { // the script succeeded
		return outcomeUnknown(err)
	}
	return err
}

// link takes a task into the mailbox. Of a nested one it notes for whom its caller waits. Errors: errs.Loop (call_deadlock)
// where the mailbox waits for that of t.from, be it through others; enqueue's.
func (o *object) link(t *task) (source Source, free bool, err error) {
	if t.from == nil {
		return o.enqueue(t)
	}
	g := &o.d.graph
	g.Lock()
	defer g.Unlock()
	for at := o; ; at = at.awaits.at {
		if at == t.from {
			return Source{}, false, errs.New(errs.Loop, "call_deadlock", "The objects %q and %q wait for each other: the call cannot run before the one that makes it has ended.", t.from.id, o.id)
		}
		if at.awaits == nil {
			break
		}
	}
	if source, free, err = o.enqueue(t); err == nil {
		t.from.awaits = t
	}
	return source, free, err
}

// unlink notes that the caller of a nested call waits for no mailbox any more.
func (t *task) unlink() {
	if t.from == nil {
		return
	}
	g := &t.at.d.graph
	g.Lock()
	if t.from.awaits == t {
		t.from.awaits = nil
	}
	g.Unlock()
}

// InService implements model.Object.
func (tx *transaction) InService(prefix string) []id.Object {
	d := tx.o.d
	d.mu.RLock()
	defer d.mu.RUnlock()
	var list []id.Object
	d.served.Ascend(id.Object(prefix), func(name id.Object) bool {
		if !strings.HasPrefix(string(name), prefix) {
			return false
		}
		list = append(list, name)
		return true
	})
	return list
}

// Exists implements model.Object.
func (tx *transaction) Exists(name id.Object) bool {
	_, err := tx.o.d.find(name)
	return err == nil
}
