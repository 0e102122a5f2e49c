package stationlib

import (
	"context"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/dbbasic/station/sdk/errs"
)

// hashing limits the number of concurrent password hash computations in the process, and thus their memory usage.
var hashing = hashQueue{free: max(1, min(4, runtime.GOMAXPROCS(0)/2))}

// MaxHashes is the maximum number of password hash computations that can be queued. It is lower than the kernel's per-object
// call queue limit, so that new calls are not rejected in favor of calls that will time out.
const MaxHashes = 200

// hashQueue is a semaphore with a LIFO wait queue. Under overload, a FIFO queue would reach each waiter only after that waiter's
// deadline had passed. Clients with fewer waiters have priority, so a client that tries many passwords at once delays only itself.
type hashQueue struct {
	mu      sync.Mutex
	free    int
	waiting []*hashWaiter // oldest first
}

type hashWaiter struct {
	client netip.Prefix
	done   chan error // receives nil when the waiter gets a slot, or an error if the waiter is rejected
}

// acquire waits for a free slot. Errors: errs.Busy if too many callers are waiting, or the context's error.
func (t *hashQueue) acquire(ctx context.Context, client netip.Addr) error {
	t.mu.Lock()
	if t.free > 0 {
		t.free--
		t.mu.Unlock()
		return nil
	}
	own := &hashWaiter{done: make(chan error, 1)}
	own.client, _ = client.Prefix(min(48, client.BitLen())) // one client may own a whole IPv6 prefix
	t.waiting = append(t.waiting, own)
	if len(t.waiting) > MaxHashes {
		t.remove(t.last()).done <- &errs.Error{
			Kind:       errs.Busy,
			RetryAfter: time.Second,
			Message:    "Too many passwords are being checked at the moment. Please try again later.",
		}
	}
	t.mu.Unlock()
	select {
	case err := <-own.done:
		return err
	case <-ctx.Done():
	}
	t.mu.Lock()
	i := slices.Index(t.waiting, own)
	if i >= 0 {
		t.remove(i)
	}
	t.mu.Unlock()
	if i < 0 && <-own.done == nil { // a slot was granted concurrently
		t.release()
	}
	return ctx.Err()
}

// release passes the slot to the next waiting caller.
func (t *hashQueue) release() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.waiting) == 0 {
		t.free++
		return
	}
	t.remove(t.next()).done <- nil
}

// remove removes waiter i from the queue and returns it.
func (t *hashQueue) remove(i int) *hashWaiter {
	one := t.waiting[i]
	t.waiting = slices.Delete(t.waiting, i, i+1)
	return one
}

// next returns the index of the newest waiter among the clients with the fewest waiters. Its counterpart, the last method,
// selects the oldest waiter among the clients with the most waiters.
func (t *hashQueue) next() (next int) {
	of := t.clients()
	for i, one := range t.waiting {
		if of[one.client] <= of[t.waiting[next].client] {
			next = i
		}
	}
	return next
}

func (t *hashQueue) last() (last int) {
	of := t.clients()
	for i, one := range t.waiting {
		if of[one.client] > of[t.waiting[last].client] {
			last = i
		}
	}
	return last
}

func (t *hashQueue) clients() map[netip.Prefix]int {
	of := map[netip.Prefix]int{}
	for _, one := range t.waiting {
		of[one.client]++
	}
	return of
}
