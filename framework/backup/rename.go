package backup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// A rename restores a backup of the frozen instance under the new name, and takes effect when it then deletes the original. A crash ends
// the freeze, so the imported instances are fenced until that moment, and the originals from just before it.

// prepareRename is prepare for a rename. It selects no items if an interrupted run has already moved the instance.
func (r *restore) prepareRename(ctx context.Context) error {
	from, to := id.Object(r.Only), id.Object(r.As)
	r.task = Task{Command: fmt.Sprintf("station rename %s %s", from, to), Scope: scopeOf(r.Only, r.As), From: from, To: to}
	r.Replace = true
	if moved, err := r.checkRename(ctx, from, to); moved || err != nil { // before the freeze, which would disturb the owner of a taken name
		r.task, _ = r.earlierRun()
		return err
	}
	if first, rerun := r.earlierRun(); rerun && !r.DryRun {
		if err := r.abandonRename(ctx, &first); err != nil {
			return err
		}
	}
	objects, err := r.freezeWithMounts(ctx, from, to)
	if err != nil {
		return err
	}
	if _, err := r.checkRename(ctx, from, to); err != nil {
		return err
	}
	objects = slices.DeleteFunc(objects, func(object id.Object) bool { return !r.Only.Has(object) })
	for _, object := range objects {
		info, err := storage.FindObject(ctx, r.Sources.Kernel.Directory.Objects, object)
		if err != nil {
			return err
		}
		if info.Due == storage.Held {
			r.task.Paused = append(r.task.Paused, r.target(object))
		}
	}
	backup, w := io.Pipe()
	var writing sync.WaitGroup
	defer writing.Wait()
	defer backup.Close() //nolint:errcheck // never fails
	c := r.newCreation(ctx, w, r.Only)
	writing.Go(func() { _ = w.CloseWithError(c.writeFrozen(ctx, objects)) }) // never fails
	if err := r.prepare(ctx, backup); err != nil {
		return err
	}
	return r.warnOfRename(ctx, from, to)
}

// checkRename returns an error unless an instance can take a new name. It reports whether an interrupted run has already moved it.
func (r *restore) checkRename(ctx context.Context, from, to id.Object) (moved bool, err error) {
	instances := r.Sources.Instances
	p, err := instances.Policy(from.Script())
	switch {
	case err != nil:
		return false, err
	case p == nil || p.Create == "" || !from.IsInstance() || strings.Contains(from.Name(), instance.Separator):
		return false, errs.New(errs.Invalid, "bad_parameter", "Cannot rename %q. Only an instance whose script has a create function "+
			`can be renamed, and not a mounted one. To copy an object, use "station restore --as".`, from)
	case to.Script() != from.Script() || strings.Contains(to.Name(), instance.Separator):
		return false, errs.New(errs.Invalid, "bad_parameter", `The new ID must have the form "%s:NAME", without dots.`, from.Script())
	}
	old, oldErr := r.ownerOf(ctx, from)
	next, nextErr := r.ownerOf(ctx, to)
	_, rerun := r.earlierRun()
	switch {
	case oldErr != nil || nextErr != nil:
		return false, cmp.Or(oldErr, nextErr)
	case rerun && !old.exists && next.exists && next.life == old.life:
		return true, nil
	case !old.exists:
		return false, kernel.NotInService(from)
	case next.exists && !next.isImportOf(old):
		return false, errs.New(errs.Conflict, "object_exists", "The object %q already exists. Choose another name.", to)
	case next.life != "" && next.life != old.life:
		return false, errs.New(errs.Conflict, "name_retired",
			`The name %q is retired. Choose another name, or run "station rm %[1]s --release" first.`, to)
	}
	if _, err := instances.ProcessMarks(ctx, to); err != nil { // the cleanup of an earlier owner would delete the moved instances
		return false, err
	}
	mounted, err := instances.Mounted(ctx, to, p.Mounts...)
	if len(mounted) > 0 && !rerun {
		return false, errs.New(errs.Conflict, "object_exists", "The object %q already exists. Choose another name.", mounted[0])
	}
	if err == nil && !rerun {
		err = instances.CheckNoOutbox(ctx, to, p.Settings)
	}
	return false, cmp.Or(err, instances.CheckName(ctx, to, p), instances.CheckNoOldIDs(ctx, from))
}

// owner is the instance that has a name, or has retired it.
type owner struct {
	life   string // empty if the name is free
	exists bool
	fenced bool
}

// isImportOf reports whether o is what an interrupted rename has imported of another instance. It has never accepted a write.
func (o owner) isImportOf(original owner) bool {
	return o.fenced && original.exists && o.life == original.life
}

func (m *Manager) ownerOf(ctx context.Context, name id.Object) (owner, error) {
	record, err := m.Sources.Instances.RecordOf(ctx, name)
	if err != nil || record.Life != "" {
		fence, unread := storage.FirstKey(ctx, m.Sources.Kernel.Directory.State, storage.StateQuery{Object: name, Prefix: keyspace.Fenced})
		return owner{record.Life, true, fence.Key != ""}, cmp.Or(err, unread)
	}
	retired, err := m.Sources.Instances.Retirement(ctx, name)
	return owner{life: retired.Life}, err
}

