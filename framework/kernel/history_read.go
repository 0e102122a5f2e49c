package kernel

import (
	"context"
	"slices"
	"strings"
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

	o      *object // nil until the History is open
	prefix string  // of the requested rows
	rows   *paged.Map
	lost   bool // storage had lost state when the rows were read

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
	h := &History{prefix: history.RowsOf(key)}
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
	defer slots.Release(1)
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
		h.State = &o.live.state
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
		h.State = new(o.live.state.Copy())
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	h.o = o
	o.histories = append(o.histories, h)
	return o.latest, nil
}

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
	h.lost = stored.LostState
	if err := h.replay(); err != nil { // leaves little to do in the mailbox
		return err
	}
	return inMailbox(func(_ context.Context, o *object) (*pending, error) {
		h.State = new(o.live.state.Copy())
		return o.latest, h.complete(o, h.State)
	})
}

// loadRows reads the history's rows with the given prefix from storage.
func (o *object) loadRows(ctx context.Context, prefix string) (packed.Object, error) {
	stored, err := packed.Load(ctx, o.d.Store, packed.Query{Object: o.id, Only: prefix, PageSize: memtable.Large.PageSize})
	if err != nil && ctx.Err() != nil {
		err = tooLate(ctx.Err(), "Storage took too long to read the history. Nothing was changed.")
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
	if err := h.replay(); err != nil {
		return err
	}
	if !s.HistoryIsPartial() {
		return nil
	}
	if h.rows == nil { // a call that had detached before the History was opened has brought back a partial state
		return errHistoryOutdated
	}
	s.SetHistoryRows(h.rows.Copy())
	return nil
}

// CheckIntact returns the error of model.LostState if storage has found damage while the rows were read.
func (h *History) CheckIntact() error {
	if !h.lost {
		return nil
	}
	return model.LostState.Err(h.o.id)
}

// UseHistory completes the transaction's history, so that State includes it and Erase does not read storage. h must be
// the history of all keys, and the transaction must not have changed anything yet.
func (t Tx) UseHistory(h *History) error {
	if h.prefix != keyspace.HistoryRow {
		return errs.New(errs.Internal, "kernel.UseHistory", "The history has only one key.")
	}
	return h.complete(t.tx.o, &t.tx.live().state)
}

// maxKeyLoads is the number of keys whose rows a transaction reads one by one. After that, it reads all rows at once.
const maxKeyLoads = 100

// loadHistoryOf ensures that the transaction's state has all rows of a key.
func (tx *transaction) loadHistoryOf(key string) error {
	state := &tx.live().state
	if !state.HistoryIsPartial() || tx.o.d.dryRun != nil || history.Erasing(state, key) {
		return nil
	}
	tx.keyLoads++
	if tx.keyLoads > maxKeyLoads {
		return tx.loadAllHistory()
	}
	stored, err := tx.loadRows(history.RowsOf(key))
	for _, p := range stored.Pages {
		for _, row := range p.Unpack() {
			state.LoadHistoryRow(row)
		}
	}
	return err
}

func (tx *transaction) loadAllHistory() error {
	stored, err := tx.loadRows(keyspace.HistoryRow)
	if err != nil {
		return err
	}
	rows := paged.NewMap(stored.Pages)
	for _, change := range tx.touched.Changes { // before it commits, a transaction only removes rows
		rows.Delete(change.Name)
	}
	tx.live().state.SetHistoryRows(rows)
	return nil
}

// loadRows is like object.loadRows, but first waits until storage has the state that the transaction began with. If
// storage has later commits too, the transaction is detached and stale, so its state will be discarded.
func (tx *transaction) loadRows(prefix string) (stored packed.Object, err error) {
	deadline := time.Now().Add(tx.o.d.Limits.MaxTime)
	if tx.task != nil {
		deadline = tx.task.deadline
	}
	ctx, cancel := context.WithDeadline(tx.o.d.loads, deadline)
	defer cancel()
	read := func() {
		err = tx.basis().acknowledged(ctx)
		if err == nil {
			stored, err = tx.o.loadRows(ctx, prefix)
		}
	}
	if tx.task != nil {
		tx.o.d.withoutSlot(read)
	} else {
		read()
	}
	return stored, err
}

// basis returns the newest commit in the transaction's state, or nil.
func (tx *transaction) basis() *pending {
	if tx.detached != nil {
		return tx.detached.seen
	}
	return tx.o.latest
}
