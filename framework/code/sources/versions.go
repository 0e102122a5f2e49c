package sources

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/aymanbagabas/go-udiff"

	"github.com/dbbasic/station/framework/code/sites"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Reader reads the stored versions and the metadata of objects and modules.
type Reader struct {
	index  *Index
	access *sites.Access
	errors *Errors
	store  Store
}

// findVersion returns the newest version that matches, without its text, or the zero value if there is none.
func findVersion(ctx context.Context, store Store, object id.Object, match func(*storage.Version) bool) (found storage.Version, err error) {
	err = model.EachVersion(ctx, store, object, func(v *storage.Version) bool {
		if match(v) {
			found = *v
		}
		return found.Number > 0
	})
	return found, err
}

func hasPath(v *storage.Version) bool { return v.Path != "" }

// lastLocation returns the location of an object's newest version that has a path, or else the usual location.
func lastLocation(ctx context.Context, store Store, object id.Object) (location, error) {
	v, err := findVersion(ctx, store, object, hasPath)
	if v.Path == "" {
		return usualLocation(object), err
	}
	return locationOf(object, v.Path), nil
}

// headOf returns an object's newest version without its text, or the zero value if there is none.
func headOf(ctx context.Context, store Store, object id.Object) (storage.Version, error) {
	list, err := store.Versions(ctx, storage.VersionsQuery{Object: object, Limit: 1})
	if err != nil || len(list) == 0 {
		return storage.Version{}, err
	}
	return list[0], nil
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
func (r *Reader) Versions(ctx context.Context, q storage.VersionsQuery) ([]storage.Version, error) {
	if _, err := r.index.Lookup(q.Object); err != nil {
		return nil, err
	}
	return r.store.Versions(ctx, q)
}

// Version returns one version, split into script and embedded files as in Source. The version's hash covers both.
func (r *Reader) Version(ctx context.Context, object id.Object, number uint64) (v storage.Version, files map[string]string, err error) {
	v, err = r.sourceVersion(ctx, object, number)
	v.Text, files = split(v.Text)
	return v, files, err
}

// sourceVersion returns one version with its embedded files still joined to the script.
func (r *Reader) sourceVersion(ctx context.Context, object id.Object, number uint64) (storage.Version, error) {
	if _, err := r.index.Lookup(object); err != nil {
		return storage.Version{}, err
	}
	return r.Stored(ctx, object, number)
}

// Stored returns one version of an object or module, which need not be in service. The text includes the embedded files.
func (r *Reader) Stored(ctx context.Context, object id.Object, number uint64) (storage.Version, error) {
	v, err := r.store.Version(ctx, object, number)
	if errs.Is(err, errs.NotFound) {
		err = errs.New(errs.NotFound, "no_such_version", "The object %q has no version %d.", object, number)
	}
	return v, err
}

// Diff returns a unified diff between two versions. If newest is 0, the latest version is used.
func (r *Reader) Diff(ctx context.Context, object id.Object, oldest, newest uint64) ([]byte, error) {
	s, err := r.index.Lookup(object)
	if err != nil {
		return nil, err
	}
	if newest == 0 {
		head, err := headOf(ctx, r.store, object)
		if err != nil {
			return nil, err
		}
		newest = head.Number
	}
	from, err := r.sourceVersion(ctx, object, oldest)
	if err != nil {
		return nil, err
	}
	to, err := r.sourceVersion(ctx, object, newest)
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

// VersionsBetween serves a History request from another station.
func (r *Reader) VersionsBetween(ctx context.Context, object id.Object, after, before uint64) (all []storage.Version, err error) {
	var numbers []uint64
	err = model.EachVersion(ctx, r.store, object, func(v *storage.Version) bool {
		if after < v.Number && v.Number < before {
			numbers = append(numbers, v.Number)
		}
		return v.Number <= after
	})
	for size := 0; err == nil && len(numbers) > 0 && size < manyBytes; numbers = numbers[:len(numbers)-1] {
		var v storage.Version
		v, err = r.store.Version(ctx, object, numbers[len(numbers)-1])
		all, size = append(all, v), size+len(v.Text)
	}
	if err != nil {
		return nil, err
	}
	return all, nil
}
