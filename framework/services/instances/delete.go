package instances

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// pageGap is how long DeleteAll waits for the request for its next page before it counts as interrupted.
const pageGap = time.Minute

// deletion describes how to delete an instance.
type deletion struct {
	Life    string            // if set, an instance with another life stays
	Among   instance.Selector // the messages to these objects are discarded
	Release bool
}

// Deleted is the result of deleting an instance.
type Deleted struct {
	Existed bool
	Tenant  bool // the name was retired or released
}

// Delete deletes an instance with its history, files and log, and a tenant with its mounted instances. Messages that they have sent to
// other objects are still delivered. A tenant's name is retired unless release is set, which also frees a name that is retired already.
// Delete returns errs.NotFound if there is nothing to do, and errs.Conflict if a token or an old ID is in the way. It also works while
// the script is out of service.
func (m *Manager) Delete(ctx context.Context, name id.Object, release bool) (Deleted, error) {
	done, err := m.deleteAndProcessMarks(ctx, name, deletion{Among: instance.Selector(name), Release: release})
	if err == nil && done == (Deleted{}) {
		err = kernel.NotInService(name)
	}
	return done, err
}

func (m *Manager) deleteAndProcessMarks(ctx context.Context, name id.Object, d deletion) (Deleted, error) {
	if err := m.CheckNoOldIDs(ctx, name); err != nil {
		return Deleted{}, err
	}
	done, err := m.at.delete(ctx, name, d)
	if err != nil {
		return done, err
	}
	if _, err := m.ProcessMarks(ctx, name); err != nil {
		m.Log.Debug("the cleanup after deleting an instance continues in the background", "object", name, "error", err)
	}
	return done, nil
}

// DeleteAll is Visit with Delete as the action, but also discards the messages among the selected instances. Until the last page, such a
// message cannot create its receiver. DeleteAll must run at the script's home.
func (m *Manager) DeleteAll(ctx context.Context, only instance.Selector, after id.Object, release bool) (Summary, id.Object, error) {
	script := id.Object(only).Script()
	q := m.quotaOf(script)
	q.deleting.Store(only, time.Now().Add(pageGap))
	if err := m.awaitCreations(ctx, script, none{}); err != nil {
		return Summary{}, "", err
	}
	s, next, err := m.visit(ctx, only, after, instance.IsKept, func(ctx context.Context, name id.Object) (bool, error) {
		done, err := m.deleteAndProcessMarks(ctx, name, deletion{Among: only, Release: release})
		q.deleting.Store(only, time.Now().Add(pageGap))
		return done != Deleted{}, err
	})
	if next == "" {
		q.deleting.Delete(only)
	}
	s.Unchanged = 0 // remnants
	return s, next, err
}

// checkSender returns an error if an instance would be created by a message that DeleteAll is about to discard, or that it has discarded
// while the message was on its way. The caller holds a unit of q.creations, so a DeleteAll that starts later finds the instance.
func (m *Manager) checkSender(ctx context.Context, q *quota, r reservation) error {
	if r.Sender == "" {
		return nil
	}
	refusal := errs.New(errs.Busy, model.InstanceDeleting, "%q is being deleted together with the sender.", r.Name)
	for key, until := range q.deleting.Range {
		if only := key.(instance.Selector); time.Now().After(until.(time.Time)) {
			q.deleting.CompareAndDelete(key, until)
		} else if only.Has(r.Sender) && only.Has(r.Name) {
			return refusal
		}
	}
	if queued, err := m.storedKey(ctx, r.Sender, r.Message); err != nil || queued != nil {
		return err
	}
	return refusal
}

// ApplyDeletion applies the message that objects.delete has sent. Applying it again has no effect.
func (m *Manager) ApplyDeletion(ctx context.Context, name id.Object, value []byte) error {
	var life string
	if err := json.Unmarshal(value, &life); err != nil || life == "" || !name.IsInstance() {
		return errs.New(errs.Corrupt, "", "The request to delete %q is damaged.", name)
	}
	_, err := m.at.delete(ctx, name, deletion{Life: life, Among: instance.Selector(name)})
	return err
}

