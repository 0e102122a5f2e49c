package kernel

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/framework/model/paged"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/packed"
)

// maxHistoryReaders limits the concurrent calls of ReadHistory for large histories. Trims have the same limit.
const maxHistoryReaders = 2

// unloadsHistory reports whether the object leaves a large history in storage. A member of a Raft cluster keeps it in
// compressed pages instead, because replicas catch up from memory; see Part.
func (o *object) unloadsHistory() bool { return o.d.StartEpoch == nil && !o.isTemporary }

// History is an object's history, including the rows that the object has left in storage.
//
// The rows are read while calls continue. The History receives every change to them from before that read, and replays
// those changes on the result. It can therefore complete any later state of the object without reading storage again.
type History struct {
	// State is a snapshot of the object whose history has the requested rows.
	State *memtable.State

	o      *object    // nil until the History is open
	prefix string     // of the requested rows
	rows   *paged.Map // as read from storage; nil once the object has all rows in memory

	condition   model.Condition // the object's, when State was taken
	releaseSlot func()          // may be called more than once

	changes  []storage.StateChange // to the rows, and not yet replayed; guarded by o.mu
	outdated bool                  // the object was reloaded or deleted; guarded by o.mu
}

// ReadHistory calls fn with the history of one key, or of all keys if key is empty. The History is valid until fn
// returns. ReadHistory returns fn's error, the errors of View, and errs.Unavailable if the object is reloaded.
func (d *Dispatcher) ReadHistory(ctx context.Context, name id.Object, key string, fn func(*History) error) error {
	view := func(work workFunc) error {
		_, err := d.between(ctx, name, false, d.Limits.Time, work)
		return err
	}
	return readHistory(ctx, view, d.historyReaders, key, fn)
}

// readHistory is like ReadHistory. It runs its tasks through inMailbox, and holds one of slots if the history is large.
func readHistory(
	ctx context.Context, inMailbox func(workFunc) error, slots *semaphore.Weighted, key string, fn func(*History) error,
) error {
	h := &History{prefix: history.RowsOf(key), releaseSlot: func() {}}
	defer h.close()
	if err := inMailbox(h.openIfSmall); err != nil {
		return err
	}
	if h.State != nil {
		return fn(h)
	}
	if err := slots.Acquire(ctx, 1); err != nil {
		return tooLate(err, "The station is busy reading other histories.")
	}
	h.releaseSlot = sync.OnceFunc(func() { slots.Release(1) })
	defer h.releaseSlot()
	if err := inMailbox(h.open); err != nil {
		return err
	}
	if h.State == nil {
		if err := h.load(ctx, inMailbox); err != nil {
			return err
		}
	}
	return fn(h)
}

func (h *History) openIfSmall(ctx context.Context, o *object) (*pending, error) {
	if o.isTemporary {
		h.takeSnapshot(o)
		return nil, nil
	}
	if o.live.state.HistoryIsPartial() || o.live.state.HistoryIsLarge() {
		return nil, nil
	}
	return h.open(ctx, o)
}

