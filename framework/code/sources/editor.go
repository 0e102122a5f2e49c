package sources

import (
	"context"
	"errors"

	"github.com/dbbasic/station/framework/internal/retryable"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Workspace is a working copy of the stored code. Package workspace implements it for the scripts folder. Paths are relative to that
// folder.
type Workspace interface {
	// Changed is called when a version goes into or out of service. The caller holds locks, so Changed must not block.
	Changed(object id.Object, path string)
	// Update brings an object's file up to date before the response to a change is sent.
	Update(ctx context.Context, object id.Object)
	// Embedded returns the files that a script would embed from its own folder, and reports whether the file at path holds that script.
	Embedded(path string, script []byte) (files []luahost.File, same bool)
	// ReadShared returns those of the given embedded files in lib/ that are not in service yet.
	ReadShared(paths []string) luahost.Modules
	// SaveShared puts those files into service.
	SaveShared(ctx context.Context, paths []string)
}

// noWorkspace is the Workspace of a station that ignores its scripts folder.
type noWorkspace struct{ errors *Errors }

// Changed ends the error of a file that did not load when the folder filled the empty storage.
func (w noWorkspace) Changed(object id.Object, _ string) { w.errors.clear(inFile, object) }

func (noWorkspace) Update(context.Context, id.Object)              {}
func (noWorkspace) Embedded(string, []byte) ([]luahost.File, bool) { return nil, false }
func (noWorkspace) ReadShared([]string) luahost.Modules            { return nil }
func (noWorkspace) SaveShared(context.Context, []string)           {}

// Editor is how a Workspace changes the stored code. Unlike a save over HTTP, an edit on disk cannot be rejected, so an Editor also lets
// the workspace report why a file is not in service.
type Editor struct{ m *Manager }

// NewEditor returns an Editor for a Manager that has been opened.
func NewEditor(m *Manager) Editor { return Editor{m} }

// Attach connects a workspace. Call it before Manager.Start.
func (e Editor) Attach(w Workspace) { e.m.workspace = w }

// IsFirstStart reports whether storage had no code at startup, and no cluster is going to provide any.
func (e Editor) IsFirstStart() bool { return e.m.fresh && !e.m.usesRegistry() }

// Head is the stored code of an object or module, as a workspace sees it.
type Head struct {
	model.Source             // zero if the object is not in service
	Unreadable   error       // why storage cannot provide the text; if set, only Path and Hash are known
	FileError    SourceError // the error that the workspace last reported
}

// Head returns the stored code of an object or module. It waits for a change in progress.
func (e Editor) Head(object id.Object) Head {
	defer e.m.lock(location{object: object})()
	return e.head(object)
}

func (e Editor) head(object id.Object) Head {
	h := Head{FileError: e.m.Errors.get(inFile, object)}
	if s, _ := e.m.Lookup(object); s.isStored() {
		h.Source, h.Unreadable = s.Source, s.unreadable
	}
	return h
}

// ErrOutdated means that the stored code has changed since Editor.Head was called.
var ErrOutdated = errors.New("the stored code has changed")

// SeedMessage is the message of the versions that filled empty storage from a server's scripts folder.
const SeedMessage = "Seeded from the scripts folder"

// Edit is a change to a file.
type Edit struct {
	Object  id.Object
	Path    string
	Base    string // Head.Hash of the code that the edit replaces
	Text    []byte // includes the embedded files; nil if the file was removed
	Message string
}

// Save stores an edit and returns the version that is now in service, or 0 after a removal. A module is saved even if scripts do not load
// with it; they keep the older version. Save returns ErrOutdated, errs.Source if the guard refuses the text, or an error from storage or
// the registry.
func (e Editor) Save(ctx context.Context, edit Edit) (uint64, error) {
	m, at := e.m, locationOf(edit.Object, edit.Path)
	defer m.lock(at)()
	if err := e.checkBase(ctx, edit); err != nil {
		return 0, err
	}
	if edit.Text == nil {
		return 0, e.remove(ctx, at)
	}
	if err := luahost.CheckText(at.path, edit.Text); err != nil {
		return 0, err
	}
	v := storage.Version{Author: "station", Message: edit.Message, Hash: storage.Hash(edit.Text), Text: edit.Text}
	p := m.unsaved(at, edit.Text)
	if at.module == "" && edit.Base != "" {
		if err := m.checkModuleFiles(p); err != nil {
			return 0, err
		}
	}
	info, err := m.Kernel.Info(ctx, at.object)
	if err != nil {
		return 0, err
	}
	if known := m.registered(at.object); known.Deleted { // this station may never have had the object
		info.Head = max(info.Head, known.Version.Number)
	}
	done, err := m.install(ctx, at, at.edit(info.Head, v), p, terms{})
	if err != nil {
		return 0, err
	}
	if !done.Created && done.Version.Time.Before(m.started) { // a removed file is back, and serve does not announce old versions
		m.Log.Info("script is live", "object", at.object, "path", at.path, "version", done.Version.Number)
	}
	m.Errors.clear(inFile, at.object)
	return done.Version.Number, nil
}

// remove takes a source out of service, and logs the work that this strands. The caller holds the object's lock.
func (e Editor) remove(ctx context.Context, at location) error {
	s := &Step{Served: at.served(0, "", nil), Action: Remove}
	if err := e.m.checkData(ctx, s, terms{}); err != nil {
		return err
	}
	if at.module != "" {
		e.m.modules.edited = true
	}
	if err := e.m.takeOut(ctx, at.object); err != nil {
		return err
	}
	e.m.logNotes(Plan{*s}.Notes(false))
	return nil
}

// checkBase returns an error unless an edit is based on the newest code and can be stored now. The caller holds the object's lock.
func (e Editor) checkBase(ctx context.Context, edit Edit) error {
	m := e.m
	if err := m.reloadIfStale(ctx, edit.Object); retryable.Storage(err) { // an edit may replace a damaged version
		return err
	}
	switch {
	case e.head(edit.Object).Hash != edit.Base:
		return ErrOutdated
	case m.frozen.Load() != nil:
		return errFrozen
	case m.usesRegistry() && m.started.IsZero(), m.Behind(edit.Object): // startup must not wait for the registry
		return errBehind
	}
	return m.checkNotImporting(edit.Object)
}

// Together calls save, which saves modules and then scripts, and updates the remaining objects to the new modules afterward.
func (e Editor) Together(ctx context.Context, save func()) { e.m.switchModules(ctx, save) }

// Check returns errs.Source if an edit does not load.
func (e Editor) Check(edit Edit) error {
	e.m.linking.RLock()
	p := e.m.unsaved(locationOf(edit.Object, edit.Path), edit.Text)
	e.m.linking.RUnlock()
	_, err := p.check()
	return err
}

// Report records why an edit is not in service, and sets t.Serving. If the object has no stored code and why is not nil, calls to the
// object return why, so that the script's author sees the problem.
func (e Editor) Report(ctx context.Context, edit Edit, t SourceError, why error) {
	at := locationOf(edit.Object, edit.Path)
	defer e.m.lock(at)()
	s, _ := e.m.Lookup(at.object)
	if !s.isStored() && why != nil {
		e.m.serveError(at.served(0, t.Hash, edit.Text), why)
	}
	t.Serving = s.Version
	e.m.Errors.report(ctx, inFile, at, t)
}

// Resolve withdraws a report, because the file matches the stored code again. It also applies the module changes that the file held back.
func (e Editor) Resolve(ctx context.Context, object id.Object) error {
	m := e.m
	defer m.lock(usualLocation(object))()
	t := m.Errors.get(inFile, object)
	heldBack := (t.Kind == Refused || t.Kind == Pending) && t.Hash != "" && !t.Superseded // in a cluster, a broken file starts as Pending
	switch s, _ := m.Lookup(object); {
	case !s.isStored():
		m.remove(object)
	case IsModule(object): // see checkModuleFiles
		m.modules.changed, m.modules.edited = true, true
	case heldBack && !m.modules.have(s.uses):
		v, err := headOf(ctx, m.Store, object)
		if err == nil && (!m.modules.holds(s.uses) || v.Author == "station") { // otherwise an operator chose the modules, not relinkOne
			err = m.useNewestModules(ctx, s)
		}
		if err != nil {
			return err
		}
	}
	m.Errors.clear(inFile, object)
	return nil
}

// Warn adds a warning to an object's log.
func (e Editor) Warn(ctx context.Context, object id.Object, message string, fields map[string]any) error {
	return e.m.Errors.logToObject(ctx, object, storage.Warning, message, fields)
}
