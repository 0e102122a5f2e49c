package sources

import (
	"context"
	"maps"
	"strings"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// Draft gives what an object would run if a publication were saved now: with the modules in service, and with the texts that
// the newest version has unless others are sent. The version is the next one. Nothing is saved, served or watched. Errors are
// those of Publish, errs.Source if the text would not be saved.
func (o *Manager) Draft(ctx context.Context, p Publication) (Served, error) {
	at, err := o.locate(ctx, p)
	if err != nil {
		return Served{}, err
	}
	if err := luahost.CheckText(at.path, p.Text); err != nil {
		return Served{}, err
	}
	source, err := o.withTexts(at, p, storage.ObjectInfo{})
	if err != nil {
		return Served{}, err
	}
	s, _ := o.Lookup(p.Object) // the zero value for one that does not exist yet
	draft := at.served(s.Version+1, storage.Hash(source), source)
	draft.Script = o.drafted(at.path, source)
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

// drafted is script for a text that may embed texts from lib/ that no object has embedded so far: a save would put them into
// service.
func (o *Manager) drafted(path string, source []byte) *Script {
	o.linking.RLock()
	s := o.script(path, source)
	o.linking.RUnlock()
	_, shared := luahost.Embeds(source)
	for _, path := range o.lacking(shared) {
		text, err := o.Folder.Peek(path)
		module := luahost.CompileModule(text.Module, text.Text)
		switch {
		case err != nil:
			module.Err = errs.New(errs.Source, "", "%s cannot be read: %v", path, err)
		case len(text.Text) == 0: // it is being written
			continue
		}
		s.modules = maps.Clone(s.modules)
		s.modules[strings.TrimPrefix(path, "lib/")] = module
	}
	return s
}
