package sources

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// relink updates objects after modules have changed. It first retries the script files that failed to load, since they might load with the
// new modules, and then calls relinkObjects. The caller holds o.switching.
func (o *Manager) relink(ctx context.Context) {
	for ctx.Err() == nil && o.modulesChanged() {
		unfinished := o.frozen.Load() != nil
		o.linking.Lock()
		o.modules.changed = unfinished
		if unfinished {
			o.relinkLater()
		}
		o.linking.Unlock()
		if unfinished {
			return
		}
		if o.watching { // startup has just tried them
			o.syncChanges(ctx, o.refusedPaths())
		}
		o.linking.Lock()
		err := o.relinkObjects(ctx)
		if err != nil {
			o.Log.Warn("cannot update all objects to the current modules; retrying", "error", err)
			o.modules.changed = true
			o.relinkLater()
		}
		o.linking.Unlock()
		if err != nil {
			return
		}
	}
}

func (o *Manager) modulesChanged() bool {
	o.linking.RLock()
	defer o.linking.RUnlock()
	return o.modules.changed
}

// refusedPaths returns the paths of the files that do not load.
func (o *Manager) refusedPaths() (paths []string) {
	o.mu.RLock()
	defer o.mu.RUnlock()
	o.all.Scan(func(object id.Object, s Served) bool {
		if t := o.sourceErrors[object]; t.Kind == Refused && t.Hash != s.Hash || s.Version == 0 {
			paths = append(paths, s.Path)
		}
		return true
	})
	return paths
}

// relinkObjects calls relinkOne for each object that does not use the newest modules. In a cluster, only the station where a module
// was edited creates the new versions. The caller holds o.linking for writing.
func (o *Manager) relinkObjects(ctx context.Context) error {
	m := &o.modules
	var all []Served
	o.mu.RLock()
	o.all.Scan(func(object id.Object, s Served) bool {
		t := o.sourceErrors[object]
		stuck := t.Kind == Refused && t.Hash == s.Hash && len(s.uses) > 0 // the running script did not load with the newest modules
		if m.edited && !m.have(s.uses) || stuck {
			all = append(all, s)
		}
		return true
	})
	o.mu.RUnlock()
	if err := forEachParallel(ctx, all, o.relinkOne); err != nil {
		return err
	}
	m.edited = false
	return nil
}

// relinkLater schedules a relink by making the watcher report one of the module files again. The caller holds o.linking.
func (o *Manager) relinkLater() {
	for module := range o.modules.versions {
		o.Folder.Again(o.PathOf(module), retryPause)
		return
	}
}

// relinkOne updates an object to the newest modules. The object keeps its current modules if it is held or if its script file does not
// load. In the latter case, the file was probably written for the new modules, whereas the running script was not.
func (o *Manager) relinkOne(ctx context.Context, s Served) error {
	at := location{object: s.Object, path: s.Path}
	switch t := o.storedError(s.Object); {
	case o.modules.holds(s.uses):
		return nil
	case t.Kind == Pending && t.Hash != s.Hash && t.Hash != "":
		return errs.New(errs.Unavailable, "", "The edit to %s has not been stored yet.", s.Path)
	case !o.fileIsRefused(s):
		return o.useNewestModules(ctx, s)
	case !o.hasReplicaFolder():
		return nil
	}
	// Pin the object to its current modules. The other stations cannot see that this station's file fails to load, so they would otherwise
	// relink the object when they restart or take over.
	return o.hold(ctx, at, s.Text, s.uses, "station", "Keeps its modules, because "+s.Path+" does not load")
}

// useNewestModules saves a new version of an object that uses the newest modules. If the script does not load with those modules, the
// object keeps its current version and reports the error. An existing source error caused by the object's own file is not cleared.
func (o *Manager) useNewestModules(ctx context.Context, s Served) error {
	at := location{object: s.Object, path: s.Path}
	info, err := o.Kernel.Info(ctx, at.object)
	if err != nil {
		return err
	}
	p := o.script(at.path, s.Text)
	err = p.loads()
	if changed := changedUses(s.uses, o.modules.uses(p)); err == nil && changed != "" {
		err = o.checkModuleFiles(p)
		if err == nil {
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

// fileIsRefused reports whether an object's script file differs from the running script and does not load.
func (o *Manager) fileIsRefused(s Served) bool {
	t := o.storedError(s.Object)
	return t.Kind == Refused && t.Hash != s.Hash
}

// checkModuleFiles returns an error if a script uses a module whose file has been edited, but whose edit is not in service yet. Such a
// script might depend on the edit, so it must not run with the old module. The error is errs.Source if the edited module does not load.
func (o *Manager) checkModuleFiles(p *Script) error {
	if _, err := p.compile(); err != nil {
		return err
	}
	for _, name := range p.names {
		switch t := o.storedError(luahost.ModuleID(name)); {
		case t.Hash == "": // there is no error, or the file cannot be read
		case t.Kind == Refused:
			e := errs.New(errs.Source, "", "%s: %s", t.place(), t.Message)
			e.Line = t.Line
			return e
		case t.Kind == Pending:
			return errs.New(errs.Unavailable, "", "The edit to %s has not been stored yet.", t.File)
		}
	}
	return nil
}

// holding returns a copy of uses that pins an object to those module versions. For each module that has a newer version, it sets Skips to
// the newest version number. See holds.
func (m *modules) holding(uses []storage.Use) []storage.Use {
	uses = slices.Clone(uses)
	for i, u := range uses {
		uses[i].Skips = 0
		if newest := m.versions[u.Module]; newest > u.Version {
			uses[i].Skips = newest
		}
	}
	return uses
}

// holds reports whether an object that uses the given module versions is held, meaning that it must not be relinked. An object is held if
// it deliberately skips a module's newer versions, for example in a rollback, and the module has no version after the skipped ones. During
// a restore, the skipped versions may not have been stored yet. Removing the module ends the hold.
func (m *modules) holds(uses []storage.Use) (held bool) {
	for _, u := range uses {
		if newest := m.versions[u.Module]; u.Skips > 0 && (newest == 0 || newest > u.Skips) {
			return false
		}
		held = held || u.Skips > 0
	}
	return held
}

// hold saves a new version of an object and pins that version to the given module versions. The caller holds the object's lock.
func (o *Manager) hold(ctx context.Context, at location, text []byte, uses []storage.Use, author, message string) error {
	info, err := o.Kernel.Info(ctx, at.object)
	if err != nil {
		return err
	}
	p, err := o.pinned(ctx, at.path, text, uses)
	if err != nil {
		return err
	}
	e := at.edit(info.Head, storage.Version{Author: author, Message: message, Hash: storage.Hash(text), Text: text})
	e.Version.Uses = o.modules.holding(uses)
	_, err = o.install(ctx, at, e, p, info.Hash == e.Version.Hash && info.Working == info.Head)
	return err
}

// fileRestored is called when a script file that failed to load has been reverted to match the running script. It applies the module
// changes that the object missed while its file was broken. The caller holds the object's lock.
func (o *Manager) fileRestored(ctx context.Context, object id.Object) error {
	s, _ := o.Lookup(object) // zero if it is not in service
	if o.modules.have(s.uses) {
		return nil
	}
	if o.modules.holds(s.uses) {
		v, err := o.Store.Version(ctx, object, s.Version)
		if err != nil || v.Author != "station" { // an operator chose the modules, not relinkOne
			return err
		}
	}
	return o.useNewestModules(ctx, s)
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
