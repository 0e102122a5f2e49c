package instances

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Mounted returns a tenant's existing instances of the given scripts. If tenant is empty, it returns the instances without a tenant.
func (m *Manager) Mounted(ctx context.Context, tenant id.Object, scripts ...id.Object) ([]id.Object, error) {
	return m.storedMounted(ctx, tenant, instance.Exists, scripts...)
}

// AwaitMounted returns a tenant's mounted instances and their remnants, including those that are being created. If the tenant is frozen,
// no others can follow.
func (m *Manager) AwaitMounted(ctx context.Context, tenant id.Object) ([]id.Object, error) {
	r, err := m.RecordOf(ctx, tenant)
	for _, script := range r.Mounts {
		err = cmp.Or(err, m.at.awaitCreations(ctx, script, none{}))
	}
	if err != nil {
		return nil, err
	}
	return m.storedMounted(ctx, tenant, instance.IsKept, r.Mounts...)
}

// storedMounted is like Mounted, but lets includes choose among all stored instances, whether or not they exist.
func (m *Manager) storedMounted(
	ctx context.Context, tenant id.Object, includes func(storage.ObjectInfo) bool, scripts ...id.Object,
) (names []id.Object, err error) {
	for _, script := range scripts {
		prefix := instance.Prefix(script)
		if tenant != "" {
			prefix = instance.MountedPrefix(script, tenant)
		}
		err := eachStored(ctx, m.Directory(), prefix, func(info storage.ObjectInfo) error {
			if owner, _ := info.Object.Tenant(); owner == tenant && includes(info) {
				names = append(names, info.Object)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return names, nil
}

// Retirement reads the retirement of a tenant's name, or of the tenant of a mounted instance. For any other instance, it returns the
// zero value.
func (m *Manager) Retirement(ctx context.Context, name id.Object) (instance.Retirement, error) {
	tenant, mounted := name.Tenant()
	if p, _ := m.Policy(name.Script()); p != nil && p.Create == "" && !mounted { // a script that does not load may have tenants
		return instance.Retirement{}, nil
	}
	value, err := m.storedKey(ctx, cmp.Or(tenant, name), keyspace.Retired)
	return instance.ParseRetirement(value), err
}

// CheckNoOutbox returns errs.Conflict if the next owner of a tenant's name would inherit the undelivered messages of a deleted one.
func (m *Manager) CheckNoOutbox(ctx context.Context, tenant id.Object, s instance.Settings) error {
	if !s.Tenants {
		return nil
	}
	remnants, err := m.storedMounted(ctx, tenant, func(info storage.ObjectInfo) bool { return !instance.Exists(info) }, s.Mounts...)
	for _, name := range slices.Insert(remnants, 0, tenant) {
		row, err := storage.FirstKey(ctx, m.Directory().State, storage.StateQuery{Object: name, Prefix: keyspace.Outbox})
		if err != nil {
			return err
		}
		if row.Key != "" {
			return errs.New(errs.Conflict, model.InstanceDeleting,
				"An earlier tenant named %q has undelivered messages. See \"station jobs ls %s\".", tenant, name)
		}
	}
	return err
}

// Renamed assigns a life and the new ID's tenant to an instance that was restored under that ID. earlier is the retirement that
// the restore has replaced.
func (m *Manager) Renamed(ctx context.Context, name id.Object, life string, earlier instance.Retirement) (err error) {
	var owner instance.Record
	tenant, mounted := name.Tenant()
	if mounted {
		if owner, err = m.RecordOf(ctx, tenant); err != nil {
			return err
		}
	}
	if earlier.Active() && earlier.Life == life { // it returns to an earlier name, whose messages are its own
		earlier = instance.Retirement{}
	} else if earlier.Active() {
		earlier = instance.Retirement{Until: m.Kernel.Now().UTC()}
	}
	return m.Kernel.Maintain(ctx, name, model.AnyCondition, func(_ context.Context, tx kernel.Tx) error {
		r, exists := tx.Instance()
		if exists {
			r.Life, r.Tenant = life, cmp.Or(owner.Life, r.Tenant) // a rename imports the tenant last
			if !mounted {
				r.Tenant = ""
			}
			tx.SetReserved(keyspace.Instance, r.Value())
		}
		if r.Tenants {
			tx.SetReserved(keyspace.Retired, earlier.Value())
		}
		return nil
	})
}

// Fence makes an existing instance refuse changes, even after a crash or a failover, until Imported is called for it.
func (m *Manager) Fence(ctx context.Context, name id.Object) error {
	return m.at.fence(ctx, name, none{})
}

func (m *Manager) fenceHere(ctx context.Context, name id.Object, _ none) error {
	err := m.Kernel.Maintain(ctx, name, model.AnyCondition, func(_ context.Context, tx kernel.Tx) error {
		if _, exists := tx.Instance(); exists {
			tx.SetReserved(keyspace.Fenced, []byte("true"))
		}
		return nil
	})
	if err != nil {
		return err
	}
	return m.awaitReplica(ctx, name)
}

// ResetMounted discards the listeners and VMs of a restored tenant's mounted instances that were never written. Otherwise, their close
// functions could create them. It only logs a failure, which must not stop the restore.
func (m *Manager) ResetMounted(ctx context.Context, tenant id.Object) {
	r, err := m.RecordOf(ctx, tenant)
	for _, script := range r.Mounts {
		err = cmp.Or(err, m.at.resetMount(ctx, script, mount{Tenant: tenant, Script: script}))
	}
	if err != nil {
		m.Log.Warn("cannot disconnect the listeners of a restored tenant's mounts", "object", tenant, "error", err)
	}
}

func (m *Manager) resetMount(ctx context.Context, _ id.Object, t mount) error {
	names, err := m.loaded(ctx, t)
	for _, name := range names {
		err = cmp.Or(err, m.at.reset(ctx, name, none{}))
	}
	return err
}

func (m *Manager) resetIfAbsent(ctx context.Context, name id.Object, _ none) error {
	return m.Kernel.Maintain(ctx, name, model.AnyCondition, func(_ context.Context, tx kernel.Tx) error {
		if _, exists := tx.Instance(); !exists && tx.Condition() == model.Normal {
			tx.DeleteInstance()
		}
		return nil
	})
}

// CheckNoOldIDs returns errs.Conflict if a tenant may have mounted instances with IDs of version 0.1, which its own ID does not select.
// Those are not recent, so it reads this station's storage.
func (m *Manager) CheckNoOldIDs(ctx context.Context, tenant id.Object) error {
	var mounts []id.Object
	if p, _ := m.Policy(tenant.Script()); p != nil {
		mounts = p.Mounts
	} else if r, err := m.RecordOf(ctx, tenant); err == nil { // a damaged tenant must remain deletable
		mounts = r.Mounts
	}
	for _, script := range mounts {
		prefix := instance.Prefix(script) + tenant.Name() + instance.Separator
		err := eachStored(ctx, m.Store, prefix, func(info storage.ObjectInfo) error {
			if instance.IsOldID(info.Object) && instance.Exists(info) {
				return errs.New(errs.Conflict, model.OldID,
					"%q still has an ID of version 0.1. Rename it as \"station health\" shows, or delete it.", info.Object)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// RebuildRecord returns a record for an instance that has lost its own. A tenant gets the life that its mounted instances name.
func (m *Manager) RebuildRecord(ctx context.Context, name id.Object) (instance.Record, error) {
	p, _ := m.Policy(name.Script()) // a script that does not load has no mounts
	if p == nil || !name.IsInstance() {
		return instance.Record{}, nil
	}
	names, err := m.Mounted(ctx, name, p.Mounts...)
	if len(names) == 0 {
		return instance.Record{}, err
	}
	mounted, err := m.RecordOf(ctx, names[0])
	return instance.Record{Life: mounted.Tenant}, err
}

// OldIDs returns some of the instances of a mounted script that still have IDs of version 0.1: their names have a dot, but name no script.
// It must run at the script's home. Once it has found none, it lists the instances again only after a restore or a move.
func (m *Manager) OldIDs(ctx context.Context, script id.Object) (old []id.Object, err error) {
	q := m.quotaOf(script)
	round := q.forgotten.Load() + 1
	if q.searched.Load() == round {
		return nil, nil
	}
	isScript := map[id.Object]bool{"": false}
	for query := (storage.ObjectsQuery{Prefix: instance.Prefix(script), Limit: storage.MaxPage}); ; {
		page, next, err := m.Kernel.ListInstances(ctx, query)
		for _, name := range page {
			tenant, _ := name.Tenant()
			if _, known := isScript[tenant.Script()]; !known && err == nil {
				isScript[tenant.Script()], err = m.HasStored(ctx, tenant.Script())
			}
			if strings.Contains(name.Name(), instance.Separator) && !isScript[tenant.Script()] {
				old = append(old, name)
			}
		}
		switch {
		case err != nil:
			return nil, err
		case len(old) > 0:
			return old, nil
		case next == "":
			q.searched.Store(round)
			return nil, nil
		}
		query.After = next
	}
}
