package instances

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
)

// CheckVersion returns why a version of a script must not go into service, or "" if it may. next is the version's policy, which may be nil.
// The text is in the style of a compiler error.
func (m *Manager) CheckVersion(ctx context.Context, script id.Object, next *instance.Policy) (problem string, err error) {
	stored, err := m.HasStored(ctx, script)
	switch {
	case err != nil, next == nil && !stored:
		return "", err
	case next == nil:
		problem, err = m.remaining(ctx, script)
		if problem != "" {
			problem = "without `object.instances`, the script would hide data: " + problem
		}
		return problem, err
	}
	if !stored {
		return m.checkUnused(ctx, script)
	}
	return "", nil
}

// HasStored reports whether anything is stored for a script's instances. It asks the script's home only if the version in service has
// instances, so that an ordinary script can be changed while its home is down.
func (m *Manager) HasStored(ctx context.Context, script id.Object) (bool, error) {
	from := m.Store
	if live, _ := m.Policy(script); live != nil { // a script that does not load creates no instances
		from = m.Directory()
	}
	page, err := from.Objects(ctx, storage.ObjectsQuery{Prefix: instance.Prefix(script), Limit: 1})
	return len(page) > 0, err
}

// checkUnused returns a problem if an ordinary object has keys or jobs, which `object.instances` would hide.
func (m *Manager) checkUnused(ctx context.Context, script id.Object) (problem string, err error) {
	row, err := storage.FirstKey(ctx, m.Directory().State, storage.StateQuery{Object: script, After: keyspace.Last})
	if row.Key != "" {
		return fmt.Sprintf("`object.instances` would hide the state of the object %s; "+
			"save the script under another ID, or delete the object first", script), nil
	}
	for q := (storage.StateQuery{Object: script, Prefix: keyspace.Reserved}); err == nil; q.After = row.Key {
		row, err = storage.FirstKey(ctx, m.Directory().State, q)
		if !keyspace.IsJob(row.Key) {
			break
		}
		if j, _ := jobs.Parse(row.Key, row.Value); j.Schedule == nil {
			return fmt.Sprintf("`object.instances` would keep the jobs of the object %s from running; "+
				"wait for them, or cancel them", script), nil
		}
	}
	return "", err
}

// CheckLosses returns a problem if a policy could delete or strand data of a script's existing instances, which an operator may intend.
func (m *Manager) CheckLosses(ctx context.Context, script id.Object, next *instance.Policy) (problem string, err error) {
	n, err := m.Directory().Instances(ctx, script)
	if err != nil || n == 0 {
		return "", err
	}
	u, err := m.Upgrade(ctx, script)
	if err != nil {
		return "", err
	}
	before := u.Target
	if live, _ := m.Policy(script); live != nil { // the stored target follows shortly after a save
		before = targetOf(live)
	}
	if next.Expire > 0 && (before.Expire == 0 || next.Expire < before.Expire) {
		return fmt.Sprintf("`object.instances.expire` would permanently delete each of the script's %s after %v seconds without a write",
			textutil.Count(n, "instance"), next.Expire.Seconds()), nil
	}
	dropped := slices.DeleteFunc(slices.Clone(before.Migrations), func(name string) bool { return slices.Contains(next.Migrations, name) })
	if len(dropped) > 0 && !(u.Finished() && u.Target.equal(before)) {
		return "some instances may not have run the migration " + strings.Join(dropped, ", ") + " yet, and never would", nil
	}
	for _, mounted := range before.Mounts {
		if slices.Contains(next.Mounts, mounted) {
			continue
		}
		if n, err := m.Directory().Instances(ctx, mounted); err != nil {
			return "", err
		} else if n > 0 {
			return fmt.Sprintf("without its mount, the instances of %s would be hidden from their tenants", mounted), nil
		}
	}
	return "", nil
}

// remaining describes the instances that still need a script, or returns "" if there are none.
func (m *Manager) remaining(ctx context.Context, script id.Object) (problem string, err error) {
	n, err := m.Directory().Instances(ctx, script)
	if n > 0 {
		return fmt.Sprintf(`%s has %s; delete them first with "station rm '%[1]s:*'"`, script, textutil.Count(n, "instance")), nil
	}
	if err != nil {
		return "", err
	}
	err = eachStored(ctx, m.Directory(), instance.Prefix(script), func(info storage.ObjectInfo) error {
		if info.Due == 0 { // a tombstone
			return nil
		}
		name := info.Object
		if info.Due <= storage.DueNow { // it may have marks
			if _, err := m.ProcessMarks(ctx, name); err != nil {
				return harmless(err, name)
			}
		}
		row, err := storage.FirstKey(ctx, m.Directory().State, storage.StateQuery{Object: name, Prefix: keyspace.Outbox})
		if row.Key != "" {
			problem = fmt.Sprintf(`the deleted instance %s has undelivered messages; see "station jobs ls %[1]s"`, name)
		}
		if _, mounted := name.Tenant(); mounted || err != nil {
			return err
		}
		retired, err := m.Retirement(ctx, name)
		if retired.Active() { // a later script would give the name out again
			problem = fmt.Sprintf(`the name %s is retired; release all such names with "station rm '%s:*' --release"`, name, script)
		}
		return err
	})
	return problem, err
}

// eachStored calls do for each stored instance with the given prefix, whether or not it exists. It stops at the first error.
func eachStored(ctx context.Context, from Store, prefix string, do func(storage.ObjectInfo) error) error {
	for q := (storage.ObjectsQuery{Prefix: prefix, Limit: storage.MaxPage}); ; {
		page, err := from.Objects(ctx, q)
		if err != nil || len(page) == 0 {
			return err
		}
		for _, info := range page {
			if err := do(info); err != nil {
				return err
			}
			q.After = info.Object
		}
	}
}

// CheckDeletion returns errs.Conflict if a script must not be deleted, because it has instances.
func (m *Manager) CheckDeletion(ctx context.Context, script id.Object) error {
	if stored, err := m.HasStored(ctx, script); !stored {
		return err
	}
	problem, err := m.remaining(ctx, script)
	if problem != "" {
		return errs.New(errs.Conflict, "has_instances", "The script cannot be deleted, because %s.", problem)
	}
	return err
}

// Purge removes whatever is stored for the instances of a deleted script, such as the receipts of messages.
func (m *Manager) Purge(ctx context.Context, script id.Object) error {
	if m.AwaitReplica != nil { // replication purges the tombstones once no station can bring an instance back
		return nil
	}
	if err := m.at.awaitCreations(ctx, script, none{}); err != nil {
		return err
	}
	return eachStored(ctx, m.Directory(), instance.Prefix(script), func(info storage.ObjectInfo) error {
		return m.at.purge(ctx, info.Object, none{})
	})
}

func (m *Manager) purge(ctx context.Context, name id.Object, _ none) error {
	return m.Kernel.ReplaceInstance(ctx, name, true, func(archive.After) error { return nil })
}
