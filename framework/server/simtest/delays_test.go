package simtest_test

import (
	"context"
	"fmt"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/framework/services/migrate"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

type operationKey struct{}

// withOperation returns a context that names a client's operation. Each operation draws its delays from its own random sequence, so they do
// not depend on the order in which simultaneous operations run.
func withOperation(ctx context.Context, name string, args ...any) context.Context {
	return context.WithValue(ctx, operationKey{}, fmt.Sprintf(name, args...))
}

// operationOf returns the name that withOperation stored in ctx, or "" for a station's background work.
func operationOf(ctx context.Context) string {
	name, _ := ctx.Value(operationKey{}).(string)
	return name
}

// delayedRegistry is the registry that the replicator uses. It delays Ownerships slightly, so that a station's startup
// work does not finish at the same instant as a periodic task.
type delayedRegistry struct {
	*registry.Registry
	*run
}

func (r delayedRegistry) Ownerships() map[id.Object]lineage.Ownership {
	pause(r.ctx, r.jitter("lines"))
	return r.Registry.Ownerships()
}

// StartEpochs and OwnershipChanges return at the same instant when an epoch starts. The delays let the seed decide which is first.
func (r delayedRegistry) StartEpochs(ctx context.Context, starts map[id.Object]lineage.EpochStart) error {
	defer pause(r.ctx, r.jitter("epochs"))
	return r.Registry.StartEpochs(ctx, starts)
}

func (r delayedRegistry) OwnershipChanges(ctx context.Context) ([]id.Object, error) {
	defer pause(r.ctx, r.jitter("ownership"))
	return r.Registry.OwnershipChanges(ctx)
}

// delayedMigrator staggers the calls that are waiting for a migration to finish.
type delayedMigrator struct {
	*migrate.Runner
	run *run
}

func (m delayedMigrator) Await(ctx context.Context, object id.Object) error {
	defer pause(m.run.ctx, m.run.jitter("migrated "+operationOf(ctx)))
	return m.Runner.Await(ctx, object)
}

// afterBatch delays a migration's next batch. The commit of a batch wakes both the migration runner and the operations that were
// waiting for that commit. The delay lets those operations go first.
func (r *run) afterBatch() { pause(r.ctx, r.jitter("batch ended")) }

// delayedDisk is the storage that the replicator uses. The replicator calls Boot after each tick, so delaying Boot shifts its periodic
// work by a different offset each time. Otherwise, a timeout of whole seconds would expire at the same instant as a later tick.
type delayedDisk struct{ disk }

func (d delayedDisk) Boot(ctx context.Context) (storage.Boot, error) {
	pause(ctx, d.jitter("tick"))
	return d.disk.Boot(ctx)
}
