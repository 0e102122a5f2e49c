package sources

import (
	"cmp"
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/internal/retryable"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// modules holds the modules that scripts may require. Modules are versioned like objects. Each version of an object
// pins the versions of its modules, so that the version's behavior does not change later.
type modules struct {
	newest   luahost.Modules           // copy-on-write, so scripts may keep a reference
	versions map[id.Object]storage.Use // versions of the modules in newest
	changed  bool                      // a module has changed since the last relink
	edited   bool                      // a module was edited on this station, so this station must relink the objects
	resuming bool                      // a crash may have interrupted a relink, and no module has been saved since startup
}

// IsModule reports whether an ID refers to a module or to an embedded file in lib/. The module or file need not exist.
func IsModule(object id.Object) bool { return strings.HasPrefix(string(object), "lib_") }

// requiring returns a stub script that requires text as a module. The stub loads only if the module is valid. A third-party module
// only has to compile, because libraries include files that cannot run on a station.
func (o *Manager) requiring(at location, text []byte) *Script {
	p := o.script(at.path, luahost.ScriptRequiring(at.module))
	p.modules = maps.Clone(p.modules)
	p.modules[at.module] = luahost.CompileModule(at.module, text)
	if p.modules[at.module].Err == nil && p.quiet.Has(at.path) {
		p.text = nil
	}
	return p
}

// setModule adds a module, or replaces the module with the same ID.
func (o *Manager) setModule(s Served, module luahost.Module) {
	was, _ := o.Lookup(s.Object) // zero for a new module
	o.dropModule(was)
	o.modules.newest[locationOf(s.Object, s.Path).module] = module
	o.modules.versions[s.Object] = s.use()
	o.put(s)
}

// use returns the pin for this version of a module.
func (s *Served) use() storage.Use {
	return storage.Use{Module: s.Object, Version: s.Version, Hash: s.Hash}
}

// dropModule replaces the maps in o.modules with copies that lack a module. Objects that use the module keep their pinned version.
func (o *Manager) dropModule(s Served) {
	m := &o.modules
	m.newest, m.versions = maps.Clone(m.newest), maps.Clone(m.versions)
	delete(m.newest, locationOf(s.Object, s.Path).module)
	delete(m.versions, s.Object)
	m.changed = true
	o.moduleTests.Clear()
}

// have reports whether all versions in uses are the newest module versions.
func (m *modules) have(uses []storage.Use) bool {
	return !slices.ContainsFunc(uses, func(u storage.Use) bool {
		newest := m.versions[u.Module]
		return newest.Version != u.Version || newest.Hash != u.Hash
	})
}

// probes matches every script that names an optional module, as in pcall(require, "name"), and few others. It must start with a
// literal, which lets the regexp package skip ahead. Startup matches it against every script.
var probes = regexp.MustCompile(`require[\s)]*(,|--)`)

// lacking returns a function that reports whether an object lacks a module that it would be linked with now, such as an optional module
// that has been added. Startup calls the function for every object, so it avoids compiling scripts.
func (m *modules) lacking() func(Served) bool {
	wants := map[id.Object][]id.Object{}
	for name, module := range m.newest {
		if module.Err == nil {
			wants[luahost.ModuleID(name)] = module.Program.Wants(m.newest)
		}
	}
	return func(s Served) bool {
		unpinned := func(module id.Object) bool {
			return !slices.ContainsFunc(s.uses, func(u storage.Use) bool { return u.Module == module })
		}
		if s.Script != nil && s.Version > 0 && probes.Match(s.Text) {
			if p, err := luahost.Compile(s.Text); err == nil && slices.ContainsFunc(p.Wants(m.newest), unpinned) {
				return true
			}
		}
		return slices.ContainsFunc(s.uses, func(u storage.Use) bool { return slices.ContainsFunc(wants[u.Module], unpinned) })
	}
}

// uses returns the versions of the modules that a script is linked with. The script must have been compiled.
func (m *modules) uses(s *Script) (uses []storage.Use) {
	for _, name := range s.names {
		uses = append(uses, m.versions[luahost.ModuleID(name)])
	}
	slices.SortFunc(uses, func(a, b storage.Use) int { return strings.Compare(string(a.Module), string(b.Module)) })
	return uses
}

// modulesOf returns the modules that a stored version pins and their local versions, both keyed by module name. Modules that
// this station lacks are omitted, which can happen for an imported object. Loading the script then reports them as missing.
//
// A module's name comes from the code that requires it or, for an optional module, from the path of the pinned version. The code takes
// precedence, because a version that was restored from a backup may have no path.
func (o *Manager) modulesOf(
	ctx context.Context, text []byte, uses []storage.Use,
) (all luahost.Modules, versions map[string]storage.Version, err error) {
	all, versions = luahost.Modules{}, map[string]storage.Version{}
	p, err := luahost.Compile(text)
	if err != nil {
		return all, versions, nil //nolint:nilerr // loading the script reports the error
	}
	todo, unnamed := p.Requires(), map[id.Object]storage.Version{}
	for _, u := range uses {
		v, err := o.moduleVersion(ctx, u)
		switch {
		case errs.Is(err, errs.NotFound), errs.Is(err, errs.Corrupt):
			continue
		case err != nil:
			return nil, nil, err
		}
		unnamed[u.Module] = v
		todo = append(todo, locationOf(u.Module, cmp.Or(v.Path, o.PathOf(u.Module), usualLocation(u.Module).path)).module)
	}
	for ; len(todo) > 0; todo = todo[1:] {
		name := todo[0]
		v, ok := unnamed[luahost.ModuleID(name)]
		if !ok {
			continue
		}
		delete(unnamed, luahost.ModuleID(name))
		module := luahost.CompileModule(name, v.Text)
		all[name], versions[name] = module, v
		if module.Err == nil {
			todo = slices.Insert(todo, 1, module.Program.Requires()...)
		}
	}
	return all, versions, nil
}

// moduleVersion returns a local version that has the text that u pins, or errs.NotFound. The hash identifies the text. The number is only a
// hint, because an imported version has the numbers of another station.
func (o *Manager) moduleVersion(ctx context.Context, u storage.Use) (storage.Version, error) {
	if s, _ := o.Lookup(u.Module); s.Version > 0 && s.Hash == u.Hash {
		return storage.Version{Number: s.Version, Hash: s.Hash, Text: s.Text}, nil
	}
	v, err := o.Store.Version(ctx, u.Module, u.Version)
	if retryable.Storage(err) || err == nil && v.Hash == u.Hash {
		return v, err
	}
	v, err = findVersion(ctx, o.Store, u.Module, func(v *storage.Version) bool { return v.Hash == u.Hash })
	if err != nil {
		return v, err
	}
	return o.Store.Version(ctx, u.Module, v.Number) // there is no version 0
}
