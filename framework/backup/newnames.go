package backup

import (
	"context"
	"slices"

	"github.com/dbbasic/station/framework/backup/archives"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// An instance that was renamed after the backup has its live accounts under the new name. The restore finds that name
// by the instance's life, because the retirement of the old name may have been released or replaced.

// newNames is the result of the search for renamed instances.
type newNames struct {
	byLife  map[string][]id.Object  // those with login keys; a restore can leave a life under several names
	damaged map[id.Object]id.Object // for each script, an instance whose life is unknown
}

// newNamesOf returns the other instances that have an item's live accounts. A copy has none.
func (r *restore) newNamesOf(item Item) []id.Object {
	if r.target(item.ID) != item.ID {
		return nil
	}
	return r.newNames.byLife[r.exportOf(item.ID).Record.Life]
}

// mayBeRenamed reports whether a rename can move an object, by itself or with its tenant.
func (r *restore) mayBeRenamed(object id.Object) bool {
	object = instance.TenantOrSelf(object)
	p, _ := r.Sources.Instances.Policy(object.Script()) // a script that does not load may have had renames
	return object.IsInstance() && (p == nil || p.Create != "")
}

// findNewNames sets r.newNames. It reads the instances outside the plan only if a life is not found within it.
func (r *restore) findNewNames(ctx context.Context) error {
	r.newNames = newNames{byLife: map[string][]id.Object{}, damaged: map[id.Object]id.Object{}}
	s := lifeSearch{restore: r, wanted: map[string]id.Object{}, found: map[string]bool{}}
	for _, item := range r.items {
		life := r.exportOf(item.ID).Record.Life
		if life != "" && r.target(item.ID) == item.ID && r.mayBeRenamed(item.ID) {
			s.wanted[life] = item.ID
		}
	}
	if len(s.wanted) == 0 {
		return nil
	}
	for _, p := range r.plan.Objects {
		if !p.Replaced || !r.mayBeRenamed(p.ID) {
			continue
		}
		if _, err := s.examine(ctx, p.ID); err != nil {
			return err
		}
	}
	scripts := map[id.Object]bool{}
	for life, object := range s.wanted {
		_, mounted := object.Tenant()
		if !s.found[life] && !mounted {
			scripts[object.Script()] = true
		}
	}
	for script := range scripts {
		if err := s.examineOthers(ctx, script); err != nil {
			return err
		}
	}
	return nil
}

// lifeSearch is one run of findNewNames.
type lifeSearch struct {
	*restore
	wanted map[string]id.Object // the restored instances, by life
	found  map[string]bool      // the wanted lives that a live instance has
}

// examine reports whether an existing instance has a wanted life. It adds the instance to s.newNames if it has that
// life under another name and has login keys, or if its life is unknown.
func (s *lifeSearch) examine(ctx context.Context, name id.Object) (wanted bool, err error) {
	record, err := s.liveRecord(ctx, name)
	if err != nil {
		return false, err
	}
	life := record.Life
	if life == "" {
		s.newNames.damaged[name.Script()] = name
	}
	if s.wanted[life] == "" {
		return false, nil
	}
	s.found[life] = true
	if s.exportOf(name).Record.Life == life { // it is restored over itself
		return true, nil
	}
	q := storage.StateQuery{Object: name, Prefix: archives.LoginPrefix}
	first, err := storage.FirstKey(ctx, s.Sources.Kernel.Directory.State, q)
	if err != nil && !errs.Is(err, errs.Corrupt) { // liveAccounts decides about damage
		return false, err
	}
	if err != nil || first.Key != "" {
		s.newNames.byLife[life] = append(s.newNames.byLife[life], name)
	}
	return true, nil
}

// examineOthers examines a script's instances outside the plan, and the mounted instances of those with a wanted life.
func (s *lifeSearch) examineOthers(ctx context.Context, script id.Object) error {
	for name, err := range s.Sources.Inventory.Instances(ctx, instance.Prefix(script)) {
		if err != nil {
			return err
		}
		if s.targets[name] {
			continue
		}
		wanted, err := s.examine(ctx, name)
		if err == nil && wanted {
			err = s.examineMounted(ctx, name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *lifeSearch) examineMounted(ctx context.Context, tenant id.Object) error {
	mounted, err := s.dependents(ctx, tenant)
	if err != nil {
		return err
	}
	for _, name := range mounted {
		if _, err := s.examine(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// orderByNewNames moves each item before those that replace its new names, so that an interruption cannot lose its
// live accounts. Deletions come last anyway. It fails if instances have swapped names, because no order is safe then.
func (r *restore) orderByNewNames() error {
	readers := map[id.Object][]int{} // for each new name, the indexes of the items that need its accounts
	for i, item := range r.items {
		for _, name := range r.newNamesOf(item) {
			readers[name] = append(readers[name], i)
		}
	}
	if len(readers) == 0 {
		return nil
	}
	items := slices.Clone(r.items)
	objects := slices.Clone(r.plan.Objects)
	begun := make([]bool, len(items))
	placed := make([]bool, len(items))
	next := 0
	var place func(i int) error
	place = func(i int) error {
		if placed[i] {
			return nil
		}
		if begun[i] {
			return errs.New(errs.Conflict, "other_instance",
				"Nothing was restored, because %q has swapped names with another instance since the backup. "+
					`To keep their accounts, first move it to an unused name with "station rename".`, objects[i].ID)
		}
		begun[i] = true
		for _, reader := range readers[objects[i].ID] {
			if err := place(reader); err != nil {
				return err
			}
		}
		placed[i] = true
		r.items[next] = items[i]
		r.plan.Objects[next] = objects[i]
		next++
		return nil
	}
	for i := range items {
		if err := place(i); err != nil {
			return err
		}
	}
	return nil
}
