package sources

import (
	"context"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Delete removes an ordinary object with its state, log, versions and files. If ifMatch is not empty, it must be the hash of
// the newest version. Calls in progress finish normally; queued calls find no object. A new object with the same ID starts empty
// and continues the version numbers. If Delete returns errs.Unknown, the object might or might not have been deleted.
func (o *Manager) Delete(ctx context.Context, object id.Object, ifMatch string) error {
	if err := reserved.Check(object); err != nil {
		return err
	}
	if err := o.deleteHere(ctx, object, ifMatch); err != nil {
		return err
	}
	o.await(ctx, object, 0)
	return nil
}

func (o *Manager) deleteHere(ctx context.Context, object id.Object, ifMatch string) error {
	if s, err := o.Lookup(object); err == nil && s.Script == nil {
		return o.deleteModule(ctx, locationOf(object, s.Path), ifMatch)
	}
	defer o.lock(location{object: object})()
	if err := o.checkNotImporting(object); err != nil {
		return err
	}
	if o.Instances == nil {
		return o.deleteLocked(ctx, object, ifMatch)
	}
	if err := o.Instances.CheckDeletion(ctx, object); err != nil {
		return err
	}
	if err := o.deleteLocked(ctx, object, ifMatch); err != nil {
		return err
	}
	if o.Shared { // until then, another station can create an instance
		o.AwaitPeers(ctx, object, 0)
	}
	return o.Instances.Purge(ctx, object)
}

// deleteLocked deletes an object that is not a module. The caller holds the object's lock.
func (o *Manager) deleteLocked(ctx context.Context, object id.Object, ifMatch string) error {
	s, missing := o.Lookup(object)
	info, err := o.Kernel.Info(ctx, object)
	switch {
	case err != nil:
		return err
	case missing != nil && (info.Hash == "" || IsModule(object)): // nothing to delete: no script and no version, or a deleted module
		return missing
	case ifMatch != "" && ifMatch != info.Hash:
		return otherVersion(object, info)
	}
	if o.Registry != nil {
		if err := o.checkHome(ctx, object); err != nil {
			return err
		}
		if err := o.Registry.Delete(ctx, object, info.Head); err != nil {
			return err
		}
	}
	err = o.storeDeletion(ctx, location{object: object, path: s.Path})
	if err == nil {
		o.Errors.supersede(object)
	} else if o.Registry != nil {
		return errs.Wrap(errs.Unknown, "sources", err,
			"The object was deleted in the cluster, but this station could not store the deletion yet.")
	}
	return err
}

func otherVersion(object id.Object, info storage.ObjectInfo) error {
	return errs.New(errs.Precondition, "",
		"The object %q was not deleted, because its newest version (%d) is not the one you specified. Review that version first.",
		object, info.Head)
}

// deleteModule takes a module out of service. The module's versions are kept, because objects still use them.
func (o *Manager) deleteModule(ctx context.Context, at location, ifMatch string) error {
	defer o.lock(at)()
	info, err := o.Kernel.Info(ctx, at.object)
	if err == nil && ifMatch != "" && ifMatch != info.Hash {
		err = otherVersion(at.object, info)
	}
	if err == nil {
		err = o.takeOut(ctx, at.object)
	}
	if err == nil {
		o.modules.edited = true
	}
	return err
}

// takeOut takes an object or module out of service. Its data and versions are kept. The caller holds the object's lock.
func (o *Manager) takeOut(ctx context.Context, object id.Object) error {
	if err := o.withdraw(ctx, object); err != nil {
		return o.markStale(object, err)
	}
	o.Errors.supersede(object)
	o.remove(object)
	return nil
}

// withdraw records in the registry or the catalog that an object or module is out of service. The stored data is kept.
func (o *Manager) withdraw(ctx context.Context, object id.Object) error {
	info, err := o.Kernel.Info(ctx, object)
	if err != nil || info.Hash == "" {
		return err
	}
	if o.registered(object).Version.Number == 0 {
		return o.catalog.setRemoved(ctx, object, info.Head)
	}
	head, err := o.Store.Version(ctx, object, info.Head)
	if err != nil {
		return err
	}
	return o.Registry.Remove(ctx, object, head)
}

// storeDeletion ends the object's incarnation on this station.
func (o *Manager) storeDeletion(ctx context.Context, at location) (err error) {
	if o.Shared {
		err = o.storeShared(ctx, registry.Source{Object: at.object, Incarnation: o.registered(at.object).Incarnation, Deleted: true})
	} else {
		err = o.Kernel.Delete(ctx, at.object)
	}
	if err != nil {
		return o.markStale(at.object, err)
	}
	o.unserve(at.object)
	o.Kernel.Drop(at.object)
	o.Log.Info("object was deleted", "object", at.object, "path", at.path)
	return nil
}
