//go:build soak

package storagetest

import (
	"cmp"
	"context"
	"io"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

var workingFaults = []fault{
	{"Working is lost", "Working", func(s storage.Storage) storage.Storage { return noWorking{s} }},
	{"Working is lost if nothing else changed", "Working", func(s storage.Storage) storage.Storage { return noBareWorking{s} }},
	{"Sessions is lost", "Sessions", func(s storage.Storage) storage.Storage { return noSessions{s} }},
	{"Sessions survives a new incarnation", "Sessions", func(s storage.Storage) storage.Storage { return &oldSessions{Storage: s} }},
	{"Working is not validated", "Working", func(s storage.Storage) storage.Storage { return anyWorking{s} }},
	{"Working survives an import", "Working", func(s storage.Storage) storage.Storage { return importedWorking{s} }},
	{"Working is always the newest version", "Working", func(s storage.Storage) storage.Storage { return newestWorking{s} }},
}

type noWorking struct{ storage.Storage }

func (f noWorking) Commit(ctx context.Context, list []storage.Commit) []error {
	for i := range list {
		list[i].Working = 0
	}
	return f.Storage.Commit(ctx, list)
}

type noSessions struct{ storage.Storage }

func (f noSessions) Commit(ctx context.Context, list []storage.Commit) []error {
	for i := range list {
		list[i].Sessions = ""
	}
	return f.Storage.Commit(ctx, list)
}

type oldSessions struct {
	storage.Storage
	last string
}

func (f *oldSessions) Load(ctx context.Context, o id.Object) (storage.Object, error) {
	l, err := f.Storage.Load(ctx, o)
	l.Sessions = cmp.Or(l.Sessions, f.last)
	f.last = l.Sessions
	return l, err
}

type noBareWorking struct{ storage.Storage }

func (f noBareWorking) Commit(ctx context.Context, list []storage.Commit) []error {
	for i := range list {
		if c := &list[i]; c.Version == nil && c.State == nil {
			c.Working = 0
		}
	}
	return f.Storage.Commit(ctx, list)
}

type anyWorking struct{ storage.Storage }

func (f anyWorking) Commit(ctx context.Context, list []storage.Commit) []error {
	errs := f.Storage.Commit(ctx, list)
	for i := range list {
		if list[i].Working > 3 && errs[i] != nil {
			list[i].Working = 0
			errs[i] = f.Storage.Commit(ctx, list[i:i+1])[0]
		}
	}
	return errs
}

type importedWorking struct{ storage.Storage }

func (f importedWorking) Import(ctx context.Context, object id.Object, r io.Reader) (storage.ObjectInfo, error) {
	i, err := f.Storage.Import(ctx, object, r)
	i.Working = i.Head
	return i, err
}

type newestWorking struct{ storage.Storage }

func (f newestWorking) Load(ctx context.Context, o id.Object) (storage.Object, error) {
	l, err := f.Storage.Load(ctx, o)
	l.Working = l.Head
	return l, err
}
