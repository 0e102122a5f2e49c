package backup

import (
	"cmp"
	"context"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/internal/retryable"
	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Before a restore changes anything, it freezes its objects on all stations and saves them to a backup, which reverses the restore.

// freezeHere keeps objects frozen on this station for as long as the request stays open and its sender is active.
func (m *Manager) freezeHere(ctx context.Context, from id.Station, objects []id.Object, _ io.Reader, confirm func(struct{})) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := m.Sources.Kernel.Freeze(ctx, objects); err != nil {
		return err
	}
	confirm(struct{}{})
	for timeutil.Sleep(ctx, time.Second) && (from == m.Station || slices.Contains(m.Cluster.ActivePeers(), from)) {
	}
	return nil
}

// freeze freezes the restore's objects on all active stations until r.freezing is done, and keeps r.frozen up to date. A station that
// is late, or whose freeze has ended, is not asked again: it may have accepted a write that the restore has not saved.
func (r *restore) freeze() {
	ctx, names := r.freezing, maps.Clone(r.targets)
	for object := range r.targets { // see instances.Manager.CheckNotRestoring
		if object.IsInstance() {
			names[id.Object(instance.All(object.Script()))] = true
		}
		if tenant, mounted := object.Tenant(); mounted {
			names[id.Object(instance.MountedPrefix(object.Script(), tenant)+"*")] = true
		}
	}
	for _, holders := range r.newNames.byLife { // their accounts are read in several steps
		for _, name := range holders {
			names[name] = true
		}
	}
	objects := slices.Collect(maps.Keys(names))
	rpc.Gather(append(r.Cluster.ActivePeers(), r.Station), func(station id.Station) (struct{}, bool) {
		request, end := context.WithCancel(ctx)
		confirmed := make(chan struct{}, 1)
		go func() {
			defer end()
			if err := r.freezeAt(request, station, objects, nil, func(struct{}) { confirmed <- struct{}{} }); ctx.Err() == nil {
				// CheckFrozen stops the restore at the first object that this affects.
				r.Log.Warn("a station has not kept the objects of a restore frozen", "station", station, "error", err)
			}
		}()
		select {
		case <-confirmed:
			r.frozen.LoadOrStore(station, request)
		case <-request.Done():
		case <-time.After(r.Sources.Kernel.Limits.MaxTime + peerTimeout): // a call may have to finish first
		}
		return struct{}{}, true
	})
}

// freezeWithMounts freezes objects and their mounted instances, unless this is a dry run. It returns all of them.
func (r *restore) freezeWithMounts(ctx context.Context, objects ...id.Object) ([]id.Object, error) {
	r.targets = map[id.Object]bool{}
	add := func(more []id.Object) {
		for _, object := range more {
			r.targets[object] = true
		}
		if !r.DryRun && len(more) > 0 {
			r.freeze()
		}
	}
	add(objects)
	var all []id.Object
	for _, object := range objects {
		if !object.IsInstance() {
			continue
		}
		mounted, err := r.Sources.Instances.AwaitMounted(ctx, object)
		if err != nil {
			return nil, err
		}
		all = append(all, mounted...)
	}
	add(all)
	return slices.Sorted(maps.Keys(r.targets)), nil
}

// writeFrozen writes the given objects and ends the backup. It fails if it cannot read one of them.
func (c *creation) writeFrozen(ctx context.Context, objects []id.Object) error {
	for _, object := range objects {
		if err := c.add(ctx, sources.Listed{Object: object}); err != nil {
			return err
		}
		if f := c.manifest.Failed; len(f) > 0 {
			return c.readError(f[0])
		}
	}
	c.listLosses(ctx, func(object id.Object) bool { return slices.Contains(objects, object) })
	return c.close()
}

// checkFrozen returns an error unless an object's home has refused its writes since before they were saved, or the data may be discarded.
func (r *restore) checkFrozen(p *RestoredObject) error {
	if r.Discard || !p.Replaced && !p.ID.IsInstance() { // only an instance can be created by a call
		return nil
	}
	home := r.homeOf(p.ID)
	if r.stayedFrozen(home) {
		return nil
	}
	return errs.New(errs.Unavailable, "", "Station %q has started, stopped or not responded, so it may have accepted writes.", home)
}

func (r *restore) homeOf(object id.Object) id.Station {
	return cmp.Or(r.Cluster.Elsewhere(object), r.Station)
}

