package kernel

import (
	"context"
	"time"

	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/paged"
	"github.com/dbbasic/station/sdk/storage/packed"
)

// Erase implements model.Object.
func (tx *transaction) Erase(key string) error {
	if err := tx.loadHistoryOf(key); err != nil {
		return err
	}
	if err := tx.Delete(key); err != nil {
		return err
	}
	return history.Erase(&tx.live().state, &tx.touched, key)
}

// Erase is like Delete, but also removes the key's history. It may read storage, unless ReadHistory has the history of
// all keys open.
func (t Tx) Erase(key string) error { return t.tx.Erase(key) }

// rowsPerKeyLoad is about how many rows storage reads in the time that it needs to find those of one key. A call that
// erases many keys switches to reading all rows once it has spent as long on single keys (the ski rental rule).
const rowsPerKeyLoad = 200

// loadHistoryOf ensures that the transaction's state has all rows of a key.
//
// Storage must first have the commits that the transaction builds on. If it has later ones too, the transaction is
// detached and stale, so its state will be discarded.
func (tx *transaction) loadHistoryOf(key string) error {
	state := &tx.live().state
	if !state.HistoryIsPartial() || history.Erasing(state, key) || tx.o.d.dryRun != nil {
		return nil
	}
	isCall := tx.task != nil
	deadline := time.Now().Add(tx.o.d.Limits.MaxTime)
	if isCall {
		deadline = tx.task.deadline
	}
	ctx, cancel := context.WithDeadline(tx.o.d.loads, deadline)
	defer cancel()
	if isCall && tx.keyLoads*rowsPerKeyLoad > state.HistoryRows().Keys {
		return tx.loadAllRows(ctx)
	}
	tx.keyLoads++
	return tx.loadRowsOf(ctx, key)
}

// loadRowsOf takes about a millisecond, so a call stays in the mailbox, as it does to read the log.
func (tx *transaction) loadRowsOf(ctx context.Context, key string) (err error) {
	var stored packed.Object
	read := func() {
		err = tx.seen().acknowledged(ctx)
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
	seen := tx.seen()
	from := lane{tx.task.visitor, tx.Urgent()}
	read := func() (packed.Object, error) {
		if err := seen.acknowledged(ctx); err != nil {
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
	tx.live().state.CompleteHistory(paged.NewMap(stored.Pages), &tx.touched)
	return nil
}
