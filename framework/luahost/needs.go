package luahost

import (
	"maps"
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// resolve returns the module that `require` loads for a name, and that module's name. If there is none, it returns the given name.
func (all Modules) resolve(name string) (resolved string, m Module, ok bool) {
	for _, candidate := range compile.Candidates(name) {
		if m, ok := all.find(candidate); ok {
			return candidate, m, true
		}
	}
	return name, Module{}, false
}

// needs returns the modules to link for p itself. It omits optional modules that are missing or broken. If p is lenient, which means that
// it may never run, all of its modules are optional.
func (p *Program) needs(all Modules, lenient bool) (uses []compile.Use) {
	add := func(u compile.Use, optional bool) {
		name, m, ok := all.resolve(u.Name)
		if ok && m.Err == nil || !optional && (ok || !compile.IsStandard(name)) {
			uses = append(uses, compile.Use{Name: name, Line: u.Line})
		}
	}
	for _, u := range p.code.Requires {
		add(u, lenient)
	}
	for _, name := range p.code.Optional {
		add(compile.Use{Name: name}, true)
	}
	if p.code.Computes {
		for _, name := range slices.Sorted(maps.Keys(all)) {
			if packageOf(name) == packageOf(p.module) && name != p.module && !compile.IsText(name) && !strings.HasSuffix(name, "_test") {
				add(compile.Use{Name: name}, true)
			}
		}
	}
	return uses
}

// packageOf returns the package that a module belongs to. The package NAME consists of lib/NAME.lua and the folder lib/NAME.
func packageOf(module string) string {
	name, _, _ := strings.Cut(module, "/")
	return name
}

// Wants returns the IDs of the existing modules that Link would pin for p itself.
func (p *Program) Wants(all Modules) (modules []id.Object) {
	for _, u := range p.needs(all, true) {
		if !compile.IsBundled(u.Name) {
			modules = append(modules, ModuleID(u.Name))
		}
	}
	return modules
}

// Required returns the names of the modules that p cannot do without, directly or indirectly. Optional modules are not among them.
func (p *Program) Required(all Modules) map[string]bool {
	required := map[string]bool{}
	for todo := p.Requires(); len(todo) > 0; todo = todo[1:] {
		name, m, _ := all.resolve(todo[0])
		if !required[name] && m.Program != nil {
			todo = append(todo, m.Program.Requires()...)
		}
		required[name] = true
	}
	return required
}

// ThirdParty lists the packages whose files get no warnings.
type ThirdParty []string

// ThirdParty returns the packages that lib/third_party.lua lists. The file is not run: each string in it names a package.
func (all Modules) ThirdParty() (packages ThirdParty) {
	if list := all["third_party"].Program; list != nil {
		for _, v := range list.code.Proto.Constants {
			packages = append(packages, lua.LVAsString(v))
		}
	}
	return packages
}

// Has reports whether a path in the scripts folder is a module of one of the packages.
func (t ThirdParty) Has(path string) bool {
	module, isModule := strings.CutPrefix(compile.FolderOf(path), "lib/")
	return isModule && slices.Contains(t, packageOf(module))
}

// UnusedWarning returns the warning for a module that fails to load with err, but that no script requires.
func UnusedWarning(path string, err error) model.Warning {
	return model.Warning{File: path, Message: "no script requires this module, and it does not load: " + errs.From(err).Text()}
}
