package deploy

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/framework/services/migrate"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Backups finds the objects that must be saved before their migration; see backup.Manager.
type Backups interface {
	Large(ctx context.Context, script id.Object, instances bool, limit int64) ([]id.Object, error)
}

const (
	maxTried = 1000 // instances on which a migration is tried
	// slowdown is the typical ratio of an object's downtime to the time of its dry run, which saves nothing, records no history and does
	// not wait for storage. It was measured with 100,000 small records in the default storage.
	slowdown = 6
)

// dryRun tries the pending migrations of a plan that has no obstacle, and records the results in its steps.
func (m *Manager) dryRun(ctx context.Context, p *Plan) error {
	for i := range p.steps {
		s := &p.steps[i]
		s.Forecast = &sources.Forecast{}
		if len(s.Migrations) == 0 {
			continue
		}
		large, err := m.largeObjects(ctx, s)
		if err != nil { // SaveBeforeMigrations decides whether that stops the change
			s.Caveats = append(s.Caveats, errs.From(err).Text())
		}
		if err := m.tryMigrations(ctx, p, s, large, migration.DryRunTime); err != nil {
			return err
		}
	}
	return nil
}

// UndoLimit returns the size in bytes up to which an undo can be relied on. It leaves room for as many other changes.
func (m *Manager) UndoLimit() int64 {
	return int64(min(m.MaxUndo, m.Sources.Kernel.Limits.History.Size) / 2)
}

// undoLimit is like UndoLimit, but returns 0 if a step's object has no history.
func (m *Manager) undoLimit(s *sources.Step) int64 {
	if live, _ := m.Sources.Lookup(s.Object); s.Script.History().Excludes("") || live.Script != nil && live.Script.History().Excludes("") {
		return 0
	}
	return m.UndoLimit()
}

// largeObjects returns the objects that would exceed undoLimit if each of a step's new migrations changed all of their keys.
func (m *Manager) largeObjects(ctx context.Context, s *sources.Step) ([]id.Object, error) {
	policy, err := s.Script.Instances()
	if err != nil || len(s.NewMigrations) == 0 || m.Backups == nil {
		return nil, err
	}
	return m.Backups.Large(ctx, s.Object, policy != nil, m.undoLimit(s)/int64(len(s.NewMigrations)))
}

// tryMigrations dry-runs a step's migrations on this station's replica, and adds up the results. The large objects and the others each get
// the time limit, so that there is a sample of both. If the sample shows that size is no guide, the untried instances count as large.
func (m *Manager) tryMigrations(ctx context.Context, p *Plan, s *sources.Step, large []id.Object, limit time.Duration) error {
	s.Forecast = &sources.Forecast{Large: slices.Clone(large)}
	m.warnOfMarkers(ctx, s)
	small, err := m.objectsExcept(ctx, s, large)
	if err != nil {
		return err
	}
	for i := range s.Migrations {
		s.Migrations[i].Finished = true
	}
	t := &sample{Manager: m, plan: p, step: s, limit: limit}
	untriedLarge, err := t.try(ctx, large)
	if err != nil {
		return err
	}
	untried, err := t.try(ctx, small)
	if err != nil {
		return err
	}
	f := s.Forecast
	f.Partial = f.Partial || len(untriedLarge) > 0
	if len(untriedLarge)+len(untried) > 0 {
		const format = "The migrations were tried on only some of the %d instances of %s."
		f.Warnings = append(f.Warnings, fmt.Sprintf(format, len(large)+len(small), s.Object))
	}
	if len(s.NewMigrations) > 0 && (t.failed || t.unrecorded || len(f.Large) > len(large)) {
		f.Large = append(f.Large, untried...)
	}
	return nil
}

// warnOfMarkers names the instances that would skip a migration that the live script does not list. That happens to
// those that a way back has missed, and to those that were created while the migration was listed.
func (m *Manager) warnOfMarkers(ctx context.Context, s *sources.Step) {
	if policy, _ := s.Script.Instances(); policy == nil || len(s.NewMigrations) == 0 { // the script has loaded
		return
	}
	f := s.Forecast
	skipping, err := m.Sources.Instances.Migrated(ctx, s.Object, s.NewMigrations)
	if err != nil { // an unreachable home must not block a fix
		const format = "Cannot tell which instances of %s would skip its new migrations. %s"
		f.Warnings = append(f.Warnings, fmt.Sprintf(format, s.Object, errs.From(err).Text()))
	}
	for _, name := range s.NewMigrations {
		if instances := skipping[name]; len(instances) > 0 {
			const format = "%s of %s will skip all or part of the migration %s, " +
				"because its marker is already there: %s. If that data is in the wrong format, " +
				"undo or restore those instances first, or convert them with a migration that has a new name."
			count := textutil.Count(len(instances), "instance")
			f.Warnings = append(f.Warnings, fmt.Sprintf(format, count, s.Object, name, textutil.Some(instances)))
		}
	}
}

// sample dry-runs one step's migrations on some of its objects.
type sample struct {
	*Manager
	plan  *Plan
	step  *sources.Step
	limit time.Duration

	failed     bool // a check of the plan
	unrecorded bool // see migrate.Report
}

