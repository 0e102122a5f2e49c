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
	"github.com/dbbasic/station/framework/model/history"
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

	UndoSize   int64 // of the dry run's changes, in bytes; see history.UndoSize
	SizeBefore int64 // of the state, in bytes
	Unrecorded bool  // the draft keeps no history of a key that was changed

	// Time and Size estimate the time that the script needs for all migrations, and the size of the state afterward in bytes. If the dry
	// run stopped, its last migration is scaled by the share of the keys that it has listed. Partial means that some work is missing.
	Time    time.Duration
	Size    int64
	Partial bool
}

// Result describes the dry run of one migration.
type Result struct {
	Status
	KeysChanged   int  // distinct keys whose values the migration changed
	CursorIgnored bool // the migration finished although its last state.list returned a cursor
}

// DryRun runs a draft's pending migrations on a snapshot of this station's replica without changing anything. The object does not need to
// exist. The dry run stops after the time limit, or when it reaches the limits that apply to `station try`.
//
// A migration's failure is part of the report. DryRun returns an error only if the script does not load, the data cannot be read,
// or ctx is done.
func DryRun(ctx context.Context, k *kernel.Dispatcher, object id.Object, draft Program, limit time.Duration) (Report, error) {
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
	var last sample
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
		report.SizeBefore, report.Size = before.Bytes(), before.Bytes()
		return report.run(b.Pending, func(name string) (migration.Batch, error) {
			return last.runBatch(limited, sandbox, object, name, &report)
		})
	})
	if len(report.Migrations) > 0 {
		report.countKeys(before, commits, draft.History())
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
	if report.Stopped != "" {
		report.Partial = !last.extrapolate(&report) || at < len(report.Migrations)-1
	}
	return report, nil
}

// sample measures the batches of one migration.
type sample struct {
	name   string
	took   time.Duration
	growth int64 // of the state, in bytes
	keys   int   // that the batches have listed
	batch  migration.Batch
	state  *memtable.State // after that batch, which is the last one
}

// runBatch runs a batch, and adds its time and growth to s and r.
func (s *sample) runBatch(ctx context.Context, k *kernel.Dispatcher, object id.Object, name string, r *Report) (migration.Batch, error) {
	if s.name != name {
		*s = sample{name: name}
	}
	began := time.Now()
	b, err := k.Migrate(ctx, object, name)
	if err != nil {
		return b, err
	}
	return b, k.View(context.WithoutCancel(ctx), object, func(_ context.Context, tx kernel.Tx) error {
		s.batch, s.state = b, tx.State()
		took, growth := time.Since(began), s.state.Bytes()-r.Size
		s.took, s.growth, s.keys = s.took+took, s.growth+growth, s.keys+b.Listed.Keys
		r.Time, r.Size = r.Time+took, r.Size+growth
		return nil
	})
}

// extrapolate adds the time and the growth for the keys that follow the last page. It returns false if there is no such page.
func (s *sample) extrapolate(r *Report) bool {
	if !s.batch.MoreKeys {
		return false
	}
	left, page := 0, s.batch.Listed
	s.state.Range(page.Prefix, page.Last, page.Reverse, func(string, []byte) bool {
		left++
		return true
	})
	factor := float64(left) / float64(s.keys)
	r.Time += time.Duration(factor * float64(s.took))
	r.Size += int64(factor * float64(s.growth))
	return true
}

// countKeys measures the changes by replaying the dry run's commits. Reserved keys and writes of an unchanged value do not count.
func (r *Report) countKeys(before *memtable.State, commits []storage.Commit, policy *history.Policy) {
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
			if keyspace.IsReserved(change.Key) || bytes.Equal(old, change.Value) {
				continue
			}
			r.UndoSize += int64(history.UndoSize(change.Key, old, change.Value))
			r.Unrecorded = r.Unrecorded || policy.Excludes(change.Key)
			if !changed[pair] {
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
