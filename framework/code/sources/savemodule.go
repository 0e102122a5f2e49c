package sources

import (
	"cmp"
	"context"
	"strings"

	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// locateModule returns the current or future location of a publication's module. It returns the same errors as locate.
func (o *Manager) locateModule(p Publication) (location, error) {
	present := o.PathOf(p.Object)
	path := cmp.Or(p.Path, present, usualLocation(p.Object).path)
	if object, _, _ := scriptpath.Name(path); object != p.Object || !scriptpath.IsModule(path) { // IsModule rejects an invalid name
		return location{}, errs.New(errs.Invalid, "bad_path",
			"%q is not a valid path for the module %q. The ID is the path without .lua, with each / replaced by _.",
			textutil.Clip(path, 64), p.Object)
	}
	if present != "" && present != path {
		return location{}, errs.New(errs.Conflict, "path_mismatch",
			"The module %q is already at %s. Omit the path.", p.Object, present)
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
// if the guard refuses the module or one of those objects.
func (o *Manager) saveModule(ctx context.Context, p Publication, f File) (Published, error) {
	f.IfMatch = p.IfMatch
	set := ChangeSet{Files: []File{f}, Author: p.Author, Message: p.Message, Force: p.Force, Discard: p.Discard, ifAbsent: p.IfAbsent}
	if !strings.HasSuffix(f.Path, ".lua") { // a file that no script embeds yet must not be mistaken for an edit of the new version
		o.workspace.SaveShared(ctx, []string{f.Path})
	}
	plan, err := o.Apply(ctx, set)
	if err != nil {
		return Published{}, cmp.Or(plan.explain(), err)
	}
	module := &plan[0]
	done := Published{Version: module.Version, Hash: module.Hash, Created: module.Action != Keep, Relinked: len(plan) - 1}
	done.Notes = append(plan.Notes(false), plan.Saves()...)
	return done, nil
}
