package kernel

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/query"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// An instance has a mailbox only while it is warm, pinned or has listeners. Storage is the list of all instances.

// Directory lists objects and reads their keys, as storage does.
type Directory interface {
	Objects(ctx context.Context, q storage.ObjectsQuery) ([]storage.ObjectInfo, error)
	State(ctx context.Context, q storage.StateQuery) (storage.StatePage, error)
}

// findInstance is find for an instance, which need not exist.
func (d *Dispatcher) findInstance(name id.Object) (*object, error) {
	if _, err := d.policyOf(name.Script()); errs.Is(err, errs.NotFound) {
		return nil, NotInService(name)
	} else if err != nil {
		return nil, err
	}
	return d.pin(name), nil
}

// policyOf returns a script's `object.instances`, or errs.NotFound if the script is out of service or does not set it.
func (d *Dispatcher) policyOf(script id.Object) (*instance.Policy, error) {
	o, _ := d.lookUp(script)
	if o == nil {
		return nil, NotInService(script)
	}
	p, err := PolicyOf(o.currentSource().Program)
	if err == nil && p == nil {
		err = errs.New(errs.NotFound, "", "There is no script %q that sets `object.instances`.", script)
	}
	return p, err
}

// pin returns an object's mailbox, creating it if necessary. An instance keeps that mailbox until the caller calls unpin.
func (d *Dispatcher) pin(name id.Object) *object {
	if !name.IsInstance() {
		return d.ensure(name)
	}
	script, _ := d.lookUp(name.Script())
	o := d.locked(name)
	defer o.mu.Unlock()
	o.pins++
	if script != nil {
		o.inherit(script) // see shareLater
	}
	return o
}

// unpin undoes pin. A missing instance is evicted right away unless it has a VM, so that requests for unknown names use no memory.
func (o *object) unpin() {
	if !o.id.IsInstance() {
		return
	}
	o.mu.Lock()
	o.pins--
	cold := o.idle() && (o.live == nil || o.live.info.Sequence == 0 && o.vm.VM == nil && o.d.dryRun == nil)
	if cold {
		o.d.warm.drop(o)
	} else if o.idle() {
		o.d.warm.markIdle(o)
	}
	o.mu.Unlock()
	if cold {
		o.forget()
	}
	o.d.warm.trim()
}

// attach initializes an instance's new mailbox. The caller holds d.mu, so share cannot miss the mailbox.
func (d *Dispatcher) attach(o *object) {
	script := o.id.Script()
	if d.objects[script] != nil {
		o.inherit(d.objects[script])
	}
	o.timeline = d.timelines[o.id]
	delete(d.timelines, o.id)
	if d.instances[script] == nil {
		d.instances[script] = map[*object]struct{}{}
	}
	d.instances[script][o] = struct{}{}
	o.hub.OnClose = o.forget
}

// forget removes the mailbox of a cold instance, unless it is in use. The caller must not hold any lock.
func (o *object) forget() {
	d := o.d
	d.mu.Lock()
	defer d.mu.Unlock()
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.dropped || o.live != nil || !o.idle() || o.hub.HasListeners() {
		return
	}
	o.dropped = true
	d.warm.drop(o)
	delete(d.objects, o.id)
	delete(d.instances[o.id.Script()], o)
	if o.timeline != (timeline{}) { // otherwise lineage.MaxTimelines evictions would leave a lagging replica without a common ancestor
		d.timelines[o.id] = o.timeline
	}
}

// shareLater is like share, but does not wait, so that a save takes no longer with many warm instances. Each task inherits through pin.
func (d *Dispatcher) shareLater(script *object) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if len(d.instances[script.id]) > 0 {
		go d.share(script)
	}
}

// share passes a script's current source and service state to the mailboxes of its instances. It returns those that are not idle.
func (d *Dispatcher) share(script *object) (working []*object) {
	d.mu.RLock()
	all := slices.Collect(maps.Keys(d.instances[script.id]))
	d.mu.RUnlock()
	for _, o := range all {
		o.mu.Lock()
		o.inherit(script) // reads the script again, because another change may be in progress
		if !o.idle() {
			working = append(working, o)
		}
		o.mu.Unlock()
	}
	return working
}

// inherit copies a script's source and service state to one of its instances. The caller holds o.mu, unless the mailbox is new.
func (o *object) inherit(script *object) {
	script.mu.Lock()
	defer script.mu.Unlock()
	if script.dropped { // a newer mailbox may have taken its place
		return
	}
	moved := o.state != script.state || o.opening.Load() != script.opening.Load()
	if moved || o.served != script.served {
		o.hub.CloseListeners()
	}
	if moved {
		o.since, o.stream = time.Now(), "" // as in Yield and Open
	}
	o.source, o.served, o.state = script.source, script.served, script.state
	o.epoch.Store(script.epoch.Load())
	o.opening.Store(script.opening.Load())
}

