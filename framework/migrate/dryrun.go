package migrate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/internal/retryable"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Report is the result of a dry run.
type Report struct {
	// Migrations lists the migrations that would run, in order. Each state shows how far the dry run got: Done, Failed, Running if the dry
	// run stopped during the migration, or Pending if it stopped before the migration. The Batches count includes batches that were
	// committed before the dry run.
	Migrations []Status
	// Stopped is a sentence that explains why the dry run ended early, or "" if it did not. Ending early is not considered a failure.
	Stopped string
}

// DryRun runs a draft's pending migrations on a snapshot of this station's replica without changing anything. The object does not need to
// exist. The dry run stops after migration.DryRunTime or when it reaches the limits that apply to `station try`.
//
// A migration's failure is part of the report. DryRun returns an error only if the script does not load, the data cannot be read,
// or ctx is done.
func DryRun(ctx context.Context, k *kernel.Dispatcher, object id.Object, draft Program) (Report, error) {
	return dryRun(ctx, k, object, draft, migration.DryRunTime)
}

func dryRun(ctx context.Context, k *kernel.Dispatcher, object id.Object, draft Program, limit time.Duration) (Report, error) {
	var report Report
	var names []string
	var err error
	if !draft.MayMigrate() {
		return report, nil
	}
	waited := k.Occupy(ctx, func(yield func()) { names, err = declared(draft, yield) })
	if err = cmp.Or(waited, err); err != nil || len(names) == 0 {
		return report, err
	}
	limited, stop := context.WithCancel(ctx)
	defer stop()
	err = k.Sandbox(limited, object, draft, func(sandbox *kernel.Dispatcher) error {
		pending, err := sandbox.Migrate(limited, object, "")
		if err != nil {
			return err
		}
		defer time.AfterFunc(limit, stop).Stop() // loading a cold object does not count
		return report.run(pending, func(name string) ([]migration.Marker, error) { return sandbox.Migrate(limited, object, name) })
	})
	at := slices.IndexFunc(report.Migrations, func(s Status) bool { return s.State == Running })
	switch {
	case err == nil:
	case at < 0 || ctx.Err() != nil:
		return Report{}, err
	case limited.Err() != nil:
		report.Stopped = fmt.Sprintf("The dry run stopped after %g seconds.", limit.Seconds())
	case errs.From(err).Code == "dry_run_limit" || retryable.Run(err):
		report.Stopped = errs.From(err).Text()
	default:
		report.Migrations[at].State, report.Migrations[at].Err = Failed, err
	}
	return report, nil
}

// run runs the pending migrations and records their progress. If an error occurs, the unfinished migration is left in the Running state.
func (r *Report) run(pending []migration.Marker, batch func(name string) ([]migration.Marker, error)) error {
	for _, m := range pending {
		r.Migrations = append(r.Migrations, Status{Marker: m, State: Pending})
	}
	for i := range r.Migrations {
		s := &r.Migrations[i]
		for s.State = Running; s.State == Running; {
			left, err := batch(s.Name)
			if err != nil {
				return err
			}
			if len(left) > 0 && left[0].Name == s.Name {
				s.Marker = left[0]
			} else {
				s.Marker, s.State = migration.Marker{Name: s.Name, Done: true, Batches: s.Batches + 1}, Done
			}
		}
	}
	return nil
}
