// Package objectlock provides one read-write lock per object, which uses memory only while it is held or awaited.
package objectlock

import (
	"context"
	"math"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/dbbasic/station/sdk/id"
)

// exclusive is the weight of a write lock. A read lock has weight 1.
const exclusive = math.MaxInt32

// Table holds the locks. Waiters are served in order. The zero value is ready to use.
type Table struct {
	mu    sync.Mutex
	locks map[id.Object]*lock
}

type lock struct {
	*semaphore.Weighted
	users int // the goroutines that hold or await the lock
}

// Lock acquires an object's write lock. It returns ctx.Err() if ctx is done first.
func (t *Table) Lock(ctx context.Context, object id.Object) (unlock func(), err error) {
	return t.acquire(ctx, object, exclusive)
}

// RLock is like Lock, but shares the lock with other callers of RLock.
func (t *Table) RLock(ctx context.Context, object id.Object) (unlock func(), err error) {
	return t.acquire(ctx, object, 1)
}

// TryLock is like Lock, but returns false instead of waiting.
func (t *Table) TryLock(object id.Object) (unlock func(), ok bool) {
	l := t.use(object, 1)
	if !l.TryAcquire(exclusive) {
		t.use(object, -1)
		return nil, false
	}
	return func() { t.use(object, -1).Release(exclusive) }, true
}

func (t *Table) acquire(ctx context.Context, object id.Object, weight int64) (unlock func(), err error) {
	if err := t.use(object, 1).Acquire(ctx, weight); err != nil {
		t.use(object, -1)
		return nil, err
	}
	return func() { t.use(object, -1).Release(weight) }, nil
}

// use changes the number of users of an object's lock, and returns the lock.
func (t *Table) use(object id.Object, delta int) *lock {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.locks == nil {
		t.locks = map[id.Object]*lock{}
	}
	l := t.locks[object]
	if l == nil {
		l = &lock{Weighted: semaphore.NewWeighted(exclusive)}
		t.locks[object] = l
	}
	l.users += delta
	if l.users == 0 {
		delete(t.locks, object)
	}
	return l
}