func (m *Manager) deleteHere(ctx context.Context, name id.Object, d deletion) (done Deleted, err error) {
	err = m.Kernel.Maintain(ctx, name, model.AnyCondition, func(_ context.Context, tx kernel.Tx) error {
		r, exists := tx.Instance()
		if err := m.CheckNotRestoring(name, r.Mounts...); err != nil {
			return err
		}
		if d.Life != "" && d.Life != r.Life {
			return nil
		}
		lost := !exists && tx.Condition() != model.Normal
		p, err := m.Policy(name.Script())
		if lost && err != nil { // only the script can tell whether this is a tenant
			return err
		}
		if lost && p != nil {
			r.Settings = p.Settings
			tx.SetReserved(keyspace.Instance, r.Value())
		}
		done = Deleted{Existed: exists || lost, Tenant: r.Tenants}
		if d.Release && isTaken(tx) {
			done.Tenant = true
			if token := m.releaseUnlessGranted(tx, name); token != "" {
				return errs.New(errs.Conflict, "name_granted", "Nothing was changed, because the token %q would have access to the next "+
					"owner of %q. Run \"station token revoke %[1]s\" first.", token, name)
			}
		}
		tx.DiscardMessages(d.Among.Has)
		if done.Existed {
			tx.DeleteInstance()
		}
		return nil
	})
	return done, err
}

// CheckNotRestoring returns errs.Unavailable if an object must not be deleted, because a running restore would bring back the object, its
// instances or its mounted instances. The restore announces instances by also freezing their wildcards.
func (m *Manager) CheckNotRestoring(object id.Object, mounts ...id.Object) error {
	err := cmp.Or(m.Kernel.CheckNotFrozen(object), m.Kernel.CheckNotFrozen(id.Object(instance.All(object))))
	for _, script := range mounts {
		err = cmp.Or(err, m.Kernel.CheckNotFrozen(id.Object(instance.MountedPrefix(script, object)+"*")))
	}
	return err
}

// isTaken reports whether a transaction's object is a tenant or a retired name.
func isTaken(tx kernel.Tx) bool {
	r, _ := tx.Instance()
	retired, _ := tx.Get(keyspace.Retired)
	return r.Tenants || instance.ParseRetirement(retired).Active()
}

// releaseUnlessGranted frees the name of a tenant that has been deleted, or that the transaction deletes. If a token names the tenant, it
// returns that token's name instead. It does nothing for any other instance.
func (m *Manager) releaseUnlessGranted(tx kernel.Tx, name id.Object) (token string) {
	if !isTaken(tx) {
		return ""
	}
	token = m.TokenNaming(name)
	if token == "" {
		tx.SetReserved(keyspace.Retired, instance.Retirement{Until: m.Kernel.Now().UTC()}.Value())
	}
	return token
}

// Erase deletes an instance for a restore. Unlike Delete, it discards all of the instance's messages, frees its name as expiration does,
// and does not fail if there is no such instance.
func (m *Manager) Erase(ctx context.Context, name id.Object) error {
	if err := m.at.erase(ctx, name, ""); err != nil {
		return err
	}
	_, err := m.ProcessMarks(ctx, name)
	return err
}

// Retire is like Erase, but retires a tenant's name. If successor is set, the instance has been renamed to it; see instance.Retirement.
func (m *Manager) Retire(ctx context.Context, name, successor id.Object) error {
	if err := m.at.retire(ctx, name, successor); err != nil || successor != "" { // the successor must not wait for the cleanup
		return err
	}
	_, err := m.ProcessMarks(ctx, name)
	return err
}

func (m *Manager) retire(ctx context.Context, name, successor id.Object) error {
	return m.drop(ctx, name, "", func(tx kernel.Tx) {
		if r, exists := tx.Instance(); exists && successor != "" {
			retired := instance.Retire(r.Life)
			retired.Successor = successor
			tx.SetReserved(keyspace.Retired, retired.Value())
		}
	})
}

func (m *Manager) erase(ctx context.Context, name id.Object, among instance.Selector) error {
	return m.drop(ctx, name, among, func(tx kernel.Tx) { m.releaseUnlessGranted(tx, name) })
}

// drop deletes an instance, and discards its messages to the selected objects. markName first records what becomes of the name.
func (m *Manager) drop(ctx context.Context, name id.Object, among instance.Selector, markName func(kernel.Tx)) error {
	err := m.Kernel.Maintain(ctx, name, model.AnyCondition, func(_ context.Context, tx kernel.Tx) error {
		markName(tx)
		tx.DiscardMessages(among.Has)
		tx.DeleteInstance()
		return nil
	})
	if err != nil {
		return err
	}
	return m.awaitReplica(ctx, name) // otherwise a failover could hand the instance to the next tenant
}
