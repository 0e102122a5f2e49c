package kernel

import (
	"context"
	"errors"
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

// maxHistoryReaders limits how many large histories ReadHistory reads and scans at once. Trims have the same limit.
const maxHistoryReaders = 2

// unloadsHistory reports whether the object leaves a large history in storage. A member of a Raft cluster keeps it in
// compressed pages instead, because replicas catch up from memory; see Part.
func (o *object) unloadsHistory() bool { return o.d.StartEpoch == nil && !o.isTemporary }

// History is an object's history, including the rows that the object had left in storage.
//
// The rows are read while calls continue. The History receives every change to them from before that read, and replays
// those changes on the result. The rows of all keys then become part of the object's state, and count toward its
// memory. They stay there while the History is open, unless the object is reloaded.
type History struct {
	// State is a snapshot of the object whose history has the requested rows.
	State *memtable.State
	// Condition holds the reasons for which the object refused changes at that time. It includes model.LostState if
	// reading the rows has found damage.
	Condition model.Condition

	o           *object // nil until the History is open
	prefix      string  // of the requested rows
	releaseSlot func()  // may be called more than once

	follows  bool                  // the rows are being read; guarded by o.mu
	changes  []storage.StateChange // to the rows, and not yet replayed; guarded by o.mu
	outdated bool                  // the object was reloaded or deleted; guarded by o.mu
}

// ReadHistory calls fn with the history of one key, or of all keys if key is empty. The History is open until fn
// returns. ReadHistory returns fn's error, the errors of View, or ErrHistoryOutdated.
func (d *Dispatcher) ReadHistory(ctx context.Context, name id.Object, key string, fn func(*History) error) error {
	view := func(work workFunc) error {
		_, err := d.between(ctx, name, false, d.Limits.Time, work)
		return err
	}
	return readHistory(ctx, view, d.historyReaders, key, fn)
}

// ErrHistoryOutdated reports that an object has lost the rows that ReadHistory gave it.
var ErrHistoryOutdated = errs.New(errs.Unavailable, "",
	"The object was reloaded while its history was being read. Try again.")

// EndScan lets other readers of large histories proceed. Call it before waiting for the object's write lock.
func (h *History) EndScan() { h.releaseSlot() }

// readHistory is like ReadHistory. It runs its tasks through view, and holds one of slots if the history is large.
func readHistory(
	ctx context.Context, view func(workFunc) error, slots *semaphore.Weighted, key string, fn func(*History) error,
) error {
	h := &History{prefix: history.RowsOf(key), releaseSlot: func() {}}
	defer h.close()
	if err := view(h.openIfSmall); err != nil {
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
	if err := view(h.open); err != nil {
		return err
	}
	if h.State == nil {
		if err := h.load(ctx, view); err != nil {
			return err
		}
	}
	return fn(h)
}

func (h *History) openIfSmall(ctx context.Context, o *object) (*pending, error) {
	state := &o.live.state
	isLarge := state.HistoryIsPartial() || state.HistoryIsLarge()
	if isLarge && !o.isTemporary { // a temporary copy has all rows, and would load them again for the next task
		return nil, nil
	}
	return h.open(ctx, o)
}

// open takes the snapshot if the object has all rows in memory, and otherwise starts to follow its commits. It returns
// once the earlier commits are durable.
func (h *History) open(_ context.Context, o *object) (*pending, error) {
	isPartial := o.live.state.HistoryIsPartial()
	if !isPartial {
		h.takeSnapshot(o)
	}
	if o.isTemporary {
		return nil, nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	h.o = o
	h.follows = isPartial
	o.histories = append(o.histories, h)
	return o.latest, nil
}

func (h *History) takeSnapshot(o *object) {
	h.State = new(o.live.state.Copy())
	h.Condition = o.condition(o.live)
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
	if !h.follows {
		return
	}
	for _, change := range c.State {
		if strings.HasPrefix(change.Key, h.prefix) {
			h.changes = append(h.changes, change)
		}
	}
}

// checkCurrent returns an error if the object was reloaded or deleted since the History was opened.
func (h *History) checkCurrent(o *object) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o != h.o || h.outdated {
		return ErrHistoryOutdated
	}
	return nil
}

// load reads the rows from storage, and then takes the snapshot.
func (h *History) load(ctx context.Context, view func(workFunc) error) error {
	stored, err := h.o.loadRows(ctx, h.prefix)
	if err != nil {
		return err
	}
	rows := paged.NewMap(stored.Pages)
	h.replay(&rows, true) // leaves little to do in the mailbox
	return view(func(_ context.Context, o *object) (*pending, error) {
		if err := h.checkCurrent(o); err != nil {
			return nil, err
		}
		h.replay(&rows, false)
		if h.prefix == keyspace.HistoryRow {
			o.live.state.CompleteHistory(rows, nil)
		}
		h.takeSnapshot(o)
		if h.prefix != keyspace.HistoryRow {
			h.State.CompleteHistory(rows, nil)
		}
		return o.latest, nil
	})
}

// replay applies the changes so far to rows. A change that storage already had is applied again, which has no lasting
// effect.
func (h *History) replay(rows *paged.Map, keepFollowing bool) {
	h.o.mu.Lock()
	changes := h.changes
	h.changes = nil
	h.follows = keepFollowing
	h.o.mu.Unlock()
	for _, c := range changes {
		if c.Deleted {
			rows.Delete(c.Key)
		} else {
			rows.Set(c.Key, paged.Item{Value: c.Value, Stamp: c.Stamp})
		}
	}
}

// loadRows reads the history's rows with the given prefix from storage. If that finds damage, the object refuses
// changes from then on.
func (o *object) loadRows(ctx context.Context, prefix string) (packed.Object, error) {
	asked := time.Now()
	q := packed.Query{Object: o.id, Only: prefix, PageSize: memtable.Large.PageSize}
	stored, err := packed.Load(ctx, o.d.Store, q)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = errs.New(errs.Timeout, "",
			"Reading the history took too long. Try again. A call that erases many keys may have to erase fewer.")
	}
	if stored.LostState {
		o.d.SetLostState(o.id, true, asked)
	}
	return stored, err
}
