package kernel

import (
	"context"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/query"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Shards decides which objects a station on shared storage runs. Only those objects have state in memory. Package lease implements it.
type Shards interface {
	// Enter reports whether this station is an object's home. If so, the object stays here until Exit is called. If waits is set, Enter
	// first lets a handover proceed, for a limited time.
	Enter(object id.Object, waits bool) bool
	Exit(object id.Object)
}

// isAway reports whether an object is on shared storage, and does not run on this station.
func (d *Dispatcher) isAway(name id.Object) bool {
	return d.Shards != nil && d.Peers.Home(name) != d.Station
}

// remoteIndex returns the index of a script that is away.
func (d *Dispatcher) remoteIndex(script id.Object) query.Index {
	return query.Index{Remote: func(ctx context.Context, q query.Request) (result query.Result, err error) {
		d.withoutSlot(func() { result, err = d.QueryIndex(ctx, script, q) })
		return result, err
	}}
}

// storedFile returns the metadata of a file, without loading its object.
func (d *Dispatcher) storedFile(ctx context.Context, object id.Object, name string) (f storage.File, found bool, err error) {
	page, err := d.Store.Files(ctx, storage.FilesQuery{Object: object, Prefix: name, Limit: 1}) // an exact match sorts first
	if len(page) == 0 || page[0].Name != name {
		return f, false, err
	}
	return page[0], true, err
}

// enter reports whether a task may run on this station. If so, the caller must call Shards.Exit.
func (o *object) enter(t *task) bool {
	waits := t.rank != rankInternal
	if c := t.call; c != nil {
		// The API and the scheduler hold back their own calls. A handover waits for a caller in the same shard.
		inShard := func(caller id.Object) bool { return storage.ShardOf(caller) == storage.ShardOf(o.id) }
		waits = c.Message != nil || len(c.Chain) > 0 && !slices.ContainsFunc(c.Chain, inShard)
	}
	return o.d.Shards.Enter(o.id, waits)
}

// doAway is do for an object whose home is another station. A task that only reads gets a temporary copy from storage.
func (o *object) doAway(t *task) (err error) {
	if !t.readOnly {
		return model.MovingError(o.id)
	}
	away := &object{d: o.d, id: o.id, source: o.currentSource(), isTemporary: true}
	away.live, err = away.read(t.ctx, lane{})
	if err == nil {
		_, err = t.work(t.ctx, away)
	}
	return err
}

// followPause is the delay before a nested call to a moving object is sent again.
const followPause = 10 * time.Millisecond

// invokeAtHome is like invoke, but follows an object whose shard is moving. Only errs.Unavailable promises that the callee had no
// effect; see task.outcome.
func (tx *transaction) invokeAtHome(c model.Call) (model.Result, error) {
	for {
		r, err := tx.invoke(c)
		moved := tx.o.d.Shards != nil && errs.Is(err, errs.Unavailable) && isMoving(err)
		if !moved || tx.slotless || time.Until(c.Deadline) < 2*followPause {
			return r, err
		}
		tx.o.d.withoutSlot(func() { time.Sleep(followPause) })
	}
}

// Vacate discards the state of the matching objects, and closes their listeners. Shards.Enter must already reject them.
func (d *Dispatcher) Vacate(matches func(id.Object) bool) {
	for _, o := range d.mailboxes() {
		if !matches(o.id) {
			continue
		}
		o.mu.Lock()
		o.failed, o.loading = o.live, nil // a load or a commit may have outlasted its task
		o.stream, o.usage, o.since = "", model.Usage{}, time.Now()
		if o.idle() {
			d.warm.drop(o)
		}
		o.hub.CloseListeners()
		d.Migrator.Wake(o.id, nil)
		d.Observer.ObjectChanged(ObjectEvent{Object: o.id, Kind: ObjectYielded})
		o.mu.Unlock()
		if o.id.IsInstance() {
			o.forget()
		}
	}
}

// Arrive starts the migrations and schedules of the matching objects, whose home this station has become.
func (d *Dispatcher) Arrive(matches func(id.Object) bool) {
	for _, o := range d.mailboxes() {
		o.mu.Lock()
		if p := o.source.Program; p != nil && !o.id.IsInstance() && matches(o.id) {
			d.Migrator.Wake(o.id, p)
			if p.HasSchedules() {
				d.Jobs.Wake(o.id)
			}
		}
		o.mu.Unlock()
	}
}
