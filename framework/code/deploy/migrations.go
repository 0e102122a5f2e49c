package deploy

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/framework/services/migrate"
	"github.com/dbbasic/station/sdk/errs"
)

// dryRun tries the pending migrations of a plan that has no obstacle, and records the results in its steps.
func (m *Manager) dryRun(ctx context.Context, p *Plan) error {
	for i := range p.steps {
		if err := m.tryMigrations(ctx, p, &p.steps[i]); err != nil {
			return err
		}
	}
	return nil
}

// tryMigrations dry-runs a step's migrations on this station's replica.
func (m *Manager) tryMigrations(ctx context.Context, p *Plan, s *sources.Step) error {
	pending := s.Migrations
	if len(pending) == 0 {
		return nil
	}
	if policy, err := s.Script.Instances(); err != nil {
		return err
	} else if policy != nil {
		return m.tryOnInstances(ctx, p, s)
	}
	report, err := migrate.DryRun(ctx, m.Sources.Kernel, s.Object, s.Script)
	for _, r := range report.Migrations {
		if i := slices.IndexFunc(pending, func(other sources.Migration) bool { return other.Name == r.Name }); i >= 0 {
			pending[i] = sources.Migration{
				Name: r.Name, Batches: r.Batches, Finished: r.Done, KeysChanged: r.KeysChanged, CursorIgnored: r.CursorIgnored,
			}
		}
		if r.Err != nil {
			p.addProblem(MigrationCheck, s, r.Name, errs.From(r.Err).Text(), errs.From(r.Err).Line)
		}
	}
	return err
}

// maxTried is the number of instances on which a migration is tried.
const maxTried = 1000

// tryOnInstances is tryMigrations for a script with instances. It adds up the results of as many instances as time allows, and stops at the
// first failure.
func (m *Manager) tryOnInstances(ctx context.Context, p *Plan, s *sources.Step) error {
	for i := range s.Migrations {
		s.Migrations[i].Finished = true
	}
	tried, began := 0, time.Now()
	for name, err := range m.Sources.Inventory.Instances(ctx, instance.Prefix(s.Object)) {
		if err != nil {
			return err
		}
		if tried == maxTried || time.Since(began) > migration.DryRunTime {
			s.Caveats = append(s.Caveats, fmt.Sprintf("The migrations were tried on only the first %d instances.", tried))
			return nil
		}
		tried++
		report, err := migrate.DryRun(ctx, m.Sources.Kernel, name, s.Script)
		if errs.Is(err, errs.NotFound) { // deleted in the meantime
			continue
		}
		for _, r := range report.Migrations {
			if i := slices.IndexFunc(s.Migrations, func(other sources.Migration) bool { return other.Name == r.Name }); i >= 0 {
				sum := &s.Migrations[i]
				sum.Batches += r.Batches
				sum.KeysChanged += r.KeysChanged
				sum.Finished, sum.CursorIgnored = sum.Finished && r.Done, sum.CursorIgnored || r.CursorIgnored
			}
			if r.Err != nil {
				p.addProblem(MigrationCheck, s, r.Name, errs.From(r.Err).Text()+" (on "+string(name)+")", errs.From(r.Err).Line)
				return nil
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}
