package sources

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Rollback publishes an older version again. An object also reverts to the module versions that it used at the time, and is then held (see
// modules.holds). If the object or module is already running that code, no version is created. Rollback ignores p.Text and p.Files. It
// returns errs.Source if the source is not valid UTF-8, and errs.Conflict if this station lacks a module text that the version used.
func (o *Manager) Rollback(ctx context.Context, p Publication, version uint64) (RolledBack, error) {
	v, err := o.Reader.sourceVersion(ctx, p.Object, version)
	if err != nil {
		return RolledBack{}, err
	}
	if err := luahost.CheckText(o.PathOf(p.Object), v.Text); err != nil {
		return RolledBack{}, err
	}
	p.Text = v.Text
	p.Message = cmp.Or(p.Message, fmt.Sprintf("Rolled back to version %d", version))
	if IsModule(p.Object) {
		done, err := o.saveModule(ctx, p, File{Path: o.PathOf(p.Object), Source: v.Text})
		return RolledBack{Published: done}, err
	}
	var older []string
	done, err := o.save(ctx, p, func(at location, _ Publication, newest storage.ObjectInfo) (next storage.Version, err error) {
		next.Text = v.Text
		next.Uses, older, err = o.restoredUses(ctx, v)
		s, _ := o.Lookup(at.object) // zero if it is not in service
		same := s.Version == newest.Head && s.Hash == v.Hash && slices.Equal(o.modules.holding(s.uses), next.Uses)
		if err == nil && same && len(older) > 0 { // leave a broken file alone: it may be what keeps the older modules in use
			err = errUnchanged
		}
		return next, err
	})
	return RolledBack{done, older}, err
}

// CheckRollback reports what Rollback would do, without changing anything. It returns the same errors as Rollback.
func (o *Manager) CheckRollback(ctx context.Context, object id.Object, version uint64, force bool) (Plan, RolledBack, error) {
	v, err := o.Reader.sourceVersion(ctx, object, version)
	if err != nil {
		return nil, RolledBack{}, err
	}
	if o.Behind(object) {
		o.awaitSources(ctx)
	}
	o.linking.RLock()
	uses, older, err := o.restoredUses(ctx, v)
	o.linking.RUnlock()
	if err != nil {
		return nil, RolledBack{}, err
	}
	files := []File{{Path: o.PathOf(object), Source: v.Text, Holds: uses}}
	plan, err := o.Check(ctx, ChangeSet{Files: files, Force: force, Preview: true})
	result := RolledBack{Older: older}
	for i := range plan {
		if plan[i].Object == object {
			result.Created = plan[i].Action != Keep
		} else {
			result.Relinked++
		}
	}
	return plan, result, cmp.Or(err, plan.explain())
}

// errUnchanged is returned by a buildFunc if there is nothing to save.
var errUnchanged = errors.New("the object already runs this code")

// restoredUses returns the module versions that an object needs to run an earlier version again, along with the paths of the modules that
// are not at their newest version. The caller holds o.linking.
func (o *Manager) restoredUses(ctx context.Context, v storage.Version) (uses []storage.Use, older []string, err error) {
	for _, u := range v.Uses {
		local, err := o.moduleVersion(ctx, u)
		path := cmp.Or(local.Path, o.PathOf(u.Module), usualLocation(u.Module).path)
		switch {
		case errs.Is(err, errs.NotFound), errs.Is(err, errs.Corrupt):
			return nil, nil, errs.New(errs.Conflict, "module_unavailable",
				"Version %d ran with a version of %s that this station does not have, so nothing was changed. "+
					"Deploy the earlier script and its modules from your project instead.", v.Number, path)
		case err != nil:
			return nil, nil, err
		case local.Number != o.modules.versions[u.Module].Version:
			older = append(older, path)
		}
		u.Version = local.Number
		uses = append(uses, u)
	}
	return o.modules.holding(uses), older, nil
}
