package replication

import (
	"context"
	"sync"

	"github.com/dbbasic/station/sdk/id"
)

// batch makes one question of what many objects ask at the same time: while one is under way, the
// next one gathers.
type batch[Q, A any] struct {
	do func(ctx context.Context, questions map[id.Object]Q) (A, error)

	mu   sync.Mutex
	next *round[Q, A] // gathers; nil if nobody asks
	busy bool
}

type round[Q, A any] struct {
	questions map[id.Object]Q
	done      chan struct{} // closed once there is an answer
	answer    A
	err       error
}

// ask gives the answer to a question in which that of the object is. The ctx of the first one
// that asks must outlive the others.
func (b *batch[Q, A]) ask(ctx context.Context, object id.Object, question Q) (answer A, err error) {
	b.mu.Lock()
	if b.next == nil {
		b.next = &round[Q, A]{questions: map[id.Object]Q{}, done: make(chan struct{})}
	}
	r := b.next
	r.questions[object] = question
	if !b.busy {
		b.busy = true
		go b.run(context.WithoutCancel(ctx))
	}
	b.mu.Unlock()
	select {
	case <-r.done:
		return r.answer, r.err
	case <-ctx.Done():
		return answer, context.Cause(ctx)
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
		r.answer, r.err = b.do(ctx, r.questions)
		close(r.done)
	}
}
