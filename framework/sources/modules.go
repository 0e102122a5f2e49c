package sources

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/sources/scriptdir"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// modules holds the modules that scripts may require. Modules are versioned like objects. Each version of an object
// pins the versions of its modules, so that the version's behavior does not change later.
type modules struct {
	newest   luahost.Modules      // copy-on-write, so scripts may keep a reference
	versions map[id.Object]uint64 // version numbers of the modules in newest
	changed  bool                 // a module has changed, so refused scripts might load now
	edited   bool                 // a module was edited on this station, so this station must relink the objects
}

func isModule(object id.Object) bool { return strings.HasPrefix(string(object), "lib_") }

// mentionsRequire reports whether a script might refer to a module. It is a cheap check that avoids compiling the script.
func mentionsRequire(text []byte) bool {
	return bytes.Contains(text, []byte("require")) || bytes.Contains(text, []byte("embed"))
}

// requiring returns a stub script that requires text as a module. The stub loads only if the module is valid.
func (o *Manager) requiring(at location, text []byte) *Script {
	p := o.script(at.path, luahost.Naming(at.module))
	p.modules = maps.Clone(p.modules)
	p.modules[at.module] = luahost.CompileModule(at.module, text)
	return p
}

// loadSharedTexts puts embedded files from lib/ into service if no script has embedded them yet.
func (o *Manager) loadSharedTexts(ctx context.Context, paths []string) {
	for _, path := range o.lacking(paths) {
		o.changed(ctx, path)
		o.Folder.Again(path, 0) // triggers relink
	}
}

// lacking returns the module paths that exist on disk but are not in service.
func (o *Manager) lacking(paths []string) []string {
	return slices.DeleteFunc(slices.Clone(paths), func(path string) bool {
		object, _, _ := scriptdir.Name(path)
		s, err := o.Lookup(object)
		return err == nil && s.Path == path || !o.Folder.Has(path)
	})
}

// setModule adds a module, or replaces the module with the same name.
func (o *Manager) setModule(at location, module luahost.Module, text []byte, version uint64) {
	now := at.served(version, storage.Hash(text), text)
	if was, err := o.Lookup(at.object); err == nil && was.Version == version && was.Hash == now.Hash {
		return
	}
	m := &o.modules
	m.newest, m.versions = maps.Clone(m.newest), maps.Clone(m.versions)
	m.newest[at.module], m.versions[at.object] = module, version
	m.changed = true
	o.mu.Lock()
	defer o.mu.Unlock()
	was, _ := o.all.Get(at.object)
	now.hasFile = was.hasFile
	o.all.Set(at.object, now)
}

// dropModule removes a module. Objects that use the module keep their pinned version.
func (o *Manager) dropModule(at location) {
	m := &o.modules
	m.newest, m.versions = maps.Clone(m.newest), maps.Clone(m.versions)
	delete(m.newest, at.module)
	delete(m.versions, at.object)
	m.changed = true
	o.drop(at.object)
	o.Log.Info("module was removed", "module", at.module, "path", at.path)
}

// relink updates objects after modules have changed. Each object that uses a changed module gets a new version. An object
// that fails to load with the changed module keeps its current version. In a cluster, only the station where the module was
// edited creates the new versions. relink also retries refused scripts, which might load now.
func (o *Manager) relink(ctx context.Context) {
	m := &o.modules
	o.linking.RLock() // check under the read lock first: the write lock blocks all source changes
	changed := m.changed
	o.linking.RUnlock()
	if !changed {
		return
	}
	o.linking.Lock()
	defer o.linking.Unlock()
	if !m.changed { // a concurrent relink has done the work
		return
	}
	m.changed = false
	var all []Served
	var refused []string
	o.mu.RLock()
	o.all.Scan(func(object id.Object, s Served) bool {
		t := o.sourceErrors[object]
		ofFile := t.Hash != s.Hash // if false, the running source fails to load with the newest modules
		if m.edited && !m.have(s.uses) || t.Kind == Refused && !ofFile && len(s.uses) > 0 {
			all = append(all, s)
		}
		if t.Kind == Refused && ofFile || s.Version == 0 {
			refused = append(refused, s.Path)
		}
		return true
	})
	o.mu.RUnlock()
	for _, path := range refused {
		o.Folder.Again(path, 0)
	}
	if err := forEachParallel(ctx, all, o.relinkOne); err != nil {
		o.Log.Warn("cannot update all objects to the current modules; retrying", "error", err)
		m.changed = true
		o.relinkLater()
		return
	}
	m.edited = false
}

