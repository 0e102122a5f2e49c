package sources

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/storage"
)

// Rollback publishes an older version again, even if the source is not valid UTF-8. An object also reverts to the module versions that it
// used at the time, and is then held (see modules.holds). If the object or module is already running that code, no version is created.
// Rollback ignores p.Text and p.Files.
func (o *Manager) Rollback(ctx context.Context, p Publication, version uint64) (RolledBack, error) {
	v, err := o.sourceVersion(ctx, p.Object, version)
	if err != nil {
		return RolledBack{}, err
	}
	p.Text = v.Text
	p.Message = cmp.Or(p.Message, fmt.Sprintf("Rolled back to version %d", version))
	if o.IsModule(p.Object) {
		done, err := o.saveModule(ctx, p, File{Path: o.PathOf(p.Object), Source: v.Text})
		return RolledBack{Published: done}, err
	}
	var older []string
	done, err := o.save(ctx, p, func(at location, _ Publication, newest storage.ObjectInfo) (next storage.Version, err error) {
		next.Text = v.Text
		next.Uses, older, err = o.restoredUses(ctx, at, v)
		s, _ := o.Lookup(at.object) // zero if it is not in service
		same := s.Version == newest.Head && s.Hash == v.Hash && slices.Equal(o.modules.holding(s.uses), next.Uses)
		if err == nil && same && len(older) > 0 { // leave a broken file alone: it may be what keeps the older modules in use
			err = errUnchanged
		}
		return next, err
	})
	return RolledBack{done, older}, err
}

// errUnchanged is returned by a buildFunc if there is nothing to save.
var errUnchanged = errors.New("the object already runs this code")

// restoredUses returns the module versions that an object needs to run an earlier version again, along with the paths of the modules that
// are not at their newest version. It substitutes a module's newest version if the original version has the same text or is missing from
// this station, as can happen after an import. The caller holds the object's lock.
func (o *Manager) restoredUses(ctx context.Context, at location, v storage.Version) (uses []storage.Use, older []string, err error) {
	pinned, texts, err := o.modulesOf(ctx, v.Text, v.Uses)
	if err != nil {
		return nil, nil, err
	}
	m := modules{newest: maps.Clone(o.modules.newest), versions: maps.Clone(o.modules.versions)}
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		module := luahost.ModuleID(name)
		if newest, _ := o.Lookup(module); newest.Version > 0 && newest.Hash == storage.Hash(texts[name]) {
			continue
		}
		i := slices.IndexFunc(v.Uses, func(u storage.Use) bool { return u.Module == module })
		m.newest[name], m.versions[module] = pinned[name], v.Uses[i].Version
		older = append(older, luahost.ModulePath(name))
	}
	p := o.linked(at.path, v.Text, m.newest)
	if _, err := p.compile(); err != nil {
		return nil, nil, err
	}
	return o.modules.holding(m.uses(p)), older, nil
}
