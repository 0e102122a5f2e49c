package sources

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/framework/internal/retryable"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// RetryTime is how long to wait for storage to restart after a crash.
const RetryTime = time.Minute

// retryPause is the delay before retrying a change that storage or the cluster did not accept.
const retryPause = time.Second

// startRetryTime is how long startup retries an individual object after storage errors. Tests shorten it.
var startRetryTime = 5 * time.Second

// Retry calls f again while it fails with a transient storage error, so that the supervisor has time to restart
// storage. f must be idempotent.
func Retry(ctx context.Context, f func() error) error {
	return retryUntil(ctx, time.Now().Add(RetryTime), f)
}

func retryUntil(ctx context.Context, until time.Time, f func() error) error {
	err := f()
	for ; retryable.Storage(err) && time.Now().Before(until); err = f() {
		if !timeutil.Sleep(ctx, 100*time.Millisecond) {
			return context.Cause(ctx)
		}
	}
	return err
}

// Open puts the stored scripts into service. A damaged object does not block the others. Open returns an error only if storage cannot list
// its objects or ctx is done.
func (o *Manager) Open(ctx context.Context) error {
	if err := Retry(ctx, func() error { return o.catalog.load(ctx) }); err != nil {
		return fmt.Errorf("loading the list of removed scripts: %w", err)
	}
	var heads map[id.Object]storage.ObjectInfo
	if err := Retry(ctx, func() (err error) { heads, err = listHeads(ctx, o.Store); return err }); err != nil {
		return err
	}
	o.founding = o.Registry != nil && o.Founder && len(o.Registry.Sources()) == 0
	o.fresh = true
	deadline := time.Now().Add(startRetryTime)
	open := func(ctx context.Context, info storage.ObjectInfo) error {
		if err := retryUntil(ctx, deadline, func() error { return o.load(ctx, info) }); err != nil && ctx.Err() == nil {
			o.serveUnreadable(ctx, info, err)
		}
		return context.Cause(ctx)
	}
	var objects []storage.ObjectInfo
	for _, info := range heads {
		o.fresh = o.fresh && info.Head == 0
		if !IsModule(info.Object) {
			objects = append(objects, info)
		} else if err := open(ctx, info); err != nil { // modules first, because objects depend on modules
			return err
		}
	}
	o.modules.changed, o.modules.resuming = true, true
	return forEachParallel(ctx, objects, open)
}

// Start finishes any interrupted relink. It then follows the cluster's registry, checks that the scripts load, and retries failed work
// until stop is called. Call it after Open, and before the Manager is used concurrently.
func (o *Manager) Start(ctx context.Context) (stop func()) {
	o.switchModules(ctx, func() {})
	o.founding, o.started = false, time.Now()
	ctx, cancel := context.WithCancel(ctx)
	resolving, stopResolving := context.WithCancel(context.WithoutCancel(ctx)) // calls outlive ctx and still need host names
	var all sync.WaitGroup
	all.Go(func() { o.Sites.Run(resolving) })
	all.Go(func() { o.Sites.Record(resolving, o.Behind) })
	all.Go(func() { o.checkLoads(ctx) })
	all.Go(func() { o.retry(ctx) })
	if o.Registry != nil {
		all.Go(func() { o.follow(ctx) })
		all.Go(func() { o.adoptAll(ctx) })
		all.Go(func() { o.adoptRemoved(ctx) })
	}
	return func() {
		cancel()
		stopResolving()
		all.Wait()
	}
}

// retry loads the stale objects and finishes pending relinks until ctx is done.
func (o *Manager) retry(ctx context.Context) {
	for timeutil.Sleep(ctx, retryPause) {
		for key := range o.stale.Range {
			at := usualLocation(key.(id.Object))
			unlock := o.lock(at)
			if err := o.reloadIfStale(ctx, at.object); err != nil {
				// The failure that made the object stale has reached its client, or health.
				o.Log.Debug("cannot load the stored script yet", "object", at.object, "error", err)
			}
			unlock()
		}
		if o.modulesChanged() {
			o.switchModules(ctx, func() {})
		}
	}
}

