package sources

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// switchModules calls change and then updates the objects to the newest modules. No other relink runs in between, so a script that change
// replaces never runs with the modules that were written for its successor. If the relink fails, Manager.retry finishes it.
func (o *Manager) switchModules(ctx context.Context, change func()) {
	o.switching.Lock()
	defer o.switching.Unlock()
	change()
	o.linking.Lock()
	defer o.linking.Unlock()
	if !o.modules.changed || o.frozen.Load() != nil || o.usesRegistry() && o.started.IsZero() {
		return
	}
	if err := o.relinkObjects(ctx); err != nil && ctx.Err() == nil {
		// The objects keep running their previous modules, and health reports failing storage and pending edits.
		o.Log.Warn("cannot update all objects to the current modules; retrying", "error", err)
	}
}

func (o *Manager) modulesChanged() bool {
	o.linking.RLock()
	defer o.linking.RUnlock()
	return o.modules.changed
}

// relinkObjects calls relinkOne for each object that does not use the newest modules. In a cluster, only the station where a module
// was edited creates the new versions. The caller holds o.linking for writing.
func (o *Manager) relinkObjects(ctx context.Context) error {
	m := &o.modules
	var all []Served
	lacks := m.lacking()
	for _, s := range o.All() {
		stuck := o.Errors.get(inStorage, s.Object).Kind == Refused // the running script did not load with the newest modules
		if (m.edited || m.resuming) && (!m.have(s.uses) || lacks(s)) || stuck {
			all = append(all, s)
		}
	}
	if err := forEachParallel(ctx, all, o.relinkOne); err != nil {
		return err
	}
	m.changed, m.edited, m.resuming = false, false, false
	return nil
}

// relinkOne updates an object to the newest modules. The object keeps its current modules if it is held or if its script file does not
// load. In the latter case, the file was probably written for the new modules, whereas the running script was not.
func (o *Manager) relinkOne(ctx context.Context, s Served) error {
	if _, stale := o.stale.Load(s.Object); stale { // storage may have a newer script
		return errs.New(errs.Unavailable, "", "The outcome of a change to %s is not known yet.", s.Path)
	}
	switch t := o.Errors.get(inFile, s.Object); {
	case o.modules.holds(s.uses):
		return nil
	case t.Kind == Pending && t.Hash != s.Hash && t.Hash != "":
		return errs.New(errs.Unavailable, "", "The edit to %s has not been stored yet.", s.Path)
	case !o.Errors.fileIsRefused(s.Object):
		return o.useNewestModules(ctx, s)
	case o.Registry == nil:
		return nil
	}
	// Pin the object to its current modules. The other stations cannot see that this station's file fails to load, so they would otherwise
	// relink the object when they restart.
	return o.repin(ctx, s, o.modules.holding(s.uses), "Keeps its modules, because "+s.Path+" does not load")
}

// useNewestModules saves a new version of an object that uses the newest modules. If the guard refuses that version, the
// object keeps its current version and reports the error.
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
			_, err = o.install(ctx, at, e, p, terms{})
		}
	}
	if errs.Is(err, errs.Source) {
		t := Refusal(s.Path, s.Hash, err, fmt.Sprintf("station source %s | station save %[1]s - --force", s.Object))
		t.Serving = s.Version
		o.Errors.report(ctx, inStorage, at, t)
		return nil
	}
	if err == nil {
		o.Errors.clear(inStorage, s.Object)
	}
	return err
}

// checkModuleFiles returns an error if a script uses a module whose file has been edited, but whose edit is not in service yet. Such a
// script might depend on the edit, so it must not run with the old module. The error is errs.Source if the edited module does not load.
func (o *Manager) checkModuleFiles(p *Script) error {
	if _, err := p.compile(); err != nil {
		return err
	}
	for _, name := range p.names {
		switch t := o.Errors.get(inFile, luahost.ModuleID(name)); {
		case t.Hash == "", t.Superseded: // no edit is waiting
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
		if newest := m.versions[u.Module].Version; newest > u.Version {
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
		if newest := m.versions[u.Module].Version; u.Skips > 0 && (newest == 0 || newest > u.Skips) {
			return false
		}
		held = held || u.Skips > 0
	}
	return held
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

// repin saves a version of an object that has the same script and the given uses, which must refer to the same module code. It
// does not load the script, so a broken script cannot block a restore.
func (o *Manager) repin(ctx context.Context, s Served, uses []storage.Use, message string) error {
	if o.Behind(s.Object) {
		return errBehind
	}
	info, err := o.Kernel.Info(ctx, s.Object)
	if err != nil {
		return err
	}
	at := location{object: s.Object, path: s.Path}
	v := storage.Version{Author: "station", Message: message, Hash: s.Hash, Uses: uses, Text: s.Text}
	done, err := o.nextVersion(ctx, at.edit(info.Head, v), o.sameCode(s.Object, v))
	switch {
	case err != nil:
		return err
	case !slices.Equal(done.Version.Uses, uses): // another station has saved the same text with other modules
		return errBehind
	}
	return o.applySource(ctx, at, done.Source, nil)
}
