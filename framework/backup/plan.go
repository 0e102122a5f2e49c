package backup

import (
	"cmp"
	"context"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/backup/archives"
	"github.com/dbbasic/station/framework/cluster/membership"
	"github.com/dbbasic/station/framework/cluster/replica"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// staged describes one export that has been copied from the backup to the stage.
type staged struct {
	span
	archives.Inspection // zero for a module
}

// prepare checks the backup, stages the exports that the restore needs, and sets r.plan.
func (r *restore) prepare(ctx context.Context, from io.Reader) error {
	if err := r.readBackup(ctx, from); err != nil {
		return err
	}
	r.plan = Restored{Backup: r.backup.Manifest}
	if !r.Rename {
		r.task = r.newTask()
	}
	if err := r.selectItems(ctx); err != nil {
		return err
	}
	if r.Rename {
		if err := r.selectRenamed(); err != nil {
			return err
		}
	}
	if err := r.checkNoLostState(); err != nil {
		return err
	}
	if r.restoresDeployments() {
		if err := r.Deployments.CheckExport(*r.backup.deployments); err != nil {
			return err
		}
	}
	if err := r.takeOver(); err != nil {
		return err
	}
	deletions, err := r.planDeletions(ctx)
	if err != nil {
		return err
	}
	for _, item := range r.items {
		p, err := r.planObject(ctx, item)
		if err != nil {
			return err
		}
		r.plan.Objects = append(r.plan.Objects, p)
	}
	r.plan.Objects = append(r.plan.Objects, deletions...)
	if err := r.checkMax(ctx); err != nil {
		return err
	}
	if i := slices.IndexFunc(r.plan.Objects, isReplaced); i >= 0 && !r.Replace && !r.DryRun {
		return errs.New(errs.Conflict, "object_exists",
			"The object %q already exists, so nothing was restored. Confirm that existing objects may be replaced.", r.plan.Objects[i].ID)
	}
	if err := r.findNewNames(ctx); err != nil {
		return err
	}
	if err := r.orderByNewNames(); err != nil {
		return err
	}
	r.warnOfMessages(ctx)
	return cmp.Or(r.warnOfAccounts(ctx), r.warnOfOthers(ctx), r.checkRoom(ctx))
}

func (r *restore) exportOf(object id.Object) staged { return r.exports[section{objectsFolder, object}] }

func isReplaced(p RestoredObject) bool { return p.Replaced }

func (r *restore) readBackup(ctx context.Context, from io.Reader) error {
	boot, err := r.Store.Boot(ctx)
	if err != nil {
		return err
	}
	r.backup, err = read(from, func(s section, export io.Reader) (err error) {
		e := staged{span: span{Run: r.stage.run, Offset: r.stage.size}}
		switch {
		case ctx.Err() != nil:
			return errs.Wrap(errs.Unavailable, "backup.Restore", context.Cause(ctx), "The restore was canceled. Nothing was changed.")
		case r.stage.err != nil:
			return r.stage.err
		case s.folder == modulesFolder:
			err = archives.Verify(io.TeeReader(export, r.stage))
		case r.Only.Has(s.id):
			e.Inspection, err = r.inspect(ctx, s.id, boot.Number, io.TeeReader(export, r.stage))
		default:
			return archives.Verify(export)
		}
		for _, m := range e.Modules {
			r.pinned[m.Use] = m // one copy of each text
		}
		e.Size, e.Modules = r.stage.size-e.Offset, nil
		r.exports[s] = e
		return err
	})
	if err == nil && r.stage.err == nil {
		r.stage.err = r.stage.flush()
	}
	if r.stage.err != nil {
		return errs.Wrap(errs.Unavailable, "backup.Restore", r.stage.err,
			"Nothing was changed, because the station cannot store a temporary copy of the data. %s %s",
			errs.From(r.stage.err).Text(), roomAdvice)
	}
	return err
}

// inspect inspects an export. To save memory, it keeps the script only if the station has instances of it.
func (r *restore) inspect(ctx context.Context, object id.Object, boot uint64, export io.Reader) (archives.Inspection, error) {
	found, err := r.Archives.Inspect(object, boot, export)
	if err != nil || found.Script == nil {
		return found, err
	}
	script := cmp.Or(id.Object(r.As), object).Script()
	if r.isArriving(ctx, script) {
		return found, nil
	}
	stored, err := r.Sources.Instances.HasStored(ctx, script)
	if !stored {
		found.Script = nil
	}
	return found, err
}

// isArriving reports whether this station has only just joined, and has yet to receive a script from its running home.
// It cannot tell yet whether the script has instances.
func (r *restore) isArriving(ctx context.Context, script id.Object) bool {
	if r.Sources.CheckInService(script) == nil {
		return false
	}
	return slices.Contains(r.Cluster.ActivePeers(), r.Cluster.Home(script)) && r.isCopying(ctx, script)
}

// isCopying reports whether this station's replica of a script is incomplete.
func (r *restore) isCopying(ctx context.Context, script id.Object) bool {
	isOurs := func(c membership.Replica) bool { return c.Station == r.Station && c.Incomplete }
	return slices.ContainsFunc(r.Cluster.Placement(ctx, script).Replicas, isOurs)
}

// selectItems sets r.items and r.targets, and drops the rest from r.backup.Absent. From then on, r.Only is empty only if the restore is
// of a whole backup.
func (r *restore) selectItems(ctx context.Context) error {
	r.items = slices.DeleteFunc(slices.Clone(r.backup.Objects), func(item Item) bool { return !r.Only.Has(item.ID) })
	r.backup.Absent = slices.DeleteFunc(slices.Clone(r.backup.Absent), func(o id.Object) bool { return !r.Only.Has(o) || r.As != "" })
	if r.backup.Migrations != nil && r.Only == "" {
		if err := r.skipRetired(ctx); err != nil {
			return err
		}
	}
	r.Only = cmp.Or(r.Only, r.backup.Only)
	if r.As != "" {
		r.items = slices.DeleteFunc(r.items, func(item Item) bool { return !r.Only.Has(item.ID) })
	}
	if r.Only != "" && len(r.items)+len(r.backup.Absent) == 0 {
		return r.notInBackup()
	}
	if err := r.checkAs(); err != nil {
		return err
	}
	if err := r.selectMounted(ctx); err != nil {
		return err
	}
	r.targets, r.kept, r.retires = map[id.Object]bool{}, map[id.Object]bool{}, map[id.Object]bool{}
	for i, item := range r.items {
		target := r.target(item.ID)
		r.targets[target] = true
		if target != item.ID {
			r.items[i].Removed = false // a copy gets a script file, so that the data of a renamed script can follow it
		}
		if instance.OldID(target) == item.ID {
			r.backup.Absent = append(r.backup.Absent, item.ID)
		}
	}
	return nil
}

// checkNoLostState refuses to restore an object that had lost state. The object would accept writes again, although its operator has never
// accepted the loss.
func (r *restore) checkNoLostState() error {
	for _, f := range r.backup.Failed {
		if f.State && !r.Force && slices.ContainsFunc(r.items, func(item Item) bool { return string(item.ID) == f.Name }) {
			return errs.New(errs.Conflict, "degraded_backup",
				"The backup lacks some of the state of %q. %s Restore an older backup, or pass --force to accept the loss.",
				f.Name, f.Error)
		}
	}
	return nil
}

func (r *restore) notInBackup() error {
	for _, f := range r.backup.Failed {
		if r.Only.Has(id.Object(f.Name)) {
			return errs.New(errs.NotFound, "",
				"The backup does not contain %q because the station could not read it: %s", f.Name, f.Error)
		}
	}
	return errs.New(errs.NotFound, "", "The backup does not contain the object %q.", r.Only)
}

// takeOver moves the unfinished object to the front. There is only one intent record, so the restore must include that object.
func (r *restore) takeOver() error {
	if r.unfinished == "" {
		return nil
	}
	i := slices.IndexFunc(r.items, func(item Item) bool { return r.target(item.ID) == r.unfinished })
	if i < 0 {
		return errs.New(errs.Conflict, "import_in_progress",
			"The restore of %q is unfinished. Restore that object first, or run \"station health\" for the cause.", r.unfinished)
	}
	r.items = slices.Concat(r.items[i:i+1], r.items[:i], r.items[i+1:])
	return nil
}

// planDeletions returns the objects to delete that are not in r.targets yet, instances first, and adds them there. These are the objects
// that the backup records or proves as absent, and the instances that cannot outlive them.
func (r *restore) planDeletions(ctx context.Context) (deletions []RestoredObject, err error) {
	todo, err := r.surplus(ctx)
	if err != nil {
		return nil, err
	}
	for _, object := range r.backup.Absent {
		exists, err := r.Sources.Inventory.Exists(ctx, object)
		if err != nil {
			return nil, err
		}
		if exists {
			todo = append(todo, object)
		}
		r.retires[object] = r.Rename // otherwise a restore has created it, so its name is free again
	}
	found := map[id.Object]bool{}
	for ; len(todo) > 0; todo = todo[1:] {
		if found[todo[0]] || r.targets[todo[0]] {
			continue
		}
		found[todo[0]] = true
		more, err := r.dependents(ctx, todo[0])
		if err != nil {
			return nil, err
		}
		todo = append(todo, more...)
	}
	maps.Copy(r.targets, found)
	for _, instances := range []bool{true, false} {
		for _, object := range slices.Sorted(maps.Keys(found)) {
			if object.IsInstance() == instances {
				deletions = append(deletions, RestoredObject{ID: object, Replaced: true, Deleted: true})
			}
		}
	}
	return deletions, nil
}

// dependents returns a script's instances and remnants, or a tenant's mounted instances.
func (r *restore) dependents(ctx context.Context, object id.Object) (names []id.Object, err error) {
	if object.IsInstance() {
		record, err := r.liveRecord(ctx, object)
		if err != nil {
			return nil, err
		}
		return r.Sources.Instances.Mounted(ctx, object, record.Mounts...)
	}
	for info, err := range r.Sources.Inventory.Stored(ctx, instance.Prefix(object)) {
		if err != nil {
			return nil, err
		}
		names = append(names, info.Object)
	}
	return names, nil
}

func (r *restore) planObject(ctx context.Context, item Item) (p RestoredObject, err error) {
	p = RestoredObject{ID: r.target(item.ID), Removed: item.Removed, Deleted: r.exportOf(item.ID).Remnant}
	if p.Deleted && r.Only == instance.Selector(item.ID) && !r.backup.Replaced {
		return p, errs.New(errs.NotFound, "", "The instance %q had been deleted before this backup. Restore an older backup.", item.ID)
	}
	if _, err := id.ParseObject(string(p.ID)); err != nil { // renaming can make an ID too long
		return p, err
	}
	p.Replaced, err = r.Sources.Inventory.Exists(ctx, p.ID)
	if err != nil {
		return p, err
	}
	if p.ID.IsInstance() {
		return p, cmp.Or(r.checkScript(ctx, &p), r.checkNewName(ctx, item, p.ID), r.checkOwner(ctx, item, p.ID))
	}
	if r.Sources.CheckInService(p.ID) == nil { // a script that never loaded has no stored data
		p.Replaced = true
	}
	p.Withheld, err = r.withheld(ctx, item, p.ID)
	if err != nil {
		return p, err
	}
	p.Notes, err = r.checkKeptInstances(ctx, item, p.ID)
	if err != nil || r.exportOf(item.ID).Script == nil { // see inspect
		return p, err
	}
	return p, r.awaitComplete(ctx, p.ID)
}

// awaitComplete fails if this station keeps copying a script's instances. On Raft, restoring the script makes this station their home.
func (r *restore) awaitComplete(ctx context.Context, script id.Object) error {
	for began := time.Now(); r.isCopying(ctx, script); {
		if time.Since(began) > peerTimeout || !timeutil.Sleep(ctx, retryPause) {
			return errs.New(errs.Unavailable, replica.CodeLagging,
				"Nothing was restored, because station %q is still copying %q. "+
					"Run the restore on station %q, or try again when the copy has finished.",
				r.Station, script, r.Cluster.Home(script))
		}
	}
	return nil
}

// checkScript refuses to create a selected instance that no script would serve. A script that is out of service may come back.
func (r *restore) checkScript(ctx context.Context, p *RestoredObject) error {
	script := p.ID.Script()
	if r.Only == "" || p.Replaced || r.targets[script] || r.Sources.CheckInService(p.ID) == nil {
		return nil
	}
	exists, err := r.Sources.Inventory.Exists(ctx, script)
	if err != nil || exists && r.Sources.CheckInService(script) != nil {
		return err
	}
	return errs.New(errs.NotFound, "", "There is no script %q that sets `object.instances`. Deploy or restore it first.", script)
}

// checkKeptInstances checks a restored script against those of its instances that the restore does not replace.
func (r *restore) checkKeptInstances(ctx context.Context, item Item, target id.Object) ([]sources.Note, error) {
	script := r.exportOf(item.ID).Script
	if script == nil || item.Removed {
		return nil, nil
	}
	for name, err := range r.Sources.Inventory.Instances(ctx, instance.Prefix(target)) {
		if err != nil {
			return nil, err
		}
		if !r.targets[name] {
			steps, notes, err := r.Sources.CheckKeptInstances(ctx, target, script, r.Only != "" && !r.task.Scope.Sparse, r.Force)
			r.steps = append(r.steps, steps...)
			return notes, err
		}
	}
	return nil, nil
}

// withheld returns the restored object's host names if it must not serve them because they belong to another object. Otherwise, it
// returns nil.
func (r *restore) withheld(ctx context.Context, item Item, target id.Object) ([]string, error) {
	names := r.exportOf(item.ID).Hosts
	if target != item.ID && r.Sources.Sites.MayHaveHosts(item.ID) {
		return names, nil
	}
	for _, name := range names {
		owner, err := r.Sources.Sites.Site(ctx, name)
		if err != nil {
			return nil, err
		}
		if owner != "" && !r.targets[owner] {
			return names, nil
		}
	}
	return nil, nil
}

// warnOfOthers adds warnings about what the restore leaves as it is.
func (r *restore) warnOfOthers(ctx context.Context) error {
	for _, t := range r.tasks() {
		if t.key() != r.task.key() && !r.reverses(&t) {
			r.plan.Warnings = append(r.plan.Warnings, t.problem()+" "+t.advice())
		}
	}
	if r.Only != "" || r.backup.Replaced {
		return nil
	}
	all, err := r.Sources.Inventory.All(ctx)
	var others []id.Object
	for _, s := range all {
		if !s.Module && !r.targets[s.Object] {
			others = append(others, s.Object)
		}
	}
	if len(others) > 0 {
		r.plan.Warnings = append(r.plan.Warnings, "Scripts that the backup lacks stay, with their data: "+textutil.Some(others)+".")
	}
	return err
}

// warnOfMessages adds a warning if the restore cannot promise that each message is applied exactly once.
func (r *restore) warnOfMessages(ctx context.Context) {
	if r.Rename || r.Only == "" && len(r.backup.Failed) == 0 && !r.backup.Inconsistent && !slices.ContainsFunc(r.plan.Objects, isReplaced) {
		return
	}
	for i, p := range r.plan.Objects {
		uses := i < len(r.items) && r.exportOf(r.items[i].ID).Messages
		if !uses && (p.Replaced || p.ID.IsInstance()) {
			found, err := r.Archives.UsesMessages(ctx, p.ID)
			uses = found || err != nil && p.Replaced // damaged data must not block its own repair
		}
		if uses {
			r.plan.Warnings = append(r.plan.Warnings, "This restore includes objects that use messages, such as "+string(p.ID)+
				". Messages can be lost or repeated, except when a whole, consistent backup is restored into an empty station.")
			return
		}
	}
}