// selectRenamed moves the renamed instance to the end of r.items, and marks the original for deletion. It refuses to move data that is
// not whole, because the new name would hide that.
func (r *restore) selectRenamed() error {
	for _, t := range r.tasks() {
		if t.key() != r.task.key() && (t.affects(r.Only, r.items) || t.affects(r.As, nil)) {
			return errs.New(errs.Conflict, "import_in_progress", "Nothing was renamed. %s %s", t.problem(), t.advice())
		}
	}
	if i := slices.IndexFunc(r.backup.Failed, func(f Failure) bool { return f.Name != UnfinishedRestore }); i >= 0 {
		return errs.New(errs.Unavailable, model.StateLost,
			`Nothing was renamed. %s Run "station health" for the next steps.`, r.backup.Failed[i].Error)
	}
	r.plan.Backup.Failed = nil
	r.items = slices.Concat(r.items[1:], r.items[:1])
	r.backup.Absent = append(r.backup.Absent, id.Object(r.Only))
	return nil
}

// warnOfRename adds a warning for everything that refers to an instance by its name.
func (r *restore) warnOfRename(ctx context.Context, from, to id.Object) error {
	warn := func(format string, args ...any) {
		r.plan.Warnings = append(r.plan.Warnings, fmt.Sprintf(format, args...))
	}
	if tokens := r.Tokens(from, to); tokens != nil {
		warn("These tokens grant %s, and need to be created again for %s: %s.", from, to, strings.Join(tokens, ", "))
	}
	if tokens := r.Tokens(to, from); tokens != nil {
		warn("These tokens grant %s, and gain access to the data: %s.", to, strings.Join(tokens, ", "))
	}
	if p, _ := r.Sources.Instances.Policy(from.Script()); p != nil { // checkRename has loaded the script
		for _, host := range p.Hosts {
			warn("The site moves from %s%s to %s%[2]s, without a redirect.", from.Name(), strings.TrimPrefix(host, "*"), to.Name())
		}
	}
	domain, err := r.Sources.Instances.ClaimOf(ctx, from)
	if domain != "" {
		warn("The domain %s stops working until its TXT record has the new subdomain.", domain)
	}
	return err
}

func (r *restore) isRenamed(p *RestoredObject) bool { return r.Rename && p.ID == id.Object(r.As) }

// commitRename deletes the original and opens its successor, provided that nothing has changed since the backup.
func (r *restore) commitRename(ctx context.Context) error {
	for _, item := range r.items {
		if err := cmp.Or(r.Sources.Instances.Fence(ctx, item.ID), r.checkFrozen(&RestoredObject{ID: item.ID})); err != nil {
			return err
		}
	}
	if err := r.Sources.Instances.Retire(ctx, r.task.From, r.task.To); err != nil {
		return err
	}
	return r.reopen(ctx, r.task.From)
}

// abandonRename deletes what an interrupted rename has imported, unless the rename has taken effect.
func (m *Manager) abandonRename(ctx context.Context, t *Task) error {
	if t.From == "" {
		return nil
	}
	if err := m.reopen(ctx, t.From); err != nil {
		return err
	}
	old, oldErr := m.ownerOf(ctx, t.From)
	next, nextErr := m.ownerOf(ctx, t.To)
	if err := cmp.Or(oldErr, nextErr); err != nil || next.exists && !next.isImportOf(old) {
		return err
	}
	copied, err := m.Sources.Instances.AwaitMounted(ctx, t.To)
	for _, name := range copied {
		err = cmp.Or(err, m.Sources.Instances.Erase(ctx, name))
	}
	if err != nil || !next.exists {
		return err
	}
	return m.Sources.Instances.Retire(ctx, t.To, t.From) // messages may be waiting for that name
}

// reopening describes how to reopen an instance.
type reopening struct {
	Moved  bool // it has the new name
	Paused bool // its jobs were paused before the rename
}

// reopen lets an instance whose rename is recorded accept writes again, with its mounted instances, under whichever name it has.
func (m *Manager) reopen(ctx context.Context, from id.Object) error {
	if err := m.Sources.Imports.Sync(ctx); err != nil {
		return err
	}
	all := m.tasks()
	i := slices.IndexFunc(all, func(t Task) bool { return t.From == from })
	if i < 0 { // another station has finished it
		return nil
	}
	t := &all[i]
	for _, name := range []id.Object{t.From, t.To} {
		if exists, err := m.Sources.Inventory.Exists(ctx, name); err != nil {
			return err
		} else if !exists {
			continue
		}
		mounted, err := m.Sources.Instances.AwaitMounted(ctx, name)
		for _, object := range append(mounted, name) {
			err = cmp.Or(err, m.reopenAt(ctx, object, reopening{name == t.To, slices.Contains(t.Paused, object)}))
		}
		return err
	}
	return nil
}

func (m *Manager) reopenHere(ctx context.Context, object id.Object, how reopening) error {
	if how.Moved {
		m.Sources.Kernel.Thaw(object)
	}
	if err := m.Sources.Instances.Imported(ctx, object); err != nil || !how.Moved || how.Paused {
		return err
	}
	_, err := scheduler.Queue{Kernel: m.Sources.Kernel}.ResumeJobs(ctx, object, id.NewRequest())
	if errs.Is(err, errs.NotFound) { // its script is out of service, so no jobs can run
		return nil
	}
	return err
}
