//go:build soak

package storagetest

import (
	"cmp"
	"context"
	"io"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

var dueFaults = []fault{
	{"the time when an object is due is lost", "Due", func(s storage.Storage) storage.Storage {
		return wrongDue{s, func(c *storage.Commit) { c.Due = 0 }, func(*storage.ObjectInfo) {}}
	}},
	{"the time when an object is due is known until the store is closed", "Due", func(s storage.Storage) storage.Storage {
		last := map[id.Object]uint64{}
		return wrongDue{s, func(c *storage.Commit) { last[c.Object], c.Due = c.Due, 0 }, func(i *storage.ObjectInfo) { i.Due = cmp.Or(last[i.Object], i.Due) }}
	}},
	{"an object that has nothing more to do stays due", "Due", func(s storage.Storage) storage.Storage {
		last := map[id.Object]uint64{}
		return wrongDue{s, func(c *storage.Commit) { c.Due = cmp.Or(c.Due, last[c.Object]); last[c.Object] = c.Due }, func(*storage.ObjectInfo) {}}
	}},
	{"a copy acts", "Due", func(s storage.Storage) storage.Storage { return wrongDue{s, func(*storage.Commit) {}, free} }},
	{"a copy acts that takes the place of a deleted object", "ImportOverDeleted", func(s storage.Storage) storage.Storage {
		return wrongDue{s, func(*storage.Commit) {}, free}
	}},
	{"a copy is held for good", "Due", func(s storage.Storage) storage.Storage {
		held := map[id.Object]uint64{}
		return wrongDue{s, func(*storage.Commit) {}, func(i *storage.ObjectInfo) {
			if i.Due == storage.Held {
				held[i.Object] = i.Due
			}
			i.Due = cmp.Or(held[i.Object], i.Due)
		}}
	}},
}

func free(i *storage.ObjectInfo) {
	if i.Due == storage.Held {
		i.Due = 0
	}
}

// wrongDue changes what the store hears of Due, and what it says.
type wrongDue struct {
	storage.Storage
	hears func(*storage.Commit)
	says  func(*storage.ObjectInfo)
}

func (f wrongDue) Commit(ctx context.Context, list []storage.Commit) []error {
	for i := range list {
		f.hears(&list[i])
	}
	return f.Storage.Commit(ctx, list)
}

func (f wrongDue) Load(ctx context.Context, o id.Object) (storage.Object, error) {
	l, err := f.Storage.Load(ctx, o)
	f.says(&l.ObjectInfo)
	return l, err
}

func (f wrongDue) Objects(ctx context.Context, q storage.ObjectsQuery) ([]storage.ObjectInfo, error) {
	list, err := f.Storage.Objects(ctx, q)
	for i := range list {
		f.says(&list[i])
	}
	return list, err
}

func (f wrongDue) Import(ctx context.Context, o id.Object, r io.Reader) (storage.ObjectInfo, error) {
	i, err := f.Storage.Import(ctx, o, r)
	f.says(&i)
	return i, err
}
