// Package migrate runs the migrations that scripts list in `object.migrations`, and reports their progress. The markers in an
// object's state are authoritative, and the script runtime rejects calls until the markers are complete. This package only
// decides when the next batch runs. See DESIGN.md.
package migrate

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/internal/retryable"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	// maxBackground limits how many background batches (those that no call is waiting for) run concurrently. The limit keeps a release that
	// migrates many objects from starving other objects of CPU time and memory.
	maxBackground = 4
	// maxWaiting limits the number of calls that can wait for an object's migrations. Further calls are rejected immediately.
	maxWaiting = 1024
	// A failed migration is retried with exponential backoff because the failure may be a timeout caused by a busy machine.
	firstRetry = 10 * time.Second
	lastRetry  = 10 * time.Minute
	// outagePause is the delay after an error that is not the migration's fault, such as a storage restart.
	outagePause = 500 * time.Millisecond
)

// Program is a kernel.Program that can report whether it has migrations. Programs that do not implement this interface are migrated on
// their first call.
type Program interface {
	kernel.Program
	// MayMigrate reports whether the script may declare migrations. It does not load the script.
	MayMigrate() bool
}

// Store is the part of storage that a Runner reads.
type Store interface {
	State(ctx context.Context, q storage.StateQuery) (storage.StatePage, error)
}

// Options configures a Runner. All fields are required.
type Options struct {
	Kernel *kernel.Dispatcher
	// IsHome reports whether an object is assigned to this station.
	IsHome func(object id.Object) bool
	Log    *slog.Logger
	// AfterBatch, if not nil, is called after each batch. The cluster simulation uses it to control the order of goroutines.
	AfterBatch func()
}

// Runner is the station's kernel.Migrator. It is safe for concurrent use.
type Runner struct {
	Options
	store      Store
	ctx        context.Context
	cancel     context.CancelFunc
	started    chan struct{} // closed by Start
	background chan struct{} // semaphore for maxBackground
	goroutines sync.WaitGroup

	mu      sync.RWMutex
	workers map[id.Object]*worker
	audits  map[id.Object]*audit // objects that may have a suspended migration; see Suspensions
}

var _ kernel.Migrator = (*Runner)(nil)

// worker holds the state of the goroutine that migrates one object. It exists while the object's migrations are being checked, are running,
// or have failed. Runner.mu guards the mutable fields.
type worker struct {
	object  id.Object
	poked   chan struct{} // holds a value if the script or the data has changed since the last batch began
	urgent  chan struct{} // closed once a call has waited for the worker
	program Program       // the version that went live, or nil

	stopped chan struct{} // closed when the worker stops running; nil while the worker pauses after a failure
	waiting int           // number of calls in Await
	current string        // the migration that is running, or empty
	since   time.Time     // when the worker first ran a batch
	failure *failure      // the last failure, until a batch succeeds or another version goes live
}

// failure records the error from a failed migration batch.
type failure struct {
	name  string // empty if the markers cannot be read
	err   error
	since time.Time     // when the migration first failed
	pause time.Duration // the delay before the next attempt
}

// New returns a Runner that runs nothing until Start is called, but can already report the Status. The caller must Close the Runner.
func New(store Store) *Runner {
	r := &Runner{
		store:      store,
		started:    make(chan struct{}),
		background: make(chan struct{}, maxBackground),
		workers:    map[id.Object]*worker{},
		audits:     map[id.Object]*audit{},
	}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// Start allows migrations to run. It is separate from New because the Runner must exist before the kernel is created.
func (r *Runner) Start(o Options) {
	r.Options = o
	close(r.started)
}

// Close waits for running batches to finish and prevents new ones from starting. Unfinished migrations resume at the next startup.
func (r *Runner) Close() {
	r.mu.Lock()
	r.cancel()
	r.mu.Unlock()
	r.goroutines.Wait()
}

// Wake implements kernel.Migrator.
func (r *Runner) Wake(object id.Object, p kernel.Program) {
	program, _ := p.(Program)
	mayMigrate := program != nil && program.MayMigrate()
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.audits, object)
	if p != nil {
		r.audits[object] = &audit{}
	}
	if mayMigrate || r.workers[object] != nil {
		w := r.poke(object)
		w.program, w.failure = program, nil
	}
}

