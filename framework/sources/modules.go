package sources

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/sources/scriptdir"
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
	o.moduleTests.Clear()
	o.mu.Lock()
	defer o.mu.Unlock()
	was, _ := o.all.Get(at.object)
	now.hasFile = was.hasFile
	o.all.Set(at.object, now)
	o.Changes.Touch(at.object)
}

// dropModule removes a module. Objects that use the module keep their pinned version.
func (o *Manager) dropModule(at location) {
	m := &o.modules
	m.newest, m.versions = maps.Clone(m.newest), maps.Clone(m.versions)
	delete(m.newest, at.module)
	delete(m.versions, at.object)
	m.changed = true
	o.moduleTests.Clear()
	o.drop(at.object)
	o.Log.Info("module was removed", "module", at.module, "path", at.path)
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
