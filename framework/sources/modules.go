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

// modules are what scripts may require. Their texts are kept like those of objects, as versions; a source version of an
// object names the versions that it runs with, so that it means the same when it is the newest no more.
type modules struct {
	newest   luahost.Modules      // replaced by every change, so that scripts may keep it
	versions map[id.Object]uint64 // of newest
	changed  bool                 // scripts that were refused may load now
	edited   bool                 // on this station, which is to give objects the new versions
}

func isModule(object id.Object) bool { return strings.HasPrefix(string(object), "lib_") }

// mentionsRequire reports whether a text may name a module. If not, no text has to be compiled to know that.
func mentionsRequire(text []byte) bool {
	return bytes.Contains(text, []byte("require")) || bytes.Contains(text, []byte("embed"))
}

// requiring is a script that loads if a text may be a module.
func (o *Manager) requiring(at location, text []byte) *Script {
	p := o.script(at.path, luahost.Naming(at.module))
	p.modules = maps.Clone(p.modules)
	p.modules[at.module] = luahost.CompileModule(at.module, text)
	return p
}

// loadSharedTexts puts texts into service that scripts embed from lib/ and that nobody has embedded so far.
func (o *Manager) loadSharedTexts(ctx context.Context, paths []string) {
	for _, path := range o.lacking(paths) {
		o.changed(ctx, path)
		o.Folder.Again(path, 0) // after which comes relink
	}
}

// lacking gives those of some modules that are not in service, though they have a file.
func (o *Manager) lacking(paths []string) []string {
	return slices.DeleteFunc(slices.Clone(paths), func(path string) bool {
		object, _, _ := scriptdir.Name(path)
		s, err := o.Lookup(object)
		return err == nil && s.Path == path || !o.Folder.Has(path)
	})
}

// setModule puts a module into the place of what has its name.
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

// dropModule takes a module away. Objects that use it keep the version that they have.
func (o *Manager) dropModule(at location) {
	m := &o.modules
	m.newest, m.versions = maps.Clone(m.newest), maps.Clone(m.versions)
	delete(m.newest, at.module)
	delete(m.versions, at.object)
	m.changed = true
	o.drop(at.object)
	o.Log.Info("module was removed", "module", at.module, "path", at.path)
}

// relink gives objects the modules as they are after changes of some: each that uses one gets a new
// version, or keeps the one it has if it does not load so. In a cluster only the station does so on which
// a module was edited. Scripts that were refused may load now, and are looked at again.
func (o *Manager) relink(ctx context.Context) {
	m := &o.modules
	o.linking.RLock() // whoever writes waits for all changes of sources, and they for him
	changed := m.changed
	o.linking.RUnlock()
	if !changed {
		return
	}
	o.linking.Lock()
	defer o.linking.Unlock()
	if !m.changed { // somebody else has just done it
		return
	}
	m.changed = false
	var all []Served
	var refused []string
	o.mu.RLock()
	o.all.Scan(func(object id.Object, s Served) bool {
		t := o.sourceErrors[object]
		ofFile := t.Hash != s.Hash // else the text that is in service does not load with the newest modules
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
		o.Log.Warn("not all objects have the modules as they are now; that is tried again", "error", err)
		m.changed = true
		o.relinkLater()
		return
	}
	m.edited = false
}

// relinkLater has the file of a module looked at again, after which comes relink.
func (o *Manager) relinkLater() {
	for module := range o.modules.versions {
		o.Folder.Again(o.PathOf(module), retryPause)
		return
	}
}

// relinkOne gives an object the modules as they are. Trouble that its file has on its own stays.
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

// have reports whether the modules are those versions.
func (m *modules) have(uses []storage.Use) bool {
	return !slices.ContainsFunc(uses, func(u storage.Use) bool { return m.versions[u.Module] != u.Version })
}

// uses gives the versions of the modules that a script runs with, which has been compiled.
func (m *modules) uses(s *Script) (uses []storage.Use) {
	for _, name := range s.names {
		module := luahost.ModuleID(name)
		uses = append(uses, storage.Use{Module: module, Version: m.versions[module]})
	}
	slices.SortFunc(uses, func(a, b storage.Use) int { return strings.Compare(string(a.Module), string(b.Module)) })
	return uses
}

// modulesOf gives the modules that a text ran with when it was a version's, as far as they are here: an
// object that was imported may have run with others. Whoever loads the script learns what is missing.
// texts has their texts by the same names.
func (o *Manager) modulesOf(ctx context.Context, text []byte, uses []storage.Use) (all luahost.Modules, texts map[string][]byte, err error) {
	all, texts = luahost.Modules{}, map[string][]byte{}
	p, err := luahost.Compile(text)
	if err != nil {
		return all, texts, nil //nolint:nilerr // whoever loads the script learns that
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
		case err != nil: // it is lost, or damaged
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

// headUses gives the modules that the newest version of an object runs with.
func (o *Manager) headUses(ctx context.Context, object id.Object) ([]storage.Use, error) {
	list, err := o.Store.Versions(ctx, storage.VersionsQuery{Object: object, Limit: 1})
	if err != nil || len(list) == 0 {
		return nil, err
	}
	return list[0].Uses, nil
}

// changedUses says what differs between the modules of two versions of one text; empty if nothing does.
func changedUses(old, now []storage.Use) string {
	var parts []string
	for _, u := range now {
		if !slices.Contains(old, u) {
			parts = append(parts, fmt.Sprintf("%s is version %d", u.Module, u.Version))
		}
	}
	for _, u := range old {
		if !slices.ContainsFunc(now, func(n storage.Use) bool { return n.Module == u.Module }) {
			parts = append(parts, string(u.Module)+" is no longer used")
		}
	}
	return strings.Join(parts, ", ")
}