// markStale schedules a reload of an object if err is not nil, because a failed change might have been stored anyway. It returns err.
func (o *Manager) markStale(object id.Object, err error) error {
	if err != nil {
		o.stale.Store(object, true)
	}
	return err
}

// reloadIfStale loads an object again if markStale was called for it. The caller holds the object's lock.
func (o *Manager) reloadIfStale(ctx context.Context, object id.Object) error {
	if _, stale := o.stale.Load(object); !stale {
		return nil
	}
	if err := o.checkNotImporting(object); err != nil {
		return err
	}
	if err := o.catalog.load(ctx); err != nil {
		return err
	}
	info, err := o.Kernel.Info(ctx, object)
	if err != nil {
		return err
	}
	info.Object = object
	if err := o.load(ctx, info); err != nil {
		return err
	}
	o.stale.Delete(object)
	if IsModule(object) {
		o.modules.edited = true
	}
	return nil
}

// load serves what storage holds for an object or module. Except during Open, the caller holds the object's lock.
func (o *Manager) load(ctx context.Context, info storage.ObjectInfo) error {
	v, err := o.liveVersion(ctx, info)
	if err != nil {
		return err
	}
	was, _ := o.Lookup(info.Object)
	if v.Number == 0 {
		if was.isStored() {
			o.remove(info.Object)
		}
		return nil
	}
	if was.Script != nil && was.Version == v.Number {
		o.setObject(was, was.Script) // a failed deletion may have withdrawn it from the kernel
		return nil
	}
	at := locationOf(info.Object, v.Path)
	p, err := o.programOf(ctx, at, v)
	if err == nil {
		o.serve(ctx, at, v, p)
	}
	return err
}

// liveVersion returns the version that should be in service, or the zero value if there is none. That is the newest version with a path,
// unless the object was removed.
func (o *Manager) liveVersion(ctx context.Context, info storage.ObjectInfo) (storage.Version, error) {
	if info.Hash == "" || o.catalog.isRemoved(info.Object, info.Head) {
		return storage.Version{}, nil
	}
	v, err := o.Store.Version(ctx, info.Object, info.Head)
	if err != nil || v.Path != "" {
		return v, err
	}
	v, err = findVersion(ctx, o.Store, info.Object, hasPath)
	if err != nil || v.Number == 0 || o.catalog.isRemoved(info.Object, v.Number) {
		return storage.Version{}, err
	}
	return o.Store.Version(ctx, info.Object, v.Number)
}

// serveUnreadable lists an object that storage cannot read as out of service, and schedules another attempt.
func (o *Manager) serveUnreadable(ctx context.Context, info storage.ObjectInfo, why error) {
	at, _ := lastLocation(ctx, o.Store, info.Object) // the usual path will do for the report
	s := at.served(0, info.Hash, nil)
	s.unreadable = o.markStale(at.object, why)
	o.serveError(s, why)
	o.Errors.report(ctx, inStorage, at, SourceError{Kind: Pending, File: at.path, Message: why.Error()})
}

// listHeads returns the storage info of all objects except instances.
func listHeads(ctx context.Context, store Store) (map[id.Object]storage.ObjectInfo, error) {
	all := map[id.Object]storage.ObjectInfo{}
	for q := (storage.ObjectsQuery{Limit: storage.MaxPage}); ; {
		page, err := store.Objects(ctx, q)
		if err != nil {
			return nil, err
		}
		for _, info := range page {
			if !reserved.Is(info.Object) && !info.Object.IsInstance() {
				all[info.Object] = info
			}
		}
		if len(page) < q.Limit {
			return all, nil
		}
		q.After = page[len(page)-1].Object
		if q.After.IsInstance() {
			q.After = instance.Past(q.After.Script())
		}
	}
}
