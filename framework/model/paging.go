package model

import (
	"context"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// FileLister is the part of storage that AllFiles reads.
type FileLister interface {
	Files(ctx context.Context, q storage.FilesQuery) ([]storage.File, error)
}

// AllFiles returns metadata for all of an object's files, including tombstones.
func AllFiles(ctx context.Context, store FileLister, object id.Object) (all []storage.File, err error) {
	q := storage.FilesQuery{Object: object, Limit: storage.MaxPage, Tombstones: true}
	for {
		page, err := store.Files(ctx, q)
		if err != nil {
			return nil, err
		}
		all = append(all, page...)
		if len(page) < q.Limit {
			return all, nil
		}
		q.After = page[len(page)-1].Name
	}
}

// VersionLister is the part of storage that EachVersion reads.
type VersionLister interface {
	Versions(ctx context.Context, q storage.VersionsQuery) ([]storage.Version, error)
}

// EachVersion calls visit for each of an object's versions, newest first, until visit returns true. The source text is omitted.
func EachVersion(ctx context.Context, store VersionLister, object id.Object, visit func(*storage.Version) (stop bool)) error {
	q := storage.VersionsQuery{Object: object, Limit: storage.MaxPage}
	for {
		page, err := store.Versions(ctx, q)
		if err != nil {
			return err
		}
		for _, v := range page {
			if visit(&v) {
				return nil
			}
		}
		if len(page) < q.Limit {
			return nil
		}
		q.Before = page[len(page)-1].Number
	}
}
