package sources

import (
	"context"
	"maps"
	"slices"

	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// Draft returns the source that the object would run if p were saved now. It has the next version number and uses the current modules and
// the newest version's embedded files, unless p replaces them. Nothing is saved, served or watched. Draft returns the same errors as
// Publish, including errs.Source if the script would be refused. Unlike Publish, it does not accept a module.
func (r *Runner) Draft(ctx context.Context, p Publication) (Served, error) {
	at, err := r.m.locate(ctx, p)
	if err != nil {
		return Served{}, err
	}
	s, missing := r.m.Lookup(p.Object) // zero for a new object
	if p.Text == nil && len(p.Modules) > 0 {
		if missing != nil {
			return Served{}, missing
		}
		script, files := split(s.Text)
		maps.Copy(files, p.Files)
		p.Text, p.Files = script, files
	}
	if err := luahost.CheckText(at.path, p.Text); err != nil {
		return Served{}, err
	}
	modules, err := r.draftedModules(p.Modules)
	if err != nil {
		return Served{}, err
	}
	source, err := r.m.withTexts(at, p, storage.ObjectInfo{})
	if err != nil {
		return Served{}, err
	}
	draft := at.served(s.Version+1, storage.Hash(source), source)
	draft.Script = r.drafted(at.path, source)
	maps.Copy(draft.Script.modules, modules)
	names, err := draft.Script.check()
	if err == nil {
		err = r.m.checkDomain(draft.Script, names)
	}
	if err != nil {
		return Served{}, err
	}
	for _, name := range names {
		if other := r.m.Sites.Owner(name); other != "" && other != p.Object {
			return Served{}, draft.Script.nameTaken(name, other)
		}
	}
	return draft, nil
}

// drafted is like script, but also provides the embedded files from lib/ that are not in service yet. A real save would
// put those files into service.
func (r *Runner) drafted(path string, source []byte) *Script {
	r.m.linking.RLock()
	s := r.m.script(path, source)
	r.m.linking.RUnlock()
	_, shared := luahost.Embeds(source)
	s.modules = maps.Clone(s.modules)
	maps.Copy(s.modules, r.m.workspace.ReadShared(shared))
	return s
}

// draftModule is like Draft, but for a module. The result is prepared for running the module's tests (see withTests). draftModule returns
// the same errors as saveModule.
func (r *Runner) draftModule(ctx context.Context, p Publication) (Served, error) {
	if len(p.Modules) > 0 {
		return Served{}, errs.New(errs.Invalid, "bad_body",
			"A module draft cannot be combined with drafts of other modules. Test a script that uses the module instead.")
	}
	f, err := r.m.moduleFile(p)
	if err != nil {
		return Served{}, err
	}
	plan, err := r.m.Check(ctx, ChangeSet{Files: []File{f}, Force: true}) // a draft deletes nothing
	if err != nil {
		return Served{}, err
	}
	if err := plan.explain(); err != nil {
		return Served{}, err
	}
	return r.withTests(plan[0].Served, plan[0].program.modules), nil
}

// withTests returns a copy of the module s that is ready for running tests. The copy's Script is a stub that requires the module's test
// file or, if there is none, the module itself.
func (r *Runner) withTests(s Served, all luahost.Modules) Served {
	name := locationOf(s.Object, s.Path).module
	if _, has := all[name+"_test"]; has {
		name += "_test"
	}
	s.Script = r.m.linked(s.Path, luahost.ScriptRequiring(name), all)
	return s
}

// draftedModules compiles the unsaved modules of a draft, which are keyed by path.
func (r *Runner) draftedModules(texts map[string]string) (luahost.Modules, error) {
	if len(texts) > storage.MaxUses {
		return nil, errs.New(errs.Invalid, "bad_body", "A draft can include at most %d modules.", storage.MaxUses)
	}
	all := luahost.Modules{}
	for _, path := range slices.Sorted(maps.Keys(texts)) {
		object, name, _ := scriptpath.Name(path) // IsModule rejects an invalid name
		if !scriptpath.IsModule(path) {
			return nil, errs.New(errs.Invalid, "bad_path",
				"%q is not a valid module path. Use a path such as lib/money.lua.", textutil.Clip(path, 64))
		}
		f, err := r.m.moduleFile(Publication{Object: object, Path: path, Text: []byte(texts[path])})
		if err != nil {
			return nil, err
		}
		_, shared := luahost.Embeds(f.Source)
		for other, module := range r.m.workspace.ReadShared(shared) {
			if _, drafted := all[other]; !drafted {
				all[other] = module
			}
		}
		all[name] = luahost.CompileModule(name, f.Source)
	}
	return all, nil
}
