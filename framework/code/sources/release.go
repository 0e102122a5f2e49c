package sources

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Release is a Plan in a form that can be stored and applied later. Each source already has its final version number and pins its modules,
// so a Release can be applied without making decisions or loading scripts. See package deploy.
type Release struct {
	Sources []registry.Source
	gainers map[id.Object]bool // objects that gain a host name; they switch first, so that the name is served without a gap
}

// NewRelease returns a Release with the versions that a plan stores and the sources that it removes. The plan must have passed the guard.
func (o *Manager) NewRelease(ctx context.Context, plan Plan, author, message string) (r *Release, err error) {
	r = &Release{gainers: map[id.Object]bool{}}
	now := time.Now().UTC().Truncate(time.Microsecond)
	for _, s := range plan {
		if err := cmp.Or(s.verdict.check(s.Object, s.Hash), o.checkNotImporting(s.Object)); err != nil {
			return nil, err
		}
		v := storage.Version{
			Number: s.Version, Time: now, Author: author, Message: message, Path: s.Path, Hash: s.Hash, Uses: s.uses, Text: s.Text,
			NoHosts: s.noHosts,
		}
		switch was, _ := o.Lookup(s.Object); {
		case s.Action == Keep:
			continue
		case s.Action == Remove:
			v, err = o.newestVersion(ctx, s.Object)
			if err != nil {
				return nil, err
			}
		case s.outside:
			v.Author, v.Message = "station", changedUses(was.uses, s.uses)
		}
		if err := o.checkHome(ctx, s.Object); err != nil {
			return nil, err
		}
		r.Sources = append(r.Sources, registry.Source{
			Object:  s.Object,
			Path:    s.Path,
			Removed: s.Action == Remove,
			Version: registry.Version(v),
		})
		r.gainers[s.Object] = slices.ContainsFunc(s.hosts, func(name string) bool { return o.Sites.Owner(name) != s.Object })
	}
	return r, nil
}

// newestVersion returns an object's newest stored version. If the object has never had a script that loads, only Number is set.
func (o *Manager) newestVersion(ctx context.Context, object id.Object) (storage.Version, error) {
	info, err := o.Kernel.Info(ctx, object)
	if err != nil || info.Hash == "" {
		return storage.Version{Number: info.Head}, err
	}
	return o.Reader.Stored(ctx, object, info.Head)
}

// frozenTime is how long a save waits for a release to finish.
const frozenTime = 5 * time.Second

// errFrozen means that a save was rejected because a release is still being applied. The error is not marked as transient because startup
// would then block while retrying it.
var errFrozen = &errs.Error{
	Kind:       errs.Busy,
	Code:       "deployment_unfinished",
	Message:    `A deployment is in progress, so nothing was saved. Try again. If this persists, run "station health".`,
	RetryAfter: time.Second,
}

// Freeze waits for the saves in progress and then keeps this station from creating versions until Thaw is called. This reserves the version
// numbers in r and prevents old scripts from being linked with the modules in r. Freeze may be called before Open.
func (o *Manager) Freeze(r *Release) {
	defer o.lockAll()()
	o.frozen.Store(r)
}

// Thaw ends a Freeze.
func (o *Manager) Thaw() { o.frozen.Store(nil) }

// CanRelease reports whether the version numbers of r are still available.
func (o *Manager) CanRelease(ctx context.Context, r *Release) (bool, error) {
	for _, s := range r.Sources {
		info, err := o.newest(ctx, s.Object)
		if err != nil || !s.Follows(info.Head, info.Hash) {
			return false, err
		}
	}
	return true, nil
}

// ApplyRelease puts a release into service on this station: first the modules, then the objects, then the removals. The station must be
// frozen and, in a cluster, the release must already be in the registry. ApplyRelease is idempotent, so it is safe to call again after an
// error or a crash.
func (o *Manager) ApplyRelease(ctx context.Context, r *Release) error {
	defer o.lockAll()()
	return o.applyRelease(ctx, r)
}

func (o *Manager) applyRelease(ctx context.Context, r *Release) error {
	o.Sites.Moving.Store(true)
	defer o.Sites.Moving.Store(false)
	var gainers, others, removals []registry.Source
	for _, s := range r.Sources {
		switch {
		case s.Removed:
			removals = append(removals, s)
		case r.gainers[s.Object]:
			gainers = append(gainers, s)
		case !IsModule(s.Object):
			others = append(others, s)
		default:
			o.modules.edited = true
			if err := o.releaseOne(ctx, s); err != nil {
				return err
			}
		}
	}
	var failure atomic.Pointer[error] // a damaged object must not hold up the others
	for _, some := range [][]registry.Source{gainers, others} {
		err := forEachParallel(ctx, some, func(ctx context.Context, s registry.Source) error {
			if err := o.releaseOne(ctx, s); err != nil {
				failure.CompareAndSwap(nil, &err)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	if err := failure.Load(); err != nil {
		return *err
	}
	for _, s := range removals {
		if err := o.releaseOne(ctx, s); err != nil {
			return err
		}
	}
	if !o.started.IsZero() {
		_ = o.Sites.AwaitResolved(ctx) // only avoids a false alarm about a moving host name
	}
	return nil
}

func (o *Manager) releaseOne(ctx context.Context, s registry.Source) error {
	at := locationOf(s.Object, s.Path)
	info, err := o.Kernel.Info(ctx, s.Object)
	switch {
	case err != nil:
	case !s.Follows(info.Head, info.Hash): // the object has been deleted since, or the cluster has moved on
	case s.Removed:
		err = o.takeOut(ctx, s.Object)
	default:
		err = o.applySource(ctx, at, s, nil)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", s.Path, err)
	}
	o.Errors.supersede(s.Object)
	return nil
}

// Behind reports whether this station has yet to apply the registry's newest change to an object or module.
func (o *Manager) Behind(object id.Object) bool {
	if o.Registry == nil {
		return false
	}
	newest, _ := o.Registry.Source(object)
	served, err := o.Lookup(object)
	if newest.Removed || newest.Deleted {
		return err == nil && served.Version > 0 && served.Version <= newest.Version.Number
	}
	if served.unreadable != nil && served.Hash == newest.Version.Hash { // the version arrived, but storage has lost it
		return false
	}
	return newest.Version.Path != "" && served.Version < newest.Version.Number
}

// checkModulesStored returns errBehind if a version pins a module version that this station has not received yet.
func (o *Manager) checkModulesStored(uses []storage.Use) error {
	for _, u := range uses {
		if served, _ := o.Lookup(u.Module); served.Version < u.Version && o.Behind(u.Module) {
			return errBehind
		}
	}
	return nil
}

// checkModulesCurrent returns errBehind if this station has yet to apply a change that the cluster made to one of the modules. A version
// created in that state could mix modules from two releases.
func (o *Manager) checkModulesCurrent(uses []storage.Use) error {
	if slices.ContainsFunc(uses, func(u storage.Use) bool { return o.Behind(u.Module) }) {
		return errBehind
	}
	return nil
}
