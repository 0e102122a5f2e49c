package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// A tenant is restored together with its mounted instances, and a mounted instance only under the tenant that it belonged to.

// liveRecord returns the record that an instance has on the station.
func (r *restore) liveRecord(ctx context.Context, name id.Object) (instance.Record, error) {
	record, err := r.Sources.Instances.RecordOf(ctx, name)
	if errs.Is(err, errs.Corrupt) { // damaged data must not block its own repair
		return record, nil
	}
	return record, err
}

// selectMounted moves the mounted instances to the end of r.items, and drops those that would not have their tenant. It names these, and
// the old IDs that belong to a selected tenant but are not selected.
func (r *restore) selectMounted(ctx context.Context) error {
	var first, last []Item
	var skipped, old []id.Object
	lives := map[id.Object]string{} // of the restored objects, by target; empty for a script or a remnant
	oldPrefixes := map[string]bool{}
	for _, item := range r.items {
		record := r.exportOf(item.ID).Record
		lives[r.target(item.ID)] = record.Life
		for _, script := range record.Mounts {
			oldPrefixes[instance.Prefix(script)+item.ID.Name()] = true
		}
	}
	for _, item := range r.items {
		if !strings.Contains(r.target(item.ID).Name(), instance.Separator) || r.exportOf(item.ID).Record.Tenants {
			first = append(first, item)
		} else if has, err := r.hasTenant(ctx, item, lives); err != nil {
			return err
		} else if has {
			last = append(last, item)
		} else if !r.exportOf(item.ID).Remnant {
			skipped = append(skipped, item.ID)
		}
	}
	r.items = slices.Concat(first, last)
	if len(skipped) > 0 {
		const reason = "A mounted instance is restored only under the tenant that it belonged to."
		if len(r.items) == 0 {
			return errs.New(errs.Conflict, "other_instance", "Cannot restore %s. %s Restore that tenant.", textutil.Some(skipped), reason)
		}
		r.plan.Warnings = append(r.plan.Warnings, fmt.Sprintf("This restore skips %s. %s", textutil.Some(skipped), reason))
	}
	for _, item := range r.backup.Objects {
		tenant, _, _ := strings.Cut(item.ID.Name(), instance.Separator)
		if instance.IsOldID(item.ID) && oldPrefixes[instance.Prefix(item.ID.Script())+tenant] && !r.Only.Has(item.ID) {
			old = append(old, item.ID)
		}
	}
	if len(old) > 0 {
		r.plan.Warnings = append(r.plan.Warnings, fmt.Sprintf("This restore skips %s, because those are IDs of version 0.1. "+
			"Restore '%s:TENANT.*' with --as '%[2]s:SCRIPT.TENANT.*' next.", textutil.Some(old), old[0].Script()))
	}
	return nil
}

// hasTenant reports whether an item whose target has a dot in its name can be restored. lives is as in selectMounted.
func (r *restore) hasTenant(ctx context.Context, item Item, lives map[id.Object]string) (bool, error) {
	e, target := r.exportOf(item.ID), r.target(item.ID)
	tenant, mounted := target.Tenant()
	if !mounted || e.Remnant && target == item.ID {
		return target == item.ID, nil
	}
	life, restored := lives[tenant]
	if !restored {
		owner, err := r.liveRecord(ctx, tenant)
		if err != nil {
			return false, err
		}
		life = owner.Life
	}
	if _, known := lives[tenant.Script()]; life == "" && !known && r.Only == "" { // an old ID with several dots
		return true, nil
	}
	return life != "" && cmp.Or(e.Record.Tenant, life) == life, nil
}

// checkNewName returns an error if an item cannot be restored as the given instance.
func (r *restore) checkNewName(ctx context.Context, item Item, target id.Object) error {
	if target == item.ID {
		return nil
	}
	e := r.exportOf(item.ID)
	if e.Index {
		return errs.New(errs.Invalid, "bad_parameter", "%q has instances, so it cannot become one. Select \"%[1]s:NAME\" instead.", item.ID)
	}
	if i := slices.IndexFunc(e.Receivers, r.Only.Has); i >= 0 && !r.Force && !r.Rename {
		return errs.New(errs.Conflict, "messages_waiting", "In this backup, %q has undelivered messages, which would still go to %q. "+
			"Make a new backup once they have been delivered, or pass --force and cancel them.", item.ID, e.Receivers[i])
	}
	p, err := r.Sources.Instances.Policy(target.Script())
	if p == nil { // checkScript decides
		return err
	}
	return r.Sources.Instances.CheckName(ctx, target, p)
}

// checkMax refuses copies that would exceed `object.instances.max`. The limit does not block a repair or a rename.
func (r *restore) checkMax(ctx context.Context) error {
	type group struct{ script, tenant id.Object }
	copies := map[group]int{}
	for i, item := range r.items {
		p := r.plan.Objects[i]
		if p.ID.IsInstance() && p.ID != item.ID && !p.Replaced && !p.Deleted && !instance.IsOldID(item.ID) {
			tenant, _ := p.ID.Tenant()
			copies[group{p.ID.Script(), tenant}]++
		}
	}
	for g, n := range copies {
		policy, _ := r.Sources.Instances.Policy(g.script) // a script that does not load has no limit
		if policy == nil || r.Force || r.Rename {
			continue
		}
		existing, err := r.Sources.Instances.Mounted(ctx, g.tenant, g.script)
		if err != nil {
			return err
		}
		if int64(len(existing)+n) > policy.Max {
			return errs.New(errs.Conflict, "instance_limit", "Nothing was restored, because the script %q would exceed its limit of %s. "+
				"Raise `object.instances.max`, or pass --force.", g.script, textutil.Count(policy.Max, "instance"))
		}
	}
	return nil
}

