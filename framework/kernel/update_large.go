package kernel

import (
	"context"
	"math"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/id"
)

// UpdateLarge is like Update, but for state changes that are too large for a call's limits. fn runs on a snapshot and holds only the write
// lock, so reads continue until the commit is submitted. The commit, including its history, must fit in one message to storage (128 MiB).
func (d *Dispatcher) UpdateLarge(
	ctx context.Context, name id.Object, requestID string, overrides model.Condition, fn TxFunc,
) (err error) {
	tx := &transaction{requestID: requestID, large: true}
	guard := d.editGuard(overrides)
	_, err = d.between(ctx, name, true, 2*d.Limits.MaxTime, func(_ context.Context, o *object) (*pending, error) {
		if err := guard(o); err != nil {
			return o.latest, err
		}
		tx.o, tx.detached = o, &detachedCall{snapshot: o.live.copy(), seen: o.latest, waits: true, sideEffects: true}
		o.mu.Lock()
		defer o.mu.Unlock()
		o.lock, tx.detached.version = tx.detached, o.version
		o.waiting++
		return nil, nil
	})
	if err != nil {
		return err
	}
	failure := context.Canceled // remains after a panic
	defer func() {              // there is no deadline, because this task releases the lock
		finish := func(context.Context, *object) (*pending, error) { return tx.finishLarge(failure) }
		err = tx.o.between(context.Background(), math.MaxInt64, &task{rank: rankResumed, memoryOnly: true, work: finish})
	}()
	result := ofRequest(fn(ctx, Tx{tx}))
	if result == nil {
		tx.stamp()
	}
	failure = result
	return nil
}

// finishLarge releases the write lock and, unless the update failed, commits the snapshot.
func (tx *transaction) finishLarge(failure error) (*pending, error) {
	o, a := tx.o, tx.detached
	o.mu.Lock()
	o.removeDetached(a)
	stale := o.version != a.version
	o.mu.Unlock()
	switch {
	case failure != nil:
		return o.latest, failure
	case stale: // despite the lock, so storage has failed or the object was deleted
		return o.latest, errUnstoredState(nil)
	case !o.isOpen():
		return o.latest, model.MovingError(o.id)
	}
	tx.detached = nil
	tx.postdateEntries()
	o.live.adopt(a.snapshot, &tx.touched)
	if tx.changesData() {
		o.hub.CloseListeners() // some may have subscribed to the old state since AnnounceEdit
	}
	return tx.saveUpdate()
}
