package sources

import (
	"context"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// On shared storage, every station follows the registry as in a cluster, but an object has a single copy, which only its home may change.

// homeChange is a change to a stored object. At most one field is set. Several stations may request the same version or deletion.
type homeChange struct {
	Version     *storage.Version // stores a version
	Incarnation uint64           // ends an earlier incarnation
	Entry       *storage.Entry   // appends to the log
}

func (o *Manager) changeHere(ctx context.Context, object id.Object, c homeChange) error {
	switch {
	case c.Version != nil:
		return o.Kernel.Publish(ctx, object, *c.Version)
	case c.Incarnation > 0:
		return o.Kernel.DeleteBefore(ctx, object, c.Incarnation)
	case c.Entry != nil:
		return o.Kernel.AppendLog(ctx, object, c.Entry.Level, c.Entry.Message, c.Entry.Fields)
	}
	return o.checkNotImporting(object)
}

// checkHome returns an error unless an object's home responds and has stored the registry's newest change. The registry holds only one
// version of each source, so a further change would otherwise leave a gap. checkHome does nothing unless the storage is shared.
func (o *Manager) checkHome(ctx context.Context, object id.Object) error {
	if !o.Shared {
		return nil
	}
	newest := o.registered(object)
	if err := o.change(ctx, object, homeChange{}); errs.Is(err, errs.Unknown) {
		return errs.New(errs.Unavailable, "home_down", "The station that runs %q is not responding. Nothing was changed.", object)
	} else if err != nil {
		return err
	}
	info, err := o.Kernel.Info(ctx, object)
	if err == nil && (info.Head < newest.Version.Number || lineage.IncarnationOf(info.Incarnation) < newest.Incarnation) {
		return errBehind
	}
	return err
}

// storeShared has the home store a source or a deletion, unless storage already has it.
func (o *Manager) storeShared(ctx context.Context, s registry.Source) error {
	info, err := o.Kernel.Info(ctx, s.Object)
	if err == nil && lineage.IncarnationOf(info.Incarnation) < s.Incarnation {
		err = o.change(ctx, s.Object, homeChange{Incarnation: s.Incarnation})
	}
	if err == nil && !s.Deleted && info.Head < s.Version.Number {
		err = o.change(ctx, s.Object, homeChange{Version: (*storage.Version)(&s.Version)})
	}
	return err
}

// CatchUp waits until this station serves the registry's newest sources, so that an arriving object does not return to older code. It
// waits at most missedTime, because a version that the previous home never stored needs the new home first.
func (o *Manager) CatchUp(ctx context.Context) error {
	if err := o.Registry.Sync(ctx); err != nil {
		return err
	}
	o.awaitSources(ctx)
	return nil
}

// Refresh is like CatchUp, but waits for the sources only once for each revision of the registry. It is cheap enough to call for every
// request.
func (o *Manager) Refresh(ctx context.Context) error {
	if err := o.Registry.Sync(ctx); err != nil {
		return err
	}
	if revision := o.Registry.Revision(); revision != o.refreshed.Load() {
		o.awaitSources(context.WithoutCancel(ctx))
		o.refreshed.Store(revision)
	}
	return nil
}

func (o *Manager) awaitSources(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, missedTime)
	defer cancel()
	for _, s := range o.Registry.Sources() {
		for o.Behind(s.Object) && timeutil.Sleep(ctx, followPause) { // health reports a lasting lag; see Unapplied
		}
	}
}

// RegisterOrphan registers an object whose previous home died right after importing it.
func (in *Imports) RegisterOrphan(ctx context.Context, object id.Object) error {
	if err := in.Sync(ctx); err != nil {
		return err
	}
	info, err := in.m.Kernel.Info(ctx, object)
	if err != nil || info.Hash == "" || info.Head <= in.m.registered(object).Version.Number {
		return err
	}
	return in.m.register(ctx, object)
}
