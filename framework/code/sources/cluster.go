package sources

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// History fetches an object's versions from other stations. after and before are exclusive bounds. See cluster.Service.
type History func(ctx context.Context, object id.Object, after, before uint64) ([]storage.Version, error)

const (
	// missedTime is how long to wait for versions that no station has yet. The station that saved such a version might
	// still be storing it.
	missedTime  = time.Second
	aloneTime   = 5 * time.Second      // replaces missedTime if no peer responds, as when all stations are starting at once
	followPause = 5 * time.Millisecond // polling interval while waiting for an object to catch up
	manyBytes   = 1 << 20              // approximate size limit of the sources in one History response
)

// catchUp prepares an object for the source s if this station has missed earlier changes. It deletes the incarnations
// that have ended according to the registry, and stores the missed versions that precede s.
func (o *Manager) catchUp(ctx context.Context, s registry.Source) error {
	if !o.usesRegistry() {
		return nil
	}
	if err := o.Registry.PersistHome(s.Object); err != nil {
		return err
	}
	info, err := o.Kernel.Info(ctx, s.Object)
	for n := lineage.IncarnationOf(info.Incarnation); err == nil && n < s.Incarnation; n++ {
		err = o.Kernel.Delete(ctx, s.Object)
	}
	if err != nil {
		return err
	}
	head, newest := max(info.Head, s.Earlier), s.Version.Number
	for began := time.Now(); head+1 < newest; {
		missed, err := o.History(ctx, s.Object, head, newest)
		late := time.Since(began) > missedTime && err == nil || time.Since(began) > aloneTime
		for _, v := range missed {
			if v.Number != head+1 && head > 0 && !late { // versions of earlier incarnations no longer exist
				break
			}
			if err := o.Kernel.Publish(ctx, s.Object, v); err != nil {
				return err
			}
			head = v.Number
		}
		pause := followPause
		if err != nil {
			pause = missedTime / 10
		}
		if late && len(missed) == 0 { // continue without the missed versions: only the newest version is required
			if err != nil {
				o.Log.Warn("older versions of an object are missing on this station",
					"object", s.Object, "after", head, "before", newest, "error", err)
			}
			return nil
		}
		if head+1 < newest && !timeutil.Sleep(ctx, pause) {
			return context.Cause(ctx)
		}
	}
	return nil
}

// follow applies registry changes to the local objects until ctx is done.
func (o *Manager) follow(ctx context.Context) {
	open := map[id.Object]registry.Source{} // changes that have not been applied yet
	for ctx.Err() == nil {
		wait, stop := ctx, func() {}
		if len(open) > 0 {
			wait, stop = context.WithTimeout(ctx, retryPause)
		}
		changed, _ := o.Registry.Changed(wait) // fails only when wait is done
		stop()
		for _, s := range changed {
			open[s.Object] = s
		}
		var mu sync.Mutex
		for _, modules := range []bool{true, false} { // modules first, because objects depend on modules
			some := slices.DeleteFunc(slices.Collect(maps.Values(open)), func(s registry.Source) bool {
				return IsModule(s.Object) != modules
			})
			_ = forEachParallel(ctx, some, func(ctx context.Context, s registry.Source) error { // fails only when ctx is done
				if err := o.followOne(ctx, s); err != nil {
					o.Log.Warn("cannot apply the newest source of an object yet",
						"object", s.Object, "version", s.Version.Number, "error", err)
					o.unapplied.LoadOrStore(s.Object, time.Now())
					return nil
				}
				o.unapplied.Delete(s.Object)
				mu.Lock()
				defer mu.Unlock()
				delete(open, s.Object)
				return nil
			})
		}
	}
}

// Unapplied returns the object or module whose newest change in the registry this station has been failing to apply the longest, and the
// time of the first failure. The ID is empty if there is none.
func (o *Manager) Unapplied() (object id.Object, since time.Time) {
	for key, value := range o.unapplied.Range {
		candidate, failed := key.(id.Object), value.(time.Time)
		if o.Behind(candidate) && (object == "" || failed.Before(since)) {
			object, since = candidate, failed
		}
	}
	return object, since
}

