package sources

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/sources/scriptdir"
	"github.com/dbbasic/station/framework/token"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// IsModule reports whether an ID refers to a module or to an embedded file in lib/. The module or file need not exist yet.
func (o *Manager) IsModule(object id.Object) bool {
	if s, err := o.Lookup(object); err == nil {
		return s.Script == nil
	}
	return isModule(object)
}

// Module is a module in service, or an embedded file in lib/.
type Module struct {
	model.Source
	Users []User // in ID order
}

// User is an object that uses a module.
type User struct {
	Object  id.Object
	Version uint64 // the module version that the object runs with
}

// Modules returns the modules in a scope, in ID order, each with its users in that scope.
func (o *Manager) Modules(only token.Scope) (all []Module) {
	users := map[id.Object][]User{}
	o.mu.RLock()
	defer o.mu.RUnlock()
	o.all.Scan(func(object id.Object, s Served) bool {
		if !only.Contains(object) {
			return true
		}
		if s.Script == nil {
			all = append(all, Module{Source: s.Source})
		}
		for _, u := range s.uses {
			users[u.Module] = append(users[u.Module], User{object, u.Version})
		}
		return true
	})
	for i := range all {
		all[i].Users = users[all[i].Object]
	}
	return all
}

// locateModule returns the current or future location of a publication's module. It returns the same errors as locate.
func (o *Manager) locateModule(p Publication) (location, error) {
	usual := luahost.ModulePath(strings.TrimPrefix(string(p.Object), "lib_"))
	present := o.PathOf(p.Object)
	path := cmp.Or(p.Path, present, usual)
	if object, _, _ := scriptdir.Name(path); object != p.Object || !scriptdir.IsModule(path) {
		return location{}, errs.New(errs.Invalid, "bad_path",
			"%q is not a valid path for the module %q. The ID is the path without .lua, with each / replaced by _.",
			textutil.Clip(path, 64), p.Object)
	}
	if present != "" && present != path {
		return location{}, errs.New(errs.Conflict, "path_mismatch",
			"The module %q is already at %s. Omit the path, or rename that file first.", p.Object, present)
	}
	return locationOf(p.Object, path), nil
}

// moduleFile returns the module that a publication describes, with its embedded files.
func (o *Manager) moduleFile(p Publication) (File, error) {
	at, err := o.locateModule(p)
	if err != nil {
		return File{}, err
	}
	if len(p.Text) == 0 { // the scripts folder treats an empty file as one that is being written
		return File{}, errs.New(errs.Source, "", "%s: the file is empty", at.path)
	}
	if err := luahost.CheckText(at.path, p.Text); err != nil {
		return File{}, err
	}
	source, err := o.withTexts(at, p, storage.ObjectInfo{})
	return File{Path: at.path, Source: source}, err
}

// saveModule stores f as the newest version of the publication's module and updates the objects that use the module. It returns errs.Source
// if the module or one of those objects would not load.
func (o *Manager) saveModule(ctx context.Context, p Publication, f File) (Published, error) {
	set := ChangeSet{Files: []File{f}, Author: p.Author, Message: p.Message, ifMatch: p.IfMatch, ifAbsent: p.IfAbsent}
	if !strings.HasSuffix(f.Path, ".lua") { // a file that no script embeds yet must not be mistaken for an edit of the new version
		o.Folder.Expect([]string{f.Path})
		o.loadSharedTexts(ctx, []string{f.Path})
	}
	plan, err := o.Apply(ctx, set)
	if err != nil {
		return Published{}, cmp.Or(plan.explain(), err)
	}
	module := &plan[0]
	return Published{Version: module.Version, Hash: module.Hash, Created: module.Action != Keep, Relinked: len(plan) - 1}, nil
}

// draftModule is like Draft, but for a module. The result is prepared for running the module's tests (see withTests). draftModule returns
// the same errors as saveModule.
func (o *Manager) draftModule(ctx context.Context, p Publication) (Served, error) {
	if len(p.Modules) > 0 {
		return Served{}, errs.New(errs.Invalid, "bad_body",
			"A module draft cannot be combined with drafts of other modules. Test a script that uses the module instead.")
	}
	f, err := o.moduleFile(p)
	if err != nil {
		return Served{}, err
	}
	plan, err := o.Check(ctx, ChangeSet{Files: []File{f}})
	if err != nil {
		return Served{}, err
	}
	if err := plan.explain(); err != nil {
		return Served{}, err
	}
	return o.withTests(plan[0].Served, plan[0].program.modules), nil
}

// withTests returns a copy of the module s that is ready for running tests. The copy's Script is a stub that requires the module's test
// file or, if there is none, the module itself.
func (o *Manager) withTests(s Served, all luahost.Modules) Served {
	name := locationOf(s.Object, s.Path).module
	if _, has := all[name+"_test"]; has {
		name += "_test"
	}
	s.Script = o.linked(s.Path, luahost.Naming(name), all)
	return s
}

// draftedModules compiles the unsaved modules of a draft, which are keyed by path.
func (o *Manager) draftedModules(texts map[string]string) (luahost.Modules, error) {
	if len(texts) > storage.MaxUses {
		return nil, errs.New(errs.Invalid, "bad_body", "A draft can include at most %d modules.", storage.MaxUses)
	}
	all := luahost.Modules{}
	for _, path := range slices.Sorted(maps.Keys(texts)) {
		object, name, _ := scriptdir.Name(path) // IsModule rejects an invalid name
		if !scriptdir.IsModule(path) {
			return nil, errs.New(errs.Invalid, "bad_path",
				"%q is not a valid module path. Use a path such as lib/money.lua.", textutil.Clip(path, 64))
		}
		f, err := o.moduleFile(Publication{Object: object, Path: path, Text: []byte(texts[path])})
		if err != nil {
			return nil, err
		}
		_, shared := luahost.Embeds(f.Source)
		for other, module := range o.peekShared(shared) {
			if _, drafted := all[other]; !drafted {
				all[other] = module
			}
		}
		all[name] = luahost.CompileModule(name, f.Source)
	}
	return all, nil
}