// open makes the History follow the object's commits, and takes the snapshot if the object has all rows in memory. It
// returns once the earlier commits are durable.
func (h *History) open(ctx context.Context, o *object) (*pending, error) {
	if o.isTemporary {
		return h.openIfSmall(ctx, o)
	}
	if !o.live.state.HistoryIsPartial() {
		h.takeSnapshot(o)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	h.o = o
	o.histories = append(o.histories, h)
	return o.latest, nil
}

func (h *History) takeSnapshot(o *object) {
	h.State = new(o.live.state.Copy())
	h.condition = o.condition(o.live)
}

// Condition returns the reasons for which the object refused changes when State was taken. It includes model.LostState
// if reading the rows has found damage.
func (h *History) Condition() model.Condition { return h.condition }

func (h *History) close() {
	o := h.o
	if o == nil {
		return
	}
	o.mu.Lock()
	o.histories = slices.DeleteFunc(o.histories, func(other *History) bool { return other == h })
	o.unlockAndTrim()
	if o.id.IsInstance() {
		o.forget()
	}
}

// follow receives a commit, or nil if the object's data was replaced. The caller holds o.mu.
func (h *History) follow(c *storage.Commit) {
	if c == nil {
		h.outdated = true
		return
	}
	for _, change := range c.State {
		if strings.HasPrefix(change.Key, h.prefix) {
			h.changes = append(h.changes, change)
		}
	}
}

// load reads the rows from storage, and then takes the snapshot.
func (h *History) load(ctx context.Context, inMailbox func(workFunc) error) error {
	stored, err := h.o.loadRows(ctx, h.prefix)
	if err != nil {
		return err
	}
	h.rows = new(paged.NewMap(stored.Pages))
	if err := h.replay(); err != nil { // leaves little to do in the mailbox
		return err
	}
	return inMailbox(func(_ context.Context, o *object) (*pending, error) {
		h.takeSnapshot(o)
		return o.latest, h.complete(o, h.State)
	})
}

// loadRows reads the history's rows with the given prefix from storage. If that finds damage, the object refuses changes
// from then on.
func (o *object) loadRows(ctx context.Context, prefix string) (packed.Object, error) {
	asked := time.Now()
	stored, err := packed.Load(ctx, o.d.Store, packed.Query{Object: o.id, Only: prefix, PageSize: memtable.Large.PageSize})
	if err != nil && ctx.Err() != nil {
		err = tooLate(ctx.Err(), "Storage took too long to read the history. Nothing was changed.")
	}
	if stored.LostState {
		o.d.SetLostState(o.id, true, asked)
	}
	return stored, err
}

// replay brings h.rows up to date. A change that storage already had is applied again, which has no lasting effect.
func (h *History) replay() error {
	h.o.mu.Lock()
	changes, outdated := h.changes, h.outdated
	h.changes = nil
	h.o.mu.Unlock()
	if outdated {
		return errHistoryOutdated
	}
	if h.rows == nil {
		return nil
	}
	for _, c := range changes {
		if c.Deleted {
			h.rows.Delete(c.Key)
		} else {
			h.rows.Set(c.Key, paged.Item{Value: c.Value, Stamp: c.Stamp})
		}
	}
	return nil
}

var errHistoryOutdated = errs.New(errs.Unavailable, "",
	"The object was reloaded while its history was being read. Try again.")

// complete gives the rows to a state of o that includes o's latest commit.
func (h *History) complete(o *object, s *memtable.State) error {
	if o != h.o {
		return errHistoryOutdated
	}
	if !s.HistoryIsPartial() {
		h.rows = nil // the object keeps its rows while the History is open
		return h.replay()
	}
	if err := h.replay(); err != nil {
		return err
	}
	if h.rows == nil { // a detached call has brought back a partial state
		return errHistoryOutdated
	}
	s.SetHistoryRows(h.rows.Copy())
	return nil
}

// UseHistory completes the transaction's history, so that State includes it and Erase does not read storage. h must be
// the history of all keys, and the transaction must not have changed anything yet.
func (t Tx) UseHistory(h *History) error {
	if h.prefix != keyspace.HistoryRow {
		return errs.New(errs.Internal, "kernel.UseHistory", "The history has only one key.")
	}
	return h.complete(t.tx.o, &t.tx.live().state)
}

// maxKeyLoads is the number of keys whose rows a call reads one by one. After that, it reads all rows at once.
const maxKeyLoads = 100

// loadHistoryOf ensures that the transaction's state has all rows of a key.
//
// Storage must first have the commits that the transaction builds on. If it has later ones too, the transaction is
// detached and stale, so its state will be discarded.
func (tx *transaction) loadHistoryOf(key string) error {
	if s := &tx.live().state; !s.HistoryIsPartial() || history.Erasing(s, key) || tx.o.d.dryRun != nil {
		return nil
	}
	deadline := time.Now().Add(tx.o.d.Limits.MaxTime)
	if tx.task != nil {
		deadline = tx.task.deadline
	}
	ctx, cancel := context.WithDeadline(tx.o.d.loads, deadline)
	defer cancel()
	tx.keyLoads++
	if tx.keyLoads > maxKeyLoads && tx.task != nil {
		return tx.loadAllRows(ctx)
	}
	return tx.loadRowsOf(ctx, key)
}

// loadRowsOf takes about a millisecond, so a call stays in the mailbox, as it does to read the log.
func (tx *transaction) loadRowsOf(ctx context.Context, key string) (err error) {
	var stored packed.Object
	read := func() {
		err = tx.basis().acknowledged(ctx)
		if err == nil {
			stored, err = tx.o.loadRows(ctx, history.RowsOf(key))
		}
	}
	if tx.task != nil {
		tx.o.d.withoutSlot(read)
	} else {
		read()
	}
	for _, row := range stored.Unpack().State {
		tx.live().state.LoadHistoryRow(row)
	}
	return err
}

// loadAllRows lets the object's other calls run meanwhile. It counts as the load of a cold object.
func (tx *transaction) loadAllRows(ctx context.Context) error {
	o := tx.o
	basis := tx.basis()
	from := lane{tx.task.visitor, tx.Urgent()}
	read := func() (packed.Object, error) {
		if err := basis.acknowledged(ctx); err != nil {
			return packed.Object{}, err
		}
		release, ok := o.acquireLoadSlot(ctx, from)
		if !ok {
			return packed.Object{}, tooLate(ctx.Err(), "The call timed out while waiting to read the history.")
		}
		defer release()
		return o.loadRows(ctx, keyspace.HistoryRow)
	}
	var stored packed.Object
	var failure error
	if err := tx.wait(func() { stored, failure = read() }); err != nil {
		return err
	}
	if failure != nil {
		return failure
	}
	rows := paged.NewMap(stored.Pages)
	for _, change := range tx.touched.Changes { // before it commits, a transaction only removes rows
		rows.Delete(change.Name)
	}
	tx.live().state.SetHistoryRows(rows)
	return nil
}

// basis returns the newest commit in the transaction's state, or nil.
func (tx *transaction) basis() *pending {
	if tx.detached != nil {
		return tx.detached.seen
	}
	return tx.o.latest
}
