//go:build soak

package storagetest

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

var fieldFaults = []fault{
	{"Uses is lost", "RoundTrip", changeVersions(func(v *storage.Version) { v.Uses = nil })},
	{"Path is lost", "RoundTrip", changeVersions(func(v *storage.Version) { v.Path = "" })},
	{"Path is not validated", "InvalidCommits", changeVersions(func(v *storage.Version) { v.Path = strings.TrimPrefix(v.Path, "../") })},
	{"Use.Hash is lost", "RoundTrip", dropHashes(storage.IsHash)},
	{"Use.Hash is not validated", "InvalidCommits", dropHashes(func(hash string) bool { return !storage.IsHash(hash) })},
	{"Timelines is lost", "Timelines", func(s storage.Storage) storage.Storage { return noTimelines{s} }},
	{"Timelines survives a new incarnation", "Timelines", func(s storage.Storage) storage.Storage { return &oldTimelines{Storage: s} }},
}

type noTimelines struct{ storage.Storage }

func (f noTimelines) Commit(ctx context.Context, list []storage.Commit) []error {
	for i := range list {
		list[i].Timelines = ""
	}
	return f.Storage.Commit(ctx, list)
}

type oldTimelines struct {
	storage.Storage
	last string
}

func (f *oldTimelines) Load(ctx context.Context, o id.Object) (storage.Object, error) {
	l, err := f.Storage.Load(ctx, o)
	l.Timelines = cmp.Or(l.Timelines, f.last)
	f.last = l.Timelines
	return l, err
}

// changedVersions changes each version before it is stored.
type changedVersions struct {
	storage.Storage
	change func(*storage.Version)
}

func changeVersions(change func(*storage.Version)) func(storage.Storage) storage.Storage {
	return func(s storage.Storage) storage.Storage { return changedVersions{s, change} }
}

func (f changedVersions) Commit(ctx context.Context, commits []storage.Commit) []error {
	commits = slices.Clone(commits)
	for i := range commits {
		if v := commits[i].Version; v != nil {
			changed := *v
			changed.Uses = slices.Clone(v.Uses)
			f.change(&changed)
			commits[i].Version = &changed
		}
	}
	return f.Storage.Commit(ctx, commits)
}

func dropHashes(match func(hash string) bool) func(storage.Storage) storage.Storage {
	return changeVersions(func(v *storage.Version) {
		for i, u := range v.Uses {
			if match(u.Hash) {
				v.Uses[i].Hash = ""
			}
		}
	})
}
