//go:build soak

package storagetest

import (
	"context"
	"slices"
	"strings"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

var forgetFaults = []fault{
	{"tombstones never expire", "TombstoneExpiry", func(s storage.Storage) storage.Storage { return &neverForgets{Storage: s} }},
	{"key reappears when its tombstone expires", "TombstoneExpiry", func(s storage.Storage) storage.Storage {
		return &revives{Storage: s, had: map[string]storage.StateChange{}}
	}},
	{"Forgotten decreases", "TombstoneExpiry", func(s storage.Storage) storage.Storage { return &lastForget{Storage: s} }},
}

// neverForgets reports that tombstones have expired, but still returns them.
type neverForgets struct {
	storage.Storage
	until hlc.Time
}

func (f *neverForgets) Commit(ctx context.Context, list []storage.Commit) []error {
	for i := range list {
		f.until = max(f.until, list[i].Forget)
		list[i].Forget = 0
	}
	return f.Storage.Commit(ctx, list)
}

func (f *neverForgets) Load(ctx context.Context, o id.Object) (storage.Object, error) {
	l, err := f.Storage.Load(ctx, o)
	l.Forgotten = f.until
	return l, err
}

// revives restores a deleted key's old value once the key's tombstone has expired.
type revives struct {
	storage.Storage
	had map[string]storage.StateChange
}

func (f *revives) Commit(ctx context.Context, list []storage.Commit) []error {
	for _, ch := range list[0].State {
		if !ch.Deleted {
			f.had[ch.Key] = ch
		}
	}
	return f.Storage.Commit(ctx, list)
}

func (f *revives) Load(ctx context.Context, o id.Object) (storage.Object, error) {
	l, err := f.Storage.Load(ctx, o)
	for key, ch := range f.had {
		if !slices.ContainsFunc(l.State, func(c storage.StateChange) bool { return c.Key == key }) {
			l.State = append(l.State, ch)
		}
	}
	slices.SortFunc(l.State, func(a, b storage.StateChange) int { return strings.Compare(a.Key, b.Key) })
	return l, err
}

// lastForget reports the latest Forget value instead of the highest.
type lastForget struct {
	storage.Storage
	last hlc.Time
}

func (f *lastForget) Commit(ctx context.Context, list []storage.Commit) []error {
	if forget := list[0].Forget; forget > 0 {
		f.last = forget
	}
	return f.Storage.Commit(ctx, list)
}

func (f *lastForget) Load(ctx context.Context, o id.Object) (storage.Object, error) {
	l, err := f.Storage.Load(ctx, o)
	l.Forgotten = min(l.Forgotten, f.last)
	return l, err
}