// followOne applies the newest source from the registry to one object or module.
func (o *Manager) followOne(ctx context.Context, s registry.Source) error {
	at := locationOf(s.Object, s.Path)
	served, _ := o.Lookup(s.Object)
	if !s.Deleted && !s.Removed && served.Version == s.Version.Number && served.Hash == s.Version.Hash {
		return nil
	}
	defer o.lock(at)()
	if err := o.checkNotImporting(s.Object); err != nil {
		return err
	}
	if now, _ := o.Registry.Source(s.Object); now.Incarnation != s.Incarnation ||
		now.Version.Number != s.Version.Number || now.Removed != s.Removed {
		return nil // superseded by a newer change
	}
	info, err := o.Kernel.Info(ctx, s.Object)
	switch {
	case err != nil:
		return err
	case s.Deleted && lineage.IncarnationOf(info.Incarnation) < s.Incarnation:
		return o.storeDeletion(ctx, at)
	case s.Deleted && o.Shared && o.Behind(s.Object): // the home has already stored the deletion
		return o.storeDeletion(ctx, at)
	case s.Deleted, info.Head > s.Version.Number: // this station has just published a newer version
		return nil
	case s.Removed, s.Version.Path == "":
		if err := o.store(ctx, s); err != nil {
			return err
		}
		return o.load(ctx, storage.ObjectInfo{Object: s.Object, Head: s.Version.Number, Hash: s.Version.Hash})
	}
	return o.applySource(ctx, at, s, nil)
}

// adoptAll registers the sources that this station had before joining the cluster, and any sources that the registry has lost.
func (o *Manager) adoptAll(ctx context.Context) {
	all := o.Logged()
	modules := slices.DeleteFunc(slices.Clone(all), func(object id.Object) bool { return !IsModule(object) })
	objects := slices.DeleteFunc(all, IsModule)
	for _, object := range append(modules, objects...) { // modules first, because objects depend on modules
		for s, err := o.Lookup(object); err == nil && s.Version > 0; s, err = o.Lookup(object) {
			head, known := o.Registry.Source(object)
			if known && s.Version <= head.Version.Number {
				break
			}
			// Without the lock, a removal could miss the registry, which would then put the object back into service.
			unlock := o.lock(usualLocation(object))
			err := o.register(ctx, object)
			unlock()
			if err == nil && head.Deleted { // the object was either imported after the deletion, or is about to be deleted here
				break
			}
			if err != nil && ctx.Err() == nil {
				// Health reports a cluster without a leader, and failing storage.
				o.Log.Warn("cannot register an object with the cluster yet; retrying", "error", err)
			}
			if err != nil && !timeutil.Sleep(ctx, retryPause) {
				return
			}
		}
	}
}

// adoptRemoved registers the scripts that were removed before the cluster was created. Otherwise, their data would have no replicas.
func (o *Manager) adoptRemoved(ctx context.Context) {
	adopt := func(object id.Object) error {
		defer o.lock(usualLocation(object))()
		if _, known := o.Registry.Source(object); known || o.Shared {
			return nil
		}
		info, err := o.Kernel.Info(ctx, object)
		if err != nil || info.Hash == "" { // it was deleted
			return err
		}
		return o.register(ctx, object)
	}
	for pause := retryPause; ; pause = min(2*pause, RetryTime) {
		var err error
		for name := range o.catalog.table.Records() {
			err = cmp.Or(err, adopt(id.Object(name)))
		}
		if err == nil || !timeutil.Sleep(ctx, pause) {
			return
		}
		o.Log.Warn("cannot register a removed script with the cluster yet; retrying", "error", err)
	}
}

// register registers a local object with the cluster, which makes this station the object's home.
func (o *Manager) register(ctx context.Context, object id.Object) error {
	if o.Registry == nil {
		return nil
	}
	info, err := o.Kernel.Info(ctx, object)
	if err != nil {
		return err
	}
	v, err := o.Store.Version(ctx, object, info.Head)
	if err != nil {
		return err
	}
	return o.Registry.Adopt(ctx, registry.Source{
		Object:      object,
		Path:        cmp.Or(v.Path, o.PathOf(object)),
		Incarnation: lineage.IncarnationOf(info.Incarnation),
		Removed:     o.catalog.isRemoved(object, v.Number),
		Version:     registry.Version(v),
	})
}
