package replication

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/dbbasic/station/sdk/id"
)

// locks holds one lock per object. The zero value is ready to use.
type locks struct{ all sync.Map }

func (l *locks) of(object id.Object) *semaphore.Weighted {
	s, ok := l.all.Load(object)
	if !ok {
		s, _ = l.all.LoadOrStore(object, semaphore.NewWeighted(1))
	}
	return s.(*semaphore.Weighted)
}

// lock acquires an object's lock. It fails if ctx is done first.
func (l *locks) lock(ctx context.Context, object id.Object) (unlock func(), err error) {
	s := l.of(object)
	return func() { s.Release(1) }, s.Acquire(ctx, 1)
}
