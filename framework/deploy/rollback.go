package deploy

import (
	"cmp"
	"context"

	"github.com/dbbasic/station/framework/sources"
)

// Rollback is like sources.Manager.Rollback, but first dry-runs the pending migrations, and returns errs.Conflict if one fails. It records
// no deployment.
func (m *Manager) Rollback(ctx context.Context, to sources.Publication, version uint64) (sources.RolledBack, error) {
	steps, err := m.Sources.CheckRollback(ctx, to.Object, version, to.Force)
	p := &Plan{steps: steps}
	if err == nil {
		err = m.dryRun(ctx, p)
	}
	if err := cmp.Or(err, p.obstacle()); err != nil {
		return sources.RolledBack{}, err
	}
	done, err := m.Sources.Rollback(ctx, to, version)
	done.Notes = p.Notes()
	return done, err
}