// stayedFrozen reports whether a station has been running and reachable since the restore froze its objects.
func (r *restore) stayedFrozen(station id.Station) bool {
	request, found := r.frozen.Load(station)
	return found && request.(context.Context).Err() == nil
}

// saveReplaced saves the restore's objects as they are now, and sets r.done.Saved.
func (r *restore) saveReplaced(ctx context.Context) (err error) {
	var lacks *Failure
	r.done.Saved, err = r.SaveReplaced(ctx, func(w io.Writer) (Manifest, error) {
		c := r.newCreation(ctx, w, cmp.Or(r.As, r.Only))
		c.manifest.Replaced, c.manifest.Scope = true, r.task.Scope
		if err := r.writeReplaced(ctx, c); err != nil {
			return Manifest{}, err
		}
		if i := slices.IndexFunc(c.manifest.Failed, func(f Failure) bool { return !f.Lost }); i >= 0 {
			lacks = &c.manifest.Failed[i]
		}
		if lacks != nil && !r.Discard {
			return Manifest{}, c.readError(*lacks)
		}
		if err := c.close(); err != nil {
			return Manifest{}, err
		}
		if r.checkRoom(ctx) != nil {
			return Manifest{}, errs.New(errs.Conflict, "",
				"The disk has no room for both the saved and the restored data.")
		}
		return c.manifest, nil
	})
	switch {
	case ctx.Err() != nil:
		return errs.Wrap(errs.Unavailable, "backup.Restore", context.Cause(ctx), "The restore was canceled. Nothing was changed.")
	case err != nil && r.Rename:
		return errs.New(errs.Unavailable, "", "Nothing was renamed, because the data could not be saved first. %s", errs.From(err).Text())
	case err != nil && !r.Discard && slices.ContainsFunc(r.plan.Objects, isReplaced):
		if retryable.Read(err) {
			return errs.Wrap(errs.Unavailable, "backup.Restore", err,
				"Nothing was restored, because the current data could not be saved first. %s %s",
				errs.From(err).Text(), retryable.Advice)
		}
		return errs.New(errs.Conflict, "needs_discard", "Nothing was restored, because the current data could not be saved first. %s "+
			"Fix that and try again, or pass --discard to restore anyway.", errs.From(err).Text())
	case err != nil:
		r.warn("The earlier data was not saved, so this restore cannot be reversed. %s", errs.From(err).Text())
	case lacks != nil:
		r.warn("Some of the earlier data was not saved, such as %s: %s", lacks.Name, lacks.Error)
	}
	return nil
}

// writeReplaced writes the objects that exist to c, and lists the others as absent. It adds the modules that the restore may change.
func (r *restore) writeReplaced(ctx context.Context, c *creation) error {
	inventory, err := r.Sources.Inventory.All(ctx)
	if err != nil {
		return err
	}
	stored := map[id.Object]bool{}
	for _, s := range inventory {
		stored[s.Object] = true
	}
	for i, p := range r.plan.Objects {
		entries := len(c.manifest.Objects) + len(c.manifest.Failed)
		if stored[p.ID.Script()] {
			if err := c.add(ctx, sources.Listed{Object: p.ID}); err != nil {
				return err
			}
		}
		if entries == len(c.manifest.Objects)+len(c.manifest.Failed) && !p.Replaced {
			c.manifest.Absent = append(c.manifest.Absent, p.ID)
		}
		r.Progress(Progress{Saving: true, Done: i + 1, Total: len(r.plan.Objects)})
	}
	maps.DeleteFunc(r.kept, func(object id.Object, _ bool) bool { return r.targets[object] }) // deleted with its tenant
	for _, object := range slices.Sorted(maps.Keys(r.kept)) {                                 // otherwise the reversal would delete them
		if err := c.add(ctx, sources.Listed{Object: object}); err != nil {
			return err
		}
	}
	_, modules := r.usedModules()
	for _, item := range r.backup.Modules {
		modules[item.ID] = modules[item.ID] || r.Only == "" || r.backup.Replaced
	}
	for _, s := range inventory {
		if !modules[s.Object] {
			continue
		}
		if err := c.add(ctx, s); err != nil {
			return err
		}
	}
	c.listLosses(ctx, func(object id.Object) bool { return r.targets[object] })
	return nil
}
