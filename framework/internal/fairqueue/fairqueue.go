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
type Queue struct {
	maxWaiters int

	mu      sync.Mutex
	free    int
	waiting []*waiter // oldest first
}

type waiter struct {
	group  string
	client netip.Prefix
	done   chan error // receives nil when the waiter gets a slot, or ErrFull
}

// New returns a queue with the given number of slots.
func New(slots, maxWaiters int) *Queue { return &Queue{free: slots, maxWaiters: maxWaiters} }

// Acquire waits for a free slot. If the caller does not get a slot, Acquire returns ErrFull or the context's error.
func (q *Queue) Acquire(ctx context.Context, group string, client netip.Addr) error {
	q.mu.Lock()
	if q.free > 0 {
		q.free--
		q.mu.Unlock()
		return nil
	}
	own := &waiter{group: group, done: make(chan error, 1)}
	own.client, _ = client.Prefix(min(48, client.BitLen())) // one client may own a whole IPv6 prefix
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
	q.remove(q.next()).done <- nil
}

// remove removes waiter i from the queue and returns it.
func (q *Queue) remove(i int) *waiter {
	w := q.waiting[i]
	q.waiting = slices.Delete(q.waiting, i, i+1)
	return w
}

// next returns the index of the waiter to admit next: the newest of those with the lowest demand (see byDemand).
func (q *Queue) next() (next int) {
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
