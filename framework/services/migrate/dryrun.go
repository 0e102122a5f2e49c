package migrate

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/internal/retryable"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Report is the result of a dry run.
type Report struct {
	// Migrations lists the migrations that would run, in order. Each state shows how far the dry run got: Done, Failed, Running if the dry
	// run stopped during the migration, or Pending if it stopped before the migration. The Batches count includes batches that were
	// committed before the dry run.
	Migrations []Result
	// Stopped is a sentence that explains why the dry run ended early, or "" if it did not. Ending early is not considered a failure.
	Stopped string
}

// Result describes the dry run of one migration.
type Result struct {
	Status
	KeysChanged   int  // distinct keys whose values the migration changed
	CursorIgnored bool // the migration finished although its last state.list returned a cursor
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
	var before *memtable.State
	commits, err := k.Sandbox(limited, object, draft, func(sandbox *kernel.Dispatcher) error {
		b, err := sandbox.Migrate(limited, object, "")
		if err != nil {
			return err
		}
		err = sandbox.View(limited, object, func(_ context.Context, tx kernel.Tx) error {
			before = tx.State()
			return nil
		})
		if err != nil {
			return err
		}
		defer time.AfterFunc(limit, stop).Stop() // loading a cold object does not count
		return report.run(b.Pending, func(name string) (migration.Batch, error) { return sandbox.Migrate(limited, object, name) })
	})
	if len(report.Migrations) > 0 {
		report.countKeys(before, commits)
	}
	at := slices.IndexFunc(report.Migrations, func(s Result) bool { return s.State == Running })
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

// countKeys sets KeysChanged by replaying the dry run's commits. Reserved keys and writes of an unchanged value do not count.
func (r *Report) countKeys(before *memtable.State, commits []storage.Commit) {
	now := time.Now()
	written := map[string][]byte{}
	changed := map[[2]string]bool{} // by request ID and key
	counts := map[string]int{}      // by request ID
	for _, c := range commits {
		for _, change := range c.State {
			old, found := written[change.Key]
			if !found {
				old, _ = before.Value(change.Key, now)
			}
			written[change.Key] = change.Value
			pair := [2]string{c.RequestID, change.Key}
			if !keyspace.IsReserved(change.Key) && !bytes.Equal(old, change.Value) && !changed[pair] {
				changed[pair] = true
				counts[c.RequestID]++
			}
		}
	}
	for i, m := range r.Migrations {
		r.Migrations[i].KeysChanged = counts[migration.RequestID(m.Name)]
	}
}

// run runs the pending migrations and records their progress. If an error occurs, the unfinished migration is left in the Running state.
func (r *Report) run(pending []migration.Marker, batch func(name string) (migration.Batch, error)) error {
	for _, m := range pending {
		r.Migrations = append(r.Migrations, Result{Status: Status{Marker: m, State: Pending}})
	}
	for i := range r.Migrations {
		s := &r.Migrations[i]
		for s.State = Running; s.State == Running; {
			b, err := batch(s.Name)
			if err != nil {
				return err
			}
			if len(b.Pending) > 0 && b.Pending[0].Name == s.Name {
				s.Marker = b.Pending[0]
			} else {
				s.Marker, s.State = migration.Marker{Name: s.Name, Done: true, Batches: s.Batches + 1}, Done
				s.CursorIgnored = b.MoreKeys
			}
		}
	}
	return nil
}
