package sources

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/aymanbagabas/go-udiff"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Source returns the script of an object or module, and the files embedded from the script's own folder, keyed by name.
func (o *Manager) Source(object id.Object) (model.Source, map[string]string, error) {
	s, err := o.Lookup(object)
	if err == nil {
		err = s.OutOfService() // a missing source must not look like an empty script
	}
	if err != nil {
		return model.Source{}, nil, err
	}
	var files map[string]string
	s.Text, files = split(s.Text)
	return s.Source, files, nil
}

// split separates a stored source into the script and its embedded files.
func split(source []byte) (script []byte, files map[string]string) {
	script, texts := luahost.Split(source)
	files = make(map[string]string, len(texts))
	for _, t := range texts {
		files[t.Name] = string(t.Text)
	}
	return script, files
}

// Versions lists the versions of an object or module without their text, newest first.
func (o *Manager) Versions(ctx context.Context, q storage.VersionsQuery) ([]storage.Version, error) {
	if _, err := o.Lookup(q.Object); err != nil {
		return nil, err
	}
	return o.Store.Versions(ctx, q)
}

// Version returns one version, split into script and embedded files as in Source. The version's hash covers both.
func (o *Manager) Version(ctx context.Context, object id.Object, number uint64) (v storage.Version, files map[string]string, err error) {
	v, err = o.sourceVersion(ctx, object, number)
	v.Text, files = split(v.Text)
	return v, files, err
}

// sourceVersion returns one version with its embedded files still joined to the script.
func (o *Manager) sourceVersion(ctx context.Context, object id.Object, number uint64) (storage.Version, error) {
	if _, err := o.Lookup(object); err != nil {
		return storage.Version{}, err
	}
	return o.Stored(ctx, object, number)
}

// Stored returns one version of an object or module, which need not be in service. The text includes the embedded files.
func (o *Manager) Stored(ctx context.Context, object id.Object, number uint64) (storage.Version, error) {
	v, err := o.Store.Version(ctx, object, number)
	if errs.Is(err, errs.NotFound) {
		err = errs.New(errs.NotFound, "no_such_version", "The object %q has no version %d.", object, number)
	}
	return v, err
}

// Diff returns a unified diff between two versions. If newest is 0, the latest version is used.
func (o *Manager) Diff(ctx context.Context, object id.Object, oldest, newest uint64) ([]byte, error) {
	s, err := o.Lookup(object)
	if err != nil {
		return nil, err
	}
	if newest == 0 {
		last, err := o.Store.Versions(ctx, storage.VersionsQuery{Object: object, Limit: 1})
		if err != nil {
			return nil, err
		}
		if len(last) > 0 { // otherwise reading the oldest version fails below
			newest = last[0].Number
		}
	}
	from, err := o.sourceVersion(ctx, object, oldest)
	if err != nil {
		return nil, err
	}
	to, err := o.sourceVersion(ctx, object, newest)
	if err != nil {
		return nil, err
	}
	return unified(s.Path, from, to)
}

// unified returns a unified diff of the script and of each embedded file that changed. The diff library stops searching for the
// shortest diff after a bounded number of differences, so Diff is fast on any input.
func unified(path string, from, to storage.Version) ([]byte, error) {
	before, names := textsOf(path, from)
	after, others := textsOf(path, to)
	for _, name := range others {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	var all strings.Builder
	for _, name := range names {
		label := func(v storage.Version) string { return fmt.Sprintf("%s\tversion %d", name, v.Number) }
		edits := udiff.Lines(before[name], after[name])
		text, err := udiff.ToUnified(label(from), label(to), before[name], edits, udiff.DefaultContextLines)
		if err != nil {
			return nil, errs.Wrap(errs.Internal, "sources.Diff", err,
				"Cannot compare versions %d and %d of %q.", from.Number, to.Number, name)
		}
		all.WriteString(text)
	}
	return []byte(all.String()), nil
}

// textsOf returns a version's script and embedded files, keyed by path, along with an ordered list of the paths.
func textsOf(path string, v storage.Version) (all map[string]string, names []string) {
	script, texts := luahost.Split(v.Text)
	all, names = map[string]string{path: string(script)}, []string{path}
	for _, t := range texts {
		name := strings.TrimSuffix(path, ".lua") + "/" + t.Name
		all[name], names = string(t.Text), append(names, name)
	}
	return all, names
}