// checkOwner refuses to restore a tenant under a name that another tenant has or has retired, whose tokens would still apply.
func (r *restore) checkOwner(ctx context.Context, item Item, target id.Object) error {
	if r.Force || r.Rename || !r.mayBeTenant(item) { // a rename has its own checks
		return nil
	}
	owner, err := r.liveRecord(ctx, target)
	if err != nil || owner.Life != "" && !owner.Tenants {
		return err
	}
	retired, err := r.Sources.Instances.Retirement(ctx, target)
	if err != nil && !errs.Is(err, errs.Corrupt) {
		return err
	}
	e := r.exportOf(item.ID)
	life := cmp.Or(owner.Life, retired.Life)
	if retired.Successor != "" && !r.targets[retired.Successor] && !e.Remnant {
		r.plan.Warnings = append(r.plan.Warnings, fmt.Sprintf("%s was renamed to %s, which this restore leaves as it is. "+
			`To replace that one, run "station restore %[1]s --as %s %s".`, target, retired.Successor, r.sourceFlag()))
	}
	if life == "" && target != item.ID {
		return r.Sources.Instances.CheckNoOutbox(ctx, target, owner.Settings)
	}
	if life == "" || life == cmp.Or(e.Record.Life, e.Retired) || e.Remnant && r.backup.Replaced {
		return nil
	}
	if first, rerun := r.earlierRun(); rerun && life == first.lifeOfCopy(target) {
		return nil
	}
	return errs.New(errs.Conflict, "other_instance", "The name %q belongs to another tenant than the one in the backup, or is retired. "+
		"Choose another name with --as, or pass --force to replace that tenant, whose tokens stay valid.", target)
}

// lifeUnder returns the life that an instance gets under another ID. It keeps its own if it has been renamed to that ID since the backup.
func (r *restore) lifeUnder(ctx context.Context, item Item, target id.Object) (string, error) {
	life := r.exportOf(item.ID).Record.Life
	live, err := r.liveRecord(ctx, target)
	if err != nil || life == "" || live.Life != life {
		return r.task.lifeOfCopy(target), err
	}
	if original, err := r.liveRecord(ctx, item.ID); err != nil || original.Life == life { // the first run stopped during the import
		return r.task.lifeOfCopy(target), err
	}
	return life, nil
}

// mayBeTenant reports whether an item is a tenant in the backup, or its target's script may have tenants.
func (r *restore) mayBeTenant(item Item) bool {
	target := r.target(item.ID)
	p, _ := r.Sources.Instances.Policy(target.Script()) // a script that does not load may have tenants
	return target.IsInstance() && (p == nil || p.Tenants || r.exportOf(item.ID).Record.Tenants)
}

// surplus returns the instances in the restore's scope, and the restored tenants' mounted instances, that did not exist at the time of the
// backup. It adds those to r.kept that the backup may have failed to read, or has but does not restore, possibly under an old ID.
func (r *restore) surplus(ctx context.Context) (names []id.Object, err error) {
	skipped := map[id.Object]bool{}
	for _, item := range r.backup.Objects {
		skipped[item.ID] = !r.targets[item.ID] && (r.As == "" || instance.IsOldID(item.ID))
	}
	mayHaveExisted := func(name id.Object) bool {
		return skipped[name] || skipped[instance.OldID(name)] ||
			slices.ContainsFunc(r.backup.Failed, func(f Failure) bool { return f.mayHide(name) })
	}
	owners, err := r.unrestored(ctx)
	if err != nil {
		return nil, err
	}
	for name, life := range owners {
		keep := mayHaveExisted(name)
		if keep && life != nil { // it must not pass to another tenant
			live, err := r.liveRecord(ctx, name)
			if err != nil {
				return nil, err
			}
			keep = live.Tenant == *life
		}
		if keep {
			r.kept[name] = true
		} else {
			names, r.retires[name] = append(names, name), life == nil
		}
	}
	return names, nil
}

// unrestored returns the candidates for surplus. For a restored tenant's mounted instance, the value is that tenant's life in the backup.
func (r *restore) unrestored(ctx context.Context) (map[id.Object]*string, error) {
	found := map[id.Object]*string{}
	for _, only := range r.task.Scope.Selectors {
		prefix, many := only.Stem()
		if !many || r.task.Scope.Sparse {
			continue
		}
		for name, err := range r.Sources.Inventory.Instances(ctx, string(prefix)) {
			if err != nil {
				return nil, err
			}
			if only.Matches(name) {
				found[name] = nil
			}
		}
	}
	for _, item := range r.items {
		if !r.mayBeTenant(item) {
			continue
		}
		mounted, err := r.dependents(ctx, r.target(item.ID))
		if err != nil {
			return nil, err
		}
		for _, name := range mounted {
			found[name] = new(r.exportOf(item.ID).Record.Life)
		}
	}
	maps.DeleteFunc(found, func(name id.Object, _ *string) bool { return r.targets[name] })
	return found, nil
}

// mayHide reports whether the failure may be the reason that a backup lacks an instance. A failure that names no objects may concern any.
func (f Failure) mayHide(name id.Object) bool {
	if only := instance.Selector(f.Name); only.Check() == nil {
		return only.Matches(name) || !f.Lost && only.Has(name)
	}
	return f.Name != deploymentRecords && f.Name != UnfinishedRestore
}
