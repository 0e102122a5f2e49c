package workspacetest

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// Hook inspects a batch of commits, and fails it by returning an error.
type Hook func([]storage.Commit) error

func hooked(h *atomic.Pointer[Hook]) func(context.Context, []storage.Commit) error {
	return func(_ context.Context, batch []storage.Commit) error {
		if f := h.Load(); f != nil {
			return (*f)(batch)
		}
		return nil
	}
}

// OnSave returns a hook that calls f for each commit that stores a version of the object.
func OnSave(object id.Object, f func(storage.Commit) error) *Hook {
	return new(Hook(func(batch []storage.Commit) error {
		for _, c := range batch {
			if c.Object == object && c.Version != nil {
				return f(c)
			}
		}
		return nil
	}))
}

// FaultyStore is a store that can be taken down, and whose versions can be damaged.
type FaultyStore struct {
	*storagetest.Queued
	down  *atomic.Bool
	lost  *LostVersions
	reads *atomic.Pointer[chan struct{}]
}

// LostVersions maps each unreadable version to the error that is returned when the version is read.
type LostVersions struct {
	sync.Map
	Attempts atomic.Int64 // number of attempts to read an unreadable version
}

// LostVersion is a key in LostVersions.
type LostVersion struct {
	Object id.Object
	Number uint64
}

// Lose makes storage return err when a version is read.
func (b *Station) Lose(object id.Object, number uint64, err error) {
	b.Lost.Store(LostVersion{object, number}, err)
}

// Version fails for a lost version.
func (f FaultyStore) Version(ctx context.Context, object id.Object, number uint64) (storage.Version, error) {
	if err, ok := f.lost.Load(LostVersion{object, number}); ok {
		f.lost.Attempts.Add(1)
		return storage.Version{}, err.(error)
	}
	return f.Storage.Version(ctx, object, number)
}

// Logs waits for Station.Reads.
func (f FaultyStore) Logs(ctx context.Context, q storage.LogsQuery) (storage.LogsPage, error) {
	if reads := f.reads.Load(); reads != nil {
		select {
		case <-*reads:
		case <-ctx.Done():
		}
	}
	return f.Storage.Logs(ctx, q)
}

// Versions omits the versions that are lost entirely.
func (f FaultyStore) Versions(ctx context.Context, q storage.VersionsQuery) ([]storage.Version, error) {
	limit := q.Limit
	q.Limit = storage.MaxPage
	list, err := f.Storage.Versions(ctx, q)
	list = slices.DeleteFunc(list, func(v storage.Version) bool {
		err, ok := f.lost.Load(LostVersion{q.Object, v.Number})
		return ok && errs.Is(err.(error), errs.NotFound)
	})
	return list[:min(limit, len(list))], err
}

// Up reports whether Station.Down is false.
func (f FaultyStore) Up() bool { return !f.down.Load() }
