package replication

import (
	"context"
	"sync"

	"github.com/dbbasic/station/sdk/id"
)

// batch combines concurrent requests for many objects into a single request. While one combined request is in flight, new requests
// accumulate for the next.
type batch[Q, A any] struct {
	do func(ctx context.Context, requests map[id.Object]Q) (A, error)

	mu   sync.Mutex
	next *round[Q, A] // the round that is accumulating; nil if there are no requests
	busy bool
}

type round[Q, A any] struct {
	requests map[id.Object]Q
	done     chan struct{} // closed once response and err are set
	response A
	err      error
}

// request adds an object's request to the next batch and returns the batch's response. The first caller's ctx must outlive the
// other callers' contexts.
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
