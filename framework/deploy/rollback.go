package deploy

import (
	"cmp"
	"context"

	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/id"
)

// Rollback restores an earlier version of one object or module, after the same check of the data as a deployment. It records no
// deployment. It returns errs.Conflict if a migration fails its dry run, or if the version goes back past a migration and force is false.
func (m *Manager) Rollback(ctx context.Context, to sources.Publication, version uint64, force bool) (sources.RolledBack, []Note, error) {
	live, err := m.Sources.Lookup(to.Object)
	if err != nil {
		return sources.RolledBack{}, nil, err
	}
	p := &Plan{request: Request{Force: force}}
	if err := m.checkRollback(ctx, p, to.Object, version); err != nil {
		return sources.RolledBack{}, nil, err
	}
	if live.Version > 0 { // a concurrent save may add a migration
		to.IfMatch = cmp.Or(to.IfMatch, live.Hash)
	}
	to.Force = force
	done, err := m.Sources.Rollback(ctx, to, version)
	return done, p.Notes(), err
}

// checkRollback fills in the plan of a rollback, and returns an error if the plan cannot be applied.
func (m *Manager) checkRollback(ctx context.Context, p *Plan, object id.Object, version uint64) (err error) {
	p.steps, err = m.Sources.CheckRollback(ctx, object, version, p.request.Force)
	if err != nil {
		return err
	}
	for i := range p.steps {
		p.Items = append(p.Items, newItem(&p.steps[i]))
	}
	if err := m.guard(ctx, p, true); err != nil {
		return err
	}
	return p.obstacle()
}
