package instances

import (
	"cmp"
	"context"
	"strings"

	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Mounted returns a tenant's existing instances of the given scripts. If tenant is empty, it returns the instances without a tenant.
func (m *Manager) Mounted(ctx context.Context, tenant id.Object, scripts ...id.Object) (names []id.Object, err error) {
	for _, script := range scripts {
		prefix := instance.Prefix(script)
		if tenant != "" {
			prefix = instance.MountedPrefix(script, tenant)
		}
		err := m.eachStored(ctx, prefix, func(info storage.ObjectInfo) error {
			if owner, _ := info.Object.Tenant(); owner == tenant && instance.Exists(info) {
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
