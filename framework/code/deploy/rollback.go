package deploy

import (
	"cmp"
	"context"
	"slices"

	"github.com/dbbasic/station/framework/code/sources"
)

// PreviewRollback returns what Rollback would do, without a version number or a hash. It dry-runs the pending migrations, and returns
// errs.Conflict if one fails.
func (m *Manager) PreviewRollback(ctx context.Context, to sources.Publication, version uint64) (sources.RolledBack, error) {
	steps, planned, err := m.Sources.CheckRollback(ctx, to.Object, version, to.Force)
	p := &Plan{steps: steps, request: Request{Force: to.Force}}
	if err == nil {
		err = m.dryRun(ctx, p)
	}
	planned.Notes = p.Notes()
	return planned, cmp.Or(err, p.obstacle())
}

// Rollback is like sources.Manager.Rollback, but first makes the checks of PreviewRollback. It records no deployment.
func (m *Manager) Rollback(ctx context.Context, to sources.Publication, version uint64) (sources.RolledBack, error) {
	planned, err := m.PreviewRollback(ctx, to, version)
	if err != nil {
		return sources.RolledBack{}, err
	}
	done, err := m.Sources.Rollback(ctx, to, version)
	more := slices.DeleteFunc(done.Notes, func(n sources.Note) bool { return slices.Contains(planned.Notes, n) })
	done.Notes = slices.Concat(planned.Notes, more)
	return done, err
}