// relinkLater schedules a relink by having the watcher report one module file again.
func (o *Manager) relinkLater() {
	for module := range o.modules.versions {
		o.Folder.Again(o.PathOf(module), retryPause)
		return
	}
}

// relinkOne updates an object to the newest modules. It does not clear a source error caused by the object's own file.
func (o *Manager) relinkOne(ctx context.Context, s Served) error {
	at := location{object: s.Object, path: s.Path}
	info, err := o.Kernel.Info(ctx, at.object)
	if err != nil {
		return err
	}
	p := o.script(at.path, s.Text)
	if err = p.loads(); err == nil {
		if changed := changedUses(s.uses, o.modules.uses(p)); changed != "" {
			e := at.edit(info.Head, storage.Version{Author: "station", Message: changed, Hash: s.Hash, Text: s.Text})
			_, err = o.install(ctx, at, e, p, info.Working == info.Head)
		}
	}
	t := o.storedError(at.object)
	switch ofFile := t.Kind != "" && t.Hash != s.Hash; {
	case errs.Is(err, errs.Source) && !ofFile:
		return o.refuse(ctx, at, s.Text, info, err)
	case err == nil && !ofFile:
		o.clearError(at)
	case errs.Is(err, errs.Source):
		return nil
	}
	return err
}

// have reports whether all versions in uses are the newest module versions.
func (m *modules) have(uses []storage.Use) bool {
	return !slices.ContainsFunc(uses, func(u storage.Use) bool { return m.versions[u.Module] != u.Version })
}

// uses returns the versions of the modules that a script is linked with. The script must have been compiled.
func (m *modules) uses(s *Script) (uses []storage.Use) {
	for _, name := range s.names {
		module := luahost.ModuleID(name)
		uses = append(uses, storage.Use{Module: module, Version: m.versions[module]})
	}
	slices.SortFunc(uses, func(a, b storage.Use) int { return strings.Compare(string(a.Module), string(b.Module)) })
	return uses
}

// modulesOf returns the modules that a stored version pins and their source code, both keyed by module name. Modules that
// this station lacks are omitted, which can happen for an imported object. Loading the script then reports them as missing.
func (o *Manager) modulesOf(
	ctx context.Context, text []byte, uses []storage.Use,
) (all luahost.Modules, texts map[string][]byte, err error) {
	all, texts = luahost.Modules{}, map[string][]byte{}
	p, err := luahost.Compile(text)
	if err != nil {
		return all, texts, nil //nolint:nilerr // loading the script reports the error
	}
	for todo := p.Requires(); len(todo) > 0; todo = todo[1:] {
		name := todo[0]
		i := slices.IndexFunc(uses, func(u storage.Use) bool { return u.Module == luahost.ModuleID(name) })
		if _, known := all[name]; known || i < 0 {
			continue
		}
		v, err := o.Store.Version(ctx, uses[i].Module, uses[i].Version)
		switch {
		case transient(err):
			return nil, nil, err
		case err != nil: // the version is lost or damaged
			continue
		}
		module := luahost.CompileModule(name, v.Text)
		all[name], texts[name] = module, v.Text
		if module.Err == nil {
			todo = append(todo, module.Program.Requires()...)
		}
	}
	return all, texts, nil
}

// headUses returns the module versions that the newest version of an object uses.
func (o *Manager) headUses(ctx context.Context, object id.Object) ([]storage.Use, error) {
	list, err := o.Store.Versions(ctx, storage.VersionsQuery{Object: object, Limit: 1})
	if err != nil || len(list) == 0 {
		return nil, err
	}
	return list[0].Uses, nil
}

// changedUses describes the differences between two lists of module versions. It returns an empty string if the lists are equal.
func changedUses(old, now []storage.Use) string {
	var parts []string
	for _, u := range now {
		if !slices.Contains(old, u) {
			parts = append(parts, fmt.Sprintf("%s is now at version %d", u.Module, u.Version))
		}
	}
	for _, u := range old {
		if !slices.ContainsFunc(now, func(n storage.Use) bool { return n.Module == u.Module }) {
			parts = append(parts, string(u.Module)+" is no longer used")
		}
	}
	return strings.Join(parts, ", ")
}
