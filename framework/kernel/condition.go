package kernel

import (
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/id"
)

// Condition returns the reasons for which the transaction's object refuses changes.
func (t Tx) Condition() model.Condition { return t.tx.o.condition(t.tx.live()) }

// condition returns the object's condition, given its data in memory or a snapshot of that.
func (o *object) condition(l *live) (is model.Condition) {
	if l.damaged || o.lostSinceLoad.Load() {
		is |= model.LostState
	}
	if o.d.isFrozen(o.id) || o.isFenced(l) {
		is |= model.Frozen
	}
	return is
}

// isFenced reports whether the object is an instance that a rename has frozen durably.
func (o *object) isFenced(l *live) bool {
	if !o.id.IsInstance() {
		return false
	}
	_, fenced := l.state.Get(keyspace.Fenced)
	return fenced
}

// checkCondition returns an error if the object refuses changes for a reason that the caller does not override. The
// caller is the worker.
func (o *object) checkCondition(overrides model.Condition) error {
	return o.condition(o.live).Except(overrides).Err(o.id)
}

// checkCondition returns an error if a call must not change its object. Freeze waits for a call that has used
// LockForWrite, because that call may have had side effects, so the call may finish.
func (tx *transaction) checkCondition() error {
	if tx.lockedEarly {
		return tx.o.checkCondition(model.Frozen)
	}
	return tx.o.checkCondition(model.Normal)
}

// SetLostState tells a warm object whether storage, when asked at the given time, reported that it had lost state. A
// cold object learns that when it loads. SetLostState does not block.
//
// After a loss, the object refuses changes but keeps its memory, which may be the only intact copy. Once the loss has
// ended, the object loads again.
func (d *Dispatcher) SetLostState(name id.Object, lost bool, asked time.Time) {
	d.mu.RLock()
	o := d.objects[name]
	d.mu.RUnlock()
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.live == nil, asked.Before(o.matchedStorage): // the object knows better
	case lost:
		o.lostSinceLoad.Store(true)
	case o.live.damaged || o.lostSinceLoad.Load():
		o.failed = o.live
		o.hub.CloseListeners()
	}
}

// noteMatchesStorage records that the data in memory is what storage has, because it was just loaded or has started
// a new incarnation. The caller holds o.mu.
func (o *object) noteMatchesStorage() {
	o.lostSinceLoad.Store(false)
	o.matchedStorage = time.Now()
}

// describeCondition adds the object's condition to its status. The caller holds o.mu.
func (o *object) describeCondition(s *model.Status) {
	if o.d.isFrozen(o.id) {
		s.Condition |= model.Frozen
	}
	if o.live == nil || o.live == o.failed {
		return
	}
	s.MemoryIsIntact = o.lostSinceLoad.Load() && !o.live.damaged
	if s.MemoryIsIntact || o.live.damaged {
		s.Condition |= model.LostState
	}
}
