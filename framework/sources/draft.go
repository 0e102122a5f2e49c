package sources

import (
	"context"
	"maps"
	"strings"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// Draft returns the source that the object would run if p were saved now. It has the next version number and uses the current modules and
// the newest version's embedded files, unless p replaces them. Nothing is saved, served or watched. Draft returns the same errors as
// Publish, including errs.Source if the script would be refused. Unlike Publish, it does not accept a module.
func (o *Manager) Draft(ctx context.Context, p Publication) (Served, error) {
	at, err := o.locate(ctx, p)
	if err != nil {
		return Served{}, err
	}
	s, missing := o.Lookup(p.Object) // zero for a new object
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
	modules, err := o.draftedModules(p.Modules)
	if err != nil {
		return Served{}, err
	}
	source, err := o.withTexts(at, p, storage.ObjectInfo{})
	if err != nil {
		return Served{}, err
	}
	draft := at.served(s.Version+1, storage.Hash(source), source)
	draft.Script = o.drafted(at.path, source)
	maps.Copy(draft.Script.modules, modules)
	names, err := draft.Script.check()
	if err != nil {
		return Served{}, err
	}
	for _, name := range names {
		if other := o.sites.find(name); other != "" && other != p.Object {
			return Served{}, draft.Script.nameTaken(name, other)
		}
	}
	return draft, nil
}

// drafted is like script, but also provides the embedded files from lib/ that are not in service yet. A real save would
// put those files into service.
func (o *Manager) drafted(path string, source []byte) *Script {
	o.linking.RLock()
	s := o.script(path, source)
	o.linking.RUnlock()
	_, shared := luahost.Embeds(source)
	s.modules = maps.Clone(s.modules)
	maps.Copy(s.modules, o.peekShared(shared))
	return s
}

// peekShared reads the given embedded files from lib/, skipping any that are already in service.
func (o *Manager) peekShared(paths []string) luahost.Modules {
	all := luahost.Modules{}
	for _, path := range o.lacking(paths) {
		text, err := o.Folder.Peek(path)
		module := luahost.CompileModule(text.Module, text.Text)
		switch {
		case err != nil:
			module.Err = errs.New(errs.Source, "", "%s cannot be read: %v", path, err)
		case len(text.Text) == 0: // the file is being written
			continue
		}
		all[strings.TrimPrefix(path, "lib/")] = module
	}
	return all
}
