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
	{"Due is lost", "Due", func(s storage.Storage) storage.Storage {
		return wrongDue{s, func(c *storage.Commit) { c.Due = 0 }, func(*storage.ObjectInfo) {}}
	}},
	{"Due is not persisted", "Due", func(s storage.Storage) storage.Storage {
		last := map[id.Object]uint64{}
		return wrongDue{
			s,
			func(c *storage.Commit) { last[c.Object], c.Due = c.Due, 0 },
			func(i *storage.ObjectInfo) { i.Due = cmp.Or(last[i.Object], i.Due) },
		}
	}},
	{"Due is never cleared", "Due", func(s storage.Storage) storage.Storage {
		last := map[id.Object]uint64{}
		return wrongDue{s, func(c *storage.Commit) {
			c.Due = cmp.Or(c.Due, last[c.Object])
			last[c.Object] = c.Due
		}, func(*storage.ObjectInfo) {}}
	}},
	{"import is not held", "Due", func(s storage.Storage) storage.Storage { return wrongDue{s, func(*storage.Commit) {}, unhold} }},
	{"import over a deleted object is not held", "ImportOverDeleted", func(s storage.Storage) storage.Storage {
		return wrongDue{s, func(*storage.Commit) {}, unhold}
	}},
	{"import is held forever", "Due", func(s storage.Storage) storage.Storage {
		held := map[id.Object]uint64{}
		return wrongDue{s, func(*storage.Commit) {}, func(i *storage.ObjectInfo) {
			if i.Due == storage.Held {
				held[i.Object] = i.Due
			}
			i.Due = cmp.Or(held[i.Object], i.Due)
		}}
	}},
}

func unhold(i *storage.ObjectInfo) {
	if i.Due == storage.Held {
		i.Due = 0
	}
}

// wrongDue alters Due in commits and in results.
type wrongDue struct {
	storage.Storage
	onCommit func(*storage.Commit)
	onResult func(*storage.ObjectInfo)
}

func (f wrongDue) Commit(ctx context.Context, list []storage.Commit) []error {
	for i := range list {
		f.onCommit(&list[i])
	}
	return f.Storage.Commit(ctx, list)
}

func (f wrongDue) Load(ctx context.Context, o id.Object) (storage.Object, error) {
	l, err := f.Storage.Load(ctx, o)
	f.onResult(&l.ObjectInfo)
	return l, err
}

func (f wrongDue) Objects(ctx context.Context, q storage.ObjectsQuery) ([]storage.ObjectInfo, error) {
	list, err := f.Storage.Objects(ctx, q)
	for i := range list {
		f.onResult(&list[i])
	}
	return list, err
}

func (f wrongDue) Import(ctx context.Context, o id.Object, r io.Reader) (storage.ObjectInfo, error) {
	i, err := f.Storage.Import(ctx, o, r)
	f.onResult(&i)
	return i, err
}
