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

// hashing bounds the hashes of passwords that the process computes at once, and so their memory.
var hashing = hashQueue{free: max(1, min(4, runtime.GOMAXPROCS(0)/2))}

// maxHashes is how many wait for their turn. It is below the number of calls that dispatch has wait for one object, so
// that a new one is not refused in favour of those that will be too late.
const maxHashes = 200

// hashQueue lets some work at once, and others wait. If more come than can be served, the oldest would be served when
// it is too late for them, and nobody in time. So of all that wait the newest is next. But first come those whose
// clients have fewer waiting: who tries many passwords at once holds up himself.
type hashQueue struct {
	mu      sync.Mutex
	free    int
	waiting []*turn // the oldest first
}

type turn struct {
	client netip.Prefix
	over   chan error // gets nil when it is their turn, or why it never will be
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
	own.client, _ = client.Prefix(min(48, client.BitLen())) // one client may have all addresses of IPv6 that begin alike
	t.waiting = append(t.waiting, own)
	if len(t.waiting) > maxHashes {
		t.call(t.last()).over <- &errs.Error{Kind: errs.Busy, RetryAfter: time.Second, Message: "Too many passwords are being checked; try again later."}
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
	if i < 0 && <-own.over == nil { // its turn came just now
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

// call takes one out of those that wait.
func (t *hashQueue) call(i int) *turn {
	one := t.waiting[i]
	t.waiting = slices.Delete(t.waiting, i, i+1)
	return one
}

// next gives the newest of a client with the fewest, last the oldest of one with the most.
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