// try adds the results of as many objects as the limits allow, and returns the others. It stops at the first failure.
func (t *sample) try(ctx context.Context, objects []id.Object) (untried []id.Object, _ error) {
	began, problems := time.Now(), t.plan.ProblemCount
	for tried, object := range objects {
		if t.failed || tried == maxTried || time.Since(began) > t.limit {
			return objects[tried:], nil
		}
		report, err := migrate.DryRun(ctx, t.Sources.Kernel, object, t.step.Script, t.limit)
		if errs.Is(err, errs.NotFound) && object.IsInstance() { // deleted in the meantime
			continue
		} else if err != nil {
			return nil, err
		}
		t.plan.addResults(t.step, object, report.Migrations)
		t.addForecast(t.plan, t.step, object, &report)
		t.failed, t.unrecorded = t.plan.ProblemCount > problems, t.unrecorded || report.Unrecorded
	}
	return nil, nil
}

// objectsExcept returns a step's own object, or else its instances, without the given ones.
func (m *Manager) objectsExcept(ctx context.Context, s *sources.Step, except []id.Object) (objects []id.Object, _ error) {
	policy, err := s.Script.Instances()
	if err != nil || policy == nil && len(except) > 0 {
		return nil, err
	} else if policy == nil {
		return []id.Object{s.Object}, nil
	}
	except = slices.Sorted(slices.Values(except))
	for name, err := range m.Sources.Inventory.Instances(ctx, instance.Prefix(s.Object)) {
		if err != nil {
			return nil, err
		}
		if _, found := slices.BinarySearch(except, name); !found {
			objects = append(objects, name)
		}
	}
	return objects, nil
}

// addResults adds the results of one object's dry run to s.Migrations.
func (p *Plan) addResults(s *sources.Step, object id.Object, results []migrate.Result) {
	for _, r := range results {
		if i := slices.IndexFunc(s.Migrations, func(other sources.Migration) bool { return other.Name == r.Name }); i >= 0 {
			sum := &s.Migrations[i]
			sum.Batches += r.Batches
			sum.KeysChanged += r.KeysChanged
			sum.Finished, sum.CursorIgnored = sum.Finished && r.Done, sum.CursorIgnored || r.CursorIgnored
		}
		if r.Err == nil {
			continue
		}
		message := errs.From(r.Err).Text()
		if object.IsInstance() {
			message += " (on " + string(object) + ")"
		}
		p.addProblem(MigrationCheck, s, r.Name, message, errs.From(r.Err).Line)
	}
}

// addForecast adds one object's dry run to s.Forecast. If the dry run stopped early, the migration may write any amount. So may the fix of
// a migration that fails, which is no longer new by then.
func (m *Manager) addForecast(p *Plan, s *sources.Step, object id.Object, r *migrate.Report) {
	f := s.Forecast
	f.Downtime, f.Partial = max(f.Downtime, slowdown*r.Time), f.Partial || r.Partial
	failed := slices.ContainsFunc(r.Migrations, func(result migrate.Result) bool { return result.Err != nil })
	irreversible := r.Stopped != "" || failed || r.Unrecorded || r.UndoSize > m.undoLimit(s)
	if irreversible && len(s.NewMigrations) > 0 && s.Version != 1 && !slices.Contains(f.Large, object) { // a new object has no data
		f.Large = append(f.Large, object)
	}
	limit := int64(m.Sources.Kernel.Limits.State)
	grows := fmt.Sprintf("The migration would grow %s to about %.1f MiB, but limits.state is %s, so the object would stay unavailable.",
		object, float64(r.Size)/(1<<20), textutil.Size(limit))
	switch {
	case r.Stopped == "": // the dry run itself fails at the limit
	case r.Size > max(limit, r.SizeBefore) && !p.request.Force:
		p.addProblem(DataCheck, s, "", grows+" Raise the limit, or use --force.", 0)
	case r.Size > max(limit, r.SizeBefore):
		f.Warnings = append(f.Warnings, grows)
	case r.Partial:
		f.Warnings = append(f.Warnings, fmt.Sprintf("The dry run cannot tell how much of the migration of %s is left, "+
			"so the object may exceed limits.state (%s).", object, textutil.Size(limit)))
	}
}

// FindLarge implements sources.Options.FindLarge. Without a plan's dry run, it makes a short one, whose failure does not stop the change.
func (m *Manager) FindLarge(ctx context.Context, s sources.Step) (_ []id.Object, notes []sources.Note, _ error) {
	if exists, err := m.Sources.Inventory.Exists(ctx, s.Object); !exists || s.Forecast != nil && len(s.Migrations) == 0 {
		return nil, nil, err
	}
	large, err := m.largeObjects(ctx, &s)
	if err != nil {
		return nil, nil, err
	}
	switch {
	case s.Forecast != nil:
		large = slices.Compact(slices.Sorted(slices.Values(append(large, s.Forecast.Large...))))
	case !slices.Contains(large, s.Object):
		if err := m.tryMigrations(ctx, &Plan{request: Request{Force: true}}, &s, large, migration.MaxWait); err != nil {
			return nil, nil, err
		}
		large = s.Forecast.Large
		for _, warning := range s.Forecast.Warnings {
			notes = append(notes, sources.Note{Warning: true, Message: warning})
		}
	}
	return large, notes, nil
}