// LoadedInstances returns the instances of a script that have a mailbox, whether or not they exist.
func (d *Dispatcher) LoadedInstances(script id.Object) (names []id.Object) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	for o := range d.instances[script] {
		names = append(names, o.id)
	}
	return names
}

// Exists reports whether an object is in service and, for an instance, whether it exists. It does not wait for the object's calls.
func (d *Dispatcher) Exists(ctx context.Context, name id.Object) (bool, error) {
	if !name.IsInstance() {
		_, err := d.find(name)
		return err == nil, nil
	}
	if _, err := d.policyOf(name.Script()); errs.Is(err, errs.NotFound) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	if o, _ := d.lookUp(name); o != nil && o.isOpen() {
		if info, known := o.info(ctx); known {
			return instance.Exists(info), nil
		}
	}
	info, err := storage.FindObject(ctx, d.Directory.Objects, name)
	return instance.Exists(info), err
}

// Exists implements model.Object.
func (tx *transaction) Exists(ctx context.Context, name id.Object) (exists bool, err error) {
	if !name.IsInstance() {
		return tx.o.d.Exists(ctx, name)
	}
	tx.o.d.withoutSlot(func() { exists, err = tx.o.d.Exists(ctx, name) })
	return exists, err
}

// ListInstances returns a page of the existing instances that q selects. next is the After of the next page, or empty on the last page. A
// page can be short or even empty although more follow.
func (d *Dispatcher) ListInstances(ctx context.Context, q storage.ObjectsQuery) (page []id.Object, next id.Object, err error) {
	stored, err := d.Directory.Objects(ctx, q)
	for _, info := range stored {
		if instance.Exists(info) {
			page = append(page, info.Object)
		}
	}
	if len(stored) == q.Limit {
		next = stored[len(stored)-1].Object
	}
	return page, next, err
}

// ListInstances implements model.Object.
func (tx *transaction) ListInstances(ctx context.Context, q storage.ObjectsQuery) (page []id.Object, next id.Object, err error) {
	tx.o.d.withoutSlot(func() { page, next, err = tx.o.d.ListInstances(ctx, q) })
	return page, next, err
}

// viewScript is like View for the object of a script with instances. That object runs no calls, so waiting for it cannot deadlock.
func (tx *transaction) viewScript(ctx context.Context, script id.Object, fn func(context.Context, Tx) error) (err error) {
	d := tx.o.d
	if _, err := d.policyOf(script); err != nil {
		return err
	}
	tx.block(func() { err = d.View(ctx, script, fn) })
	return err
}

// URL implements model.Object.
func (tx *transaction) URL(ctx context.Context, name id.Object) (url string, err error) {
	if find := tx.o.d.SiteURL; find != nil {
		tx.block(func() { url, err = find(ctx, name) })
	}
	return url, err
}

// block calls wait without holding a slot.
func (tx *transaction) block(wait func()) {
	if tx.task == nil { // no script is running, so there is no slot to release
		wait()
	} else {
		tx.o.d.withoutSlot(wait)
	}
}

// IndexRows implements model.Object.
func (tx *transaction) IndexRows(ctx context.Context, script id.Object, prefix string) (rows query.Index, err error) {
	switch p, err := tx.o.d.policyOf(script); {
	case err != nil:
		return rows, err
	case p.Index == "":
		return rows, errs.New(errs.NotFound, "", "The script %q does not set `object.instances.index`.", script)
	case tx.o.d.isAway(script):
		return tx.o.d.remoteIndex(script), nil
	}
	err = tx.viewScript(ctx, script, func(_ context.Context, index Tx) (err error) {
		rows.Rows, _, err = index.Snapshot(prefix)
		return err
	})
	return rows, err
}

// scriptFile returns the metadata of a file that an instance lacks, but that its script has.
func (tx *transaction) scriptFile(ctx context.Context, name string) (f storage.File, found bool, err error) {
	if d := tx.o.d; d.isAway(tx.o.id.Script()) {
		tx.block(func() { f, found, err = d.storedFile(ctx, tx.o.id.Script(), name) })
	} else {
		err = tx.viewScript(ctx, tx.o.id.Script(), func(ctx context.Context, script Tx) (err error) {
			f, found, err = script.File(ctx, name)
			return err
		})
	}
	if found {
		if tx.scriptFiles == nil {
			tx.scriptFiles = map[string]storage.File{}
		}
		tx.scriptFiles[name] = f
	}
	return f, found, err
}

// IsScriptFile implements model.Object.
func (tx *transaction) IsScriptFile(name string) bool {
	if _, found := tx.scriptFiles[name]; !found {
		return false
	}
	_, own := tx.live().files.Get(name)
	return !own
}
