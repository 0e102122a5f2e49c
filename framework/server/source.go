package server

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/aymanbagabas/go-udiff"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Source gives the script that an object runs, and the texts that it embeds from its own folder, by their names.
func (h *Host) Source(_ context.Context, object id.Object) (model.Source, map[string]string, error) {
	s, err := h.objects.Look(object)
	if err == nil {
		err = s.OutOfService() // no text would read as an empty one
	}
	if err != nil {
		return model.Source{}, nil, err
	}
	var files map[string]string
	s.Text, files = split(s.Text)
	return s.Source, files, nil
}

// split gives the script of a source, and the texts that it embeds from its own folder, by their names.
func split(source []byte) (script []byte, files map[string]string) {
	script, texts := luahost.Split(source)
	files = make(map[string]string, len(texts))
	for _, t := range texts {
		files[t.Name] = string(t.Text)
	}
	return script, files
}

// Versions lists an object's source versions without their texts, the newest first.
func (h *Host) Versions(ctx context.Context, q storage.VersionsQuery) ([]storage.Version, error) {
	if _, err := h.objects.Look(q.Object); err != nil {
		return nil, err
	}
	return h.store.Versions(ctx, q)
}

// Version gives one version of an object's script, and the texts that it embeds as Source does. Its hash is that of both.
func (h *Host) Version(ctx context.Context, object id.Object, number uint64) (v storage.Version, files map[string]string, err error) {
	v, err = h.sourceVersion(ctx, object, number)
	v.Text, files = split(v.Text)
	return v, files, err
}

// sourceVersion gives one version with the texts that the script embeds.
func (h *Host) sourceVersion(ctx context.Context, object id.Object, number uint64) (storage.Version, error) {
	if _, err := h.objects.Look(object); err != nil {
		return storage.Version{}, err
	}
	v, err := h.store.Version(ctx, object, number)
	if errs.Is(err, errs.NotFound) {
		err = errs.New(errs.NotFound, "no_such_version", "The object %q has no version %d.", object, number)
	}
	return v, err
}

// Diff gives a unified diff of two versions of an object's source, with lines as they are stored.
func (h *Host) Diff(ctx context.Context, object id.Object, oldest, newest uint64) ([]byte, error) {
	s, err := h.objects.Look(object)
	if err != nil {
		return nil, err
	}
	if newest == 0 {
		last, err := h.store.Versions(ctx, storage.VersionsQuery{Object: object, Limit: 1})
		if err != nil {
			return nil, err
		}
		if len(last) > 0 { // without one the oldest is not there either
			newest = last[0].Number
		}
	}
	from, err := h.sourceVersion(ctx, object, oldest)
	if err != nil {
		return nil, err
	}
	to, err := h.sourceVersion(ctx, object, newest)
	if err != nil {
		return nil, err
	}
	return unified(s.Path, from, to)
}

// unified gives a unified diff of a script, and one of each text that it embeds and that is not the same in both. The library
// gives up the search for the shortest one after a bounded number of differences, so that no text takes long.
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
		text, err := udiff.ToUnified(label(from), label(to), before[name], udiff.Lines(before[name], after[name]), udiff.DefaultContextLines)
		if err != nil {
			return nil, errs.Wrap(errs.Internal, "kernel.Diff", err, "The versions %d and %d of %q cannot be compared.", from.Number, to.Number, name)
		}
		all.WriteString(text)
	}
	return []byte(all.String()), nil
}

// textsOf gives the script of a version and the texts that it embeds, by their paths, and the paths in their order.
func textsOf(path string, v storage.Version) (all map[string]string, names []string) {
	script, texts := luahost.Split(v.Text)
	all, names = map[string]string{path: string(script)}, []string{path}
	for _, t := range texts {
		name := strings.TrimSuffix(path, ".lua") + "/" + t.Name
		all[name], names = string(t.Text), append(names, name)
	}
	return all, names
}

// Publish makes a text the newest version of an object, which runs it when Publish returns; calls that have begun end
// on the version they began with. After an error the object runs what it ran; after errs.Unknown the version may have
// been stored.
func (h *Host) Publish(ctx context.Context, p sources.Publication) (sources.Published, error) {
	if _, err := id.ParseObject(string(p.Object)); err != nil {
		return sources.Published{}, err
	}
	if err := luahost.CheckText("", p.Text); err != nil {
		return sources.Published{}, err
	}
	return h.publish(ctx, p, h.objects.Publish)
}

func (h *Host) publish(ctx context.Context, p sources.Publication, save func(context.Context, sources.Publication) (sources.Published, error)) (sources.Published, error) {
	done, err := save(ctx, p)
	if err == nil {
		h.awaitOthers(ctx, p.Object, done.Version)
	}
	return done, err
}

// Rollback makes the text of an older version the newest version, as Publish does, also if it is not UTF-8.
func (h *Host) Rollback(ctx context.Context, p sources.Publication, version uint64) (sources.Published, error) {
	v, err := h.sourceVersion(ctx, p.Object, version)
	if err != nil {
		return sources.Published{}, err
	}
	p.Text, p.Message = v.Text, cmp.Or(p.Message, fmt.Sprintf("Rolled back to version %d", version))
	return h.publish(ctx, p, h.objects.Rollback)
}

// Delete ends an object whose newest version has the hash ifMatch, or any if that is empty: its script's file, state,
// log, versions and files are gone when Delete returns. Calls that have begun end as they would, and those behind
// them find no object. One that is made again under the id begins empty, and its version numbers go on. After
// errs.Unknown the object may be deleted.
func (h *Host) Delete(ctx context.Context, object id.Object, ifMatch string) error {
	if _, err := id.ParseObject(string(object)); err != nil {
		return err
	}
	if err := h.objects.Delete(ctx, object, ifMatch); err != nil {
		return err
	}
	h.awaitOthers(ctx, object, 0)
	return nil
}
