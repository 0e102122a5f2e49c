package instances

import (
	"context"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Migrated returns, for each of the given migrations, the sorted instances of a script that have its marker and would
// therefore skip it, or its first batches. It reads the home's storage, and loads no instance.
func (m *Manager) Migrated(ctx context.Context, script id.Object, migrations []string) (map[string][]id.Object, error) {
	found, err := m.at.migrated(ctx, script, migrations)
	return found, harmless(err, script)
}

func (m *Manager) migratedHere(
	ctx context.Context, script id.Object, migrations []string,
) (map[string][]id.Object, error) {
	var mu sync.Mutex
	found := map[string][]id.Object{}
	reads, reading := errgroup.WithContext(ctx)
	reads.SetLimit(visitors)
	listErr := eachStored(reading, m.Store, instance.Prefix(script), func(info storage.ObjectInfo) error {
		if !instance.Exists(info) {
			return nil
		}
		reads.Go(func() error {
			started, err := m.startedMigrations(reading, info.Object)
			mu.Lock()
			defer mu.Unlock()
			for _, name := range started {
				if slices.Contains(migrations, name) {
					found[name] = append(found[name], info.Object)
				}
			}
			return err
		})
		return nil
	})
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	for _, names := range found {
		slices.Sort(names)
	}
	return found, listErr
}

// startedMigrations returns the migrations whose markers an instance has. Those of an unreadable instance fail anyway.
func (m *Manager) startedMigrations(ctx context.Context, name id.Object) (started []string, _ error) {
	query := storage.StateQuery{Object: name, Prefix: keyspace.Migration, Limit: storage.MaxPage}
	page, err := m.Store.State(ctx, query)
	if errs.Is(err, errs.Corrupt) {
		return nil, nil
	}
	for _, row := range page.Items {
		name, _ := migration.NameOf(row.Key)
		started = append(started, name)
	}
	return started, err
}
