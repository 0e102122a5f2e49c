package replication

import (
	"context"
	"sync"

	"github.com/dbbasic/station/sdk/id"
)

// batch makes one question of what many objects ask at the same time: while one is under way, the
// next one gathers.
type batch[Q, A any] struct {
	do func(ctx context.Context, requests map[id.Object]Q) (A, error)

	mu   sync.Mutex
	next *round[Q, A] // gathers; nil if nobody asks
	busy bool
}

type round[Q, A any] struct {
	requests map[id.Object]Q
	done     chan struct{} // closed once there is an answer
	response A
	err      error
}

// request gives the answer to a question in which that of the object is. The ctx of the first one
// that asks must outlive the others.
func (b *batch[Q, A]) request(ctx context.Context, object id.Object, request Q) (response A, err error) {
	b.mu.Lock()
	if b.next == nil {
		b.next = &round[Q, A]{requests: map[id.Object]Q{}, done: make(chan struct{})}
	}
	r := b.next
	r.requests[object] = request
	if !b.busy {
		b.busy = true
		go b.run(context.WithoutCancel(ctx))
	}
	b.mu.Unlock()
	select {
	case <-r.done:
		return r.response, r.err
	case <-ctx.Done():
		return response, context.Cause(ctx)
	}
}

func (b *batch[Q, A]) run(ctx context.Context) {
	for {
		b.mu.Lock()
		r := b.next
		b.next, b.busy = nil, r != nil
		b.mu.Unlock()
		if r == nil {
			return
		}
		r.response, r.err = b.do(ctx, r.requests)
		close(r.done)
	}
}
