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

// hashing limits the number of concurrent password hashes in the process, and thus their memory.
var hashing = hashQueue{free: max(1, min(4, runtime.GOMAXPROCS(0)/2))}

// maxHashes is the maximum number of waiting hashes. It is lower than the number of calls that the kernel queues for
// one object, so that new calls are not rejected in favor of calls that will time out.
const maxHashes = 200

// hashQueue is a semaphore with a LIFO wait queue. Under overload, a FIFO queue would serve every waiter only after its
// deadline. Clients with fewer waiters have priority, so a client that tries many passwords at once delays only itself.
type hashQueue struct {
	mu      sync.Mutex
	free    int
	waiting []*turn // the oldest first
}

type turn struct {
	client netip.Prefix
	over   chan error // receives nil when the waiter gets a slot, or an error if it is rejected
}

// acquire waits for a free slot. Errors: errs.Busy if too many callers are waiting, or the error of ctx.
func (t *hashQueue) acquire(ctx context.Context, client netip.Addr) error {
	t.mu.Lock()
	if t.free > 0 {
		t.free--
		t.mu.Unlock()
		return nil
	}
	own := &turn{over: make(chan error, 1)}
	own.client, _ = client.Prefix(min(48, client.BitLen())) // one client may own a whole IPv6 prefix
	t.waiting = append(t.waiting, own)
	if len(t.waiting) > maxHashes {
		t.call(t.last()).over <- &errs.Error{
			Kind:       errs.Busy,
			RetryAfter: time.Second,
			Message:    "Too many passwords are being checked; try again later.",
		}
	}
	t.mu.Unlock()
	select {
	case err := <-own.over:
		return err
	case <-ctx.Done():
	}
	t.mu.Lock()
	i := slices.Index(t.waiting, own)
	if i >= 0 {
		t.call(i)
	}
	t.mu.Unlock()
	if i < 0 && <-own.over == nil { // a slot was granted concurrently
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
	t.call(t.next()).over <- nil
}

// call removes waiter i from the queue and returns it.
func (t *hashQueue) call(i int) *turn {
	one := t.waiting[i]
	t.waiting = slices.Delete(t.waiting, i, i+1)
	return one
}

// next returns the index of the newest waiter among the clients with the fewest waiters. Its counterpart last returns
// the oldest among the clients with the most.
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
