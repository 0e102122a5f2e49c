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
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// A rename restores a backup of the frozen instance under the new name. It imports the mounted instances first, and then replaces the
// instance itself as any restore does, so the old and the new name never both exist.

// prepareRename is prepare for a rename. It selects no items if an interrupted run has already moved the instance.
func (r *restore) prepareRename(ctx context.Context) error {
	from, to := id.Object(r.Only), id.Object(r.As)
	r.task = Task{Command: fmt.Sprintf("station rename %s %s", from, to), Scope: scopeOf(r.Only, r.As), From: from, To: to}
	r.Replace = true
	if moved, err := r.checkRename(ctx, from, to); moved || err != nil { // before the freeze, which would disturb the owner of a taken name
		r.task, _ = r.earlierRun()
		return err
	}
	objects, err := r.freezeWithMounts(ctx, from, to)
	if err != nil {
		return err
	}
	if _, err := r.checkRename(ctx, from, to); err != nil {
		return err
	}
	objects = slices.DeleteFunc(objects, func(object id.Object) bool { return !r.Only.Has(object) })
	paused, err := r.pausedAmong(ctx, objects)
	if err != nil {
		return err
	}
	for _, object := range paused {
		r.task.Paused = append(r.task.Paused, r.target(object))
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
		return false, errs.New(errs.Invalid, "bad_parameter", "Cannot rename %q. Only an instance whose script has a create function can be "+
			`renamed, and not a mounted one. To copy an object, use "station restore --as".`, from)
	case to.Script() != from.Script() || strings.Contains(to.Name(), instance.Separator):
		return false, errs.New(errs.Invalid, "bad_parameter", `The new ID must have the form "%s:NAME", without dots in NAME.`, from.Script())
	}
	old, oldErr := r.ownerOf(ctx, from)
	next, nextErr := r.ownerOf(ctx, to)
	first, rerun := r.earlierRun()
	switch {
	case oldErr != nil || nextErr != nil:
		return false, cmp.Or(oldErr, nextErr)
	case rerun && !old.exists && next.exists && next.life == old.life:
		return true, nil
	case rerun && !old.exists: // for example, the station that has the staged export is down
		return false, errs.New(errs.NotFound, "", "The rename cannot be finished, because %q is gone.%s", from, wayBack(first.Saved))
	case !old.exists:
		return false, kernel.NotInService(from)
	case next.exists:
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
	return false, cmp.Or(err, instances.CheckName(ctx, to, p), instances.CheckNoOldIDs(ctx, from), instances.CheckNoOutbox(ctx, to, p.Settings))
}

// owner is the instance that has a name, or has retired it.
type owner struct {
	life   string // empty if the name is free
	exists bool
}

func (r *restore) ownerOf(ctx context.Context, name id.Object) (owner, error) {
	record, err := r.Sources.Instances.RecordOf(ctx, name)
	if err != nil || record.Life != "" {
		return owner{record.Life, true}, err
	}
	retired, err := r.Sources.Instances.Retirement(ctx, name)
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
		return errs.New(errs.Conflict, "degraded_backup", `Nothing was renamed. %s Run "station health" for the next steps.`,
			r.backup.Failed[i].Error)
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
	if tokens := r.Sources.Instances.TokensNaming(from); tokens != nil {
		warn("These tokens name %s, and need to be created again for %s: %s.", from, to, strings.Join(tokens, ", "))
	}
	if tokens := r.Sources.Instances.TokensNaming(to); tokens != nil {
		warn("These tokens name %s, and gain access to the data: %s.", to, strings.Join(tokens, ", "))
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

// retireOriginal deletes the renamed instance, provided that neither it nor a mounted instance has changed since the backup.
func (r *restore) retireOriginal(ctx context.Context) error {
	for _, item := range r.items {
		if err := r.checkFrozen(&RestoredObject{ID: item.ID}); err != nil {
			return err
		}
	}
	return r.Sources.Instances.Retire(ctx, id.Object(r.Only), id.Object(r.As))
}

// abandonRename deletes the mounted instances that an interrupted rename has copied, unless it has deleted the originals.
func (m *Manager) abandonRename(ctx context.Context, t *Task) error {
	if t.From == "" {
		return nil
	}
	retired, err := m.Sources.Instances.Retirement(ctx, t.From)
	if err != nil || retired.Successor == t.To {
		return err
	}
	if taken, err := m.Sources.Inventory.Exists(ctx, t.To); taken || err != nil {
		return err
	}
	copied, err := m.Sources.Instances.AwaitMounted(ctx, t.To)
	for _, name := range copied {
		err = cmp.Or(err, m.Sources.Instances.Erase(ctx, name))
	}
	return err
}

// resumeRenamed resumes the jobs that the import has paused.
func (r *restore) resumeRenamed(ctx context.Context) error {
	mounted, err := r.Sources.Instances.AwaitMounted(ctx, id.Object(r.As))
	if err != nil {
		return err
	}
	paused, err := r.pausedAmong(ctx, append(mounted, id.Object(r.As)))
	for _, object := range paused {
		if !slices.Contains(r.task.Paused, object) {
			err = cmp.Or(err, r.resumeAt(ctx, object, struct{}{}))
		}
	}
	for i, p := range r.done.Objects {
		if !slices.Contains(r.task.Paused, p.ID) {
			r.done.Objects[i].PausedJobs = 0
		}
	}
	return err
}

func (m *Manager) resumeHere(ctx context.Context, object id.Object, _ struct{}) error {
	_, err := scheduler.Queue{Kernel: m.Sources.Kernel}.ResumeJobs(ctx, object, id.NewRequest())
	return err
}

// pausedAmong returns the instances whose jobs are paused.
func (m *Manager) pausedAmong(ctx context.Context, names []id.Object) (paused []id.Object, err error) {
	for _, name := range names {
		info, err := storage.FindObject(ctx, m.Sources.Kernel.Directory.Objects, name)
		if err != nil {
			return nil, err
		}
		if info.Due == storage.Held {
			paused = append(paused, name)
		}
	}
	return paused, nil
}
