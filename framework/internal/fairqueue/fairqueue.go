// Package fairqueue divides slots among clients. Use Semaphores, unless the number of waiters must be bounded: only a Queue sheds load.
package fairqueue

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
)

// ErrFull is returned to a waiter that is removed from a full queue.
var ErrFull = errors.New("fairqueue: too many waiters")

// Queue is a semaphore with a LIFO wait queue. It is not FIFO because, under overload, a FIFO queue would reach each waiter only after that
// waiter's deadline had passed. Priority goes to waiters whose group and client both have few waiters, so a group or client that
// sends a lot of work at once delays only itself.
//
// To avoid priority inversion, urgent callers go first, and their clients take turns. Every second slot still goes to
// a client by the rule above, so urgent callers cannot starve the rest.
type Queue struct {
	maxWaiters int

	mu      sync.Mutex
	free    int
	waiting []*waiter // oldest first, except for those that rotate has moved
	jumped  bool      // the last waiter was admitted ahead of its turn
}

// Caller describes the work that waits in a Queue.
type Caller struct {
	Group  string
	Client netip.Addr
	Urgent bool // other work waits for this caller, for example because it holds a lock
}

type waiter struct {
	group  string
	client netip.Prefix
	urgent bool
	done   chan error // receives nil when the waiter gets a slot, or ErrFull
}

// New returns a queue with the given number of slots.
func New(slots, maxWaiters int) *Queue { return &Queue{free: slots, maxWaiters: maxWaiters} }

// Acquire waits for a free slot. If the caller does not get a slot, Acquire returns ErrFull or the context's error.
func (q *Queue) Acquire(ctx context.Context, c Caller) error {
	q.mu.Lock()
	if q.free > 0 {
		q.free--
		q.mu.Unlock()
		return nil
	}
	own := &waiter{group: c.Group, urgent: c.Urgent, done: make(chan error, 1)}
	own.client, _ = c.Client.Prefix(min(48, c.Client.BitLen())) // one client may own a whole IPv6 prefix
	q.waiting = append(q.waiting, own)
	if len(q.waiting) > q.maxWaiters {
		q.remove(q.last()).done <- ErrFull
	}
	q.mu.Unlock()
	select {
	case err := <-own.done:
		return err
	case <-ctx.Done():
	}
	q.mu.Lock()
	i := slices.Index(q.waiting, own)
	if i >= 0 {
		q.remove(i)
	}
	q.mu.Unlock()
	if i < 0 && <-own.done == nil { // a slot was granted concurrently
		q.Release()
	}
	return ctx.Err()
}

// Release passes the caller's slot to the next waiter.
func (q *Queue) Release() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == 0 {
		q.free++
		return
	}
	admitted := q.remove(q.next())
	if admitted.urgent {
		q.rotate(admitted.client)
	}
	admitted.done <- nil
}

// next returns the index of the waiter to admit, and records whether that waiter jumps the queue.
func (q *Queue) next() int {
	first := slices.IndexFunc(q.waiting, func(w *waiter) bool { return w.urgent })
	q.jumped = first >= 0 && !q.jumped
	if q.jumped {
		return first
	}
	next := q.leastDemanding()
	own := slices.IndexFunc(q.waiting, func(w *waiter) bool { return w.isUrgentFor(q.waiting[next].client) })
	if own >= 0 {
		return own // it takes its client's turn
	}
	return next
}

func (w *waiter) isUrgentFor(client netip.Prefix) bool {
	return w.urgent && w.client == client
}

// rotate moves a client's urgent waiters to the end of the queue, so that clients take turns.
func (q *Queue) rotate(client netip.Prefix) {
	var own, others []*waiter
	for _, w := range q.waiting {
		if w.isUrgentFor(client) {
			own = append(own, w)
		} else {
			others = append(others, w)
		}
	}
	q.waiting = slices.Concat(others, own)
}

// remove removes waiter i from the queue and returns it.
func (q *Queue) remove(i int) *waiter {
	w := q.waiting[i]
	q.waiting = slices.Delete(q.waiting, i, i+1)
	return w
}

// leastDemanding returns the index of the newest waiter of those with the lowest demand (see byDemand).
func (q *Queue) leastDemanding() (next int) {
	compare := q.byDemand()
	for i, w := range q.waiting {
		if compare(w, q.waiting[next]) <= 0 {
			next = i
		}
	}
	return next
}

// last returns the index of the waiter to reject when the queue is full: the oldest of those with the highest demand (see byDemand).
func (q *Queue) last() (last int) {
	compare := q.byDemand()
	for i, w := range q.waiting {
		if compare(w, q.waiting[last]) > 0 {
			last = i
		}
	}
	return last
}

// byDemand returns a function that orders waiters by how many waiters their group and their client have, the larger count first.
func (q *Queue) byDemand() func(a, b *waiter) int {
	groups, clients := map[string]int{}, map[netip.Prefix]int{}
	for _, w := range q.waiting {
		groups[w.group]++
		clients[w.client]++
	}
	return func(a, b *waiter) int {
		groupA, clientA := groups[a.group], clients[a.client]
		groupB, clientB := groups[b.group], clients[b.client]
		return cmp.Or(max(groupA, clientA)-max(groupB, clientB), min(groupA, clientA)-min(groupB, clientB))
	}
}