// Edited implements kernel.Migrator. It lets a failed migration be retried, since the edit may have repaired the value that caused the
// failure.
func (r *Runner) Edited(object id.Object, markers bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if markers {
		r.audits[object] = &audit{}
	}
	if markers || r.workers[object] != nil {
		r.poke(object)
	}
}

// Running implements kernel.Migrator.
func (r *Runner) Running(object id.Object) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	w := r.workers[object]
	return w != nil && w.stopped != nil
}

// Await implements kernel.Migrator. It returns migration.ErrPending if the migrations do not finish within migration.MaxWait. If a
// migration has failed, Await immediately returns migration.ErrFailed.
func (r *Runner) Await(ctx context.Context, object id.Object) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	w := r.workers[object]
	if w == nil {
		w = r.poke(object)
	}
	if w.stopped != nil && w.waiting < maxWaiting {
		r.wait(ctx, w)
	}
	switch {
	case w.stopped != nil:
		return migration.ErrPending
	case w.failure != nil:
		return migration.ErrFailed
	}
	return nil
}

// wait waits briefly for a running worker to stop. The caller holds r.mu, which is released during the wait.
func (r *Runner) wait(ctx context.Context, w *worker) {
	if !isClosed(w.urgent) {
		close(w.urgent)
	}
	stopped := w.stopped
	w.waiting++
	r.mu.Unlock()
	select {
	case <-stopped:
	case <-time.After(migration.MaxWait):
	case <-ctx.Done():
	case <-r.ctx.Done():
	}
	r.mu.Lock()
	w.waiting--
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// poke tells an object's worker to check the markers again, starting the worker if necessary. The caller holds r.mu.
func (r *Runner) poke(object id.Object) *worker {
	w := r.workers[object]
	if w == nil {
		w = &worker{object: object, poked: make(chan struct{}, 1), urgent: make(chan struct{})}
		r.workers[object] = w
		if r.ctx.Err() == nil {
			r.goroutines.Go(func() { r.work(w) })
		}
	}
	w.setRunning(true)
	timeutil.Wake(w.poked)
	return w
}

// setRunning marks the worker as running or stopped. Stopping closes w.stopped, which wakes the calls that are waiting for the worker. The
// caller holds Runner.mu.
func (w *worker) setRunning(running bool) {
	switch {
	case running && w.stopped == nil:
		w.stopped = make(chan struct{})
	case !running && w.stopped != nil:
		close(w.stopped)
		w.stopped = nil
	}
}

// work runs an object's migrations until all have finished, the object leaves this station, or the Runner is closed.
func (r *Runner) work(w *worker) {
	select {
	case <-r.started:
	case <-r.ctx.Done():
	}
	var retry <-chan time.Time
	for r.ctx.Err() == nil {
		select {
		case <-w.poked:
		case <-retry:
		case <-r.ctx.Done():
			return
		}
		name, err := r.attempt(w)
		pause, finished := r.recordOutcome(w, name, err)
		if finished {
			return
		}
		retry = time.After(pause)
	}
}

// attempt runs the pending migrations. If an error occurs, it also returns the name of the migration that was next to run.
func (r *Runner) attempt(w *worker) (name string, err error) {
	r.mu.Lock()
	w.setRunning(true)
	r.mu.Unlock()
	if !isClosed(w.urgent) && !r.IsHome(w.object) {
		return "", nil
	}
	pending, err := migration.Run(func(name string) ([]migration.Marker, error) { return r.batch(w, name) })
	if len(pending) > 0 {
		name = pending[0].Name
	}
	return name, err
}

// batch runs one migration.Batch.
func (r *Runner) batch(w *worker, name string) ([]migration.Marker, error) {
	select {
	case r.background <- struct{}{}:
		defer func() { <-r.background }()
	case <-w.urgent:
	case <-r.ctx.Done():
		return nil, r.ctx.Err()
	}
	program := r.begin(w, name)
	if name == "" && program != nil {
		if status, err := r.Kernel.Status(w.object); err == nil && !status.Warm {
			return r.storedPending(w.object, program)
		}
	}
	b, err := r.Kernel.Migrate(r.ctx, w.object, name)
	if r.AfterBatch != nil {
		r.AfterBatch()
	}
	if err == nil && name != "" {
		r.mu.Lock()
		w.failure = nil
		r.mu.Unlock()
	}
	return b.Pending, err
}

// begin records that a batch is starting and returns the script version that most recently went live. It discards any pending notification
// from poke, because the batch will see all changes made so far.
func (r *Runner) begin(w *worker, name string) Program {
	r.mu.Lock()
	defer r.mu.Unlock()
	select {
	case <-w.poked:
	default:
	}
	w.current = name
	if name != "" && w.since.IsZero() {
		w.since = time.Now()
	}
	return w.program
}

// storedPending returns a cold object's pending migrations without loading its state. Usually there are none, and a station should not have
// to load every previously migrated object at startup.
func (r *Runner) storedPending(object id.Object, p Program) ([]migration.Marker, error) {
	var names []string
	var err error
	waited := r.Kernel.Occupy(r.ctx, func(yield func()) { names, err = declared(p, yield) })
	if err = cmp.Or(waited, err); err != nil || len(names) == 0 {
		return nil, err
	}
	markers, err := r.stored(r.ctx, object)
	if err != nil {
		return nil, err
	}
	return migration.Pending(names, markers.get)
}

// declared loads a script and returns the names of its migrations.
func declared(p kernel.Program, yield func()) ([]string, error) {
	vm, err := p.NewVM(yield)
	if err != nil {
		return nil, err
	}
	defer vm.Close()
	if script, ok := vm.(interface{ Migrations() []string }); ok {
		return script.Migrations(), nil
	}
	return nil, nil
}

// recordOutcome records the outcome of an attempt. It returns the delay before the next attempt, or reports that the worker has finished.
func (r *Runner) recordOutcome(w *worker, name string, err error) (pause time.Duration, finished bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case len(w.poked) > 0 || r.ctx.Err() != nil: // the outcome is obsolete, and work does not pause
		return lastRetry, false
	case err == nil || cannotRunHere(err):
		w.failure = nil
		w.setRunning(false)
		delete(r.workers, w.object)
		if !w.since.IsZero() || isClosed(w.urgent) { // the scheduler may be backing off; waking it loads the object
			r.Kernel.Jobs.Wake(w.object)
		}
		return 0, true
	case errs.From(err).Code == model.StateLost: // counts as a failure, so that repairs do not wait for the migration
	case retryable.Run(err): // after an unknown outcome, the marker shows whether the batch was stored
		r.Log.Debug("migration postponed", "object", w.object, "migration", name, "error", err)
		return outagePause, false
	}
	f := &failure{name: name, err: err, since: time.Now(), pause: firstRetry}
	if last := w.failure; last != nil {
		f.since, f.pause = last.since, min(2*last.pause, lastRetry)
	}
	w.failure = f
	w.setRunning(false)
	return f.pause, false
}

// cannotRunHere reports whether err means that the object does not run on this station or that its script does not load. There is no need
// to retry such an error, because the kernel calls Wake or Await when either condition changes.
func cannotRunHere(err error) bool {
	e := errs.From(err)
	return e.Kind == errs.NotFound || e.Kind == errs.Source || e.Code == model.ObjectMoving || e.Code == model.OutOfService
}
