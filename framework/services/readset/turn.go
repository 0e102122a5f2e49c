package readset

import (
	"context"
	"net/netip"
	"time"

	"github.com/dbbasic/station/framework/internal/fairqueue"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/transport"
)

const (
	slowTime = 10 * time.Millisecond // a rerun counts as slow if the previous run took this long
	idleTime = 30 * time.Millisecond // a rerun that has not yielded for this long is waiting; see model.Request.Yield

	// These limits apply to cheap and slow reruns separately.
	maxPerClient = 16 // unfinished reruns, including those that wait
	maxPerObject = 32 // the same; half of the kernel's limit for http.fetch
	cheapTurns   = 4  // turns per client for cheap reruns, so that one resting object does not delay the others; slow reruns have one
)

// queue identifies the reruns that wait for each other. A nil field stands for all clients or objects.
type queue struct {
	slow   bool
	client any
	object *cache
}

// turn is the permission for one rerun.
type turn struct {
	cache *cache
	slow  bool
	idle  *time.Timer   // calls waiting
	took  time.Duration // the script's running time

	// These can be called more than once.
	leaveClient func()
	leaveObject func()
	leaveCore   func()
	finish      func()
}

// takeTurn waits until the rerun of a watcher with the given read set may start. Cheap and slow reruns have separate queues. An address has
// at most one rerun in an object's queue, so addresses take turns. An object has at most one in its mailbox, so writers hardly wait.
func (c *cache) takeTurn(ctx context.Context, address netip.Addr, set *readSet) (*turn, error) {
	s, client := c.station, transport.ClientKey(address)
	share := func(client any, object *cache, limit int) fairqueue.Share {
		return fairqueue.Share{Key: queue{set.slow, client, object}, Limit: limit}
	}
	acquire := func(shares ...fairqueue.Share) func() {
		release, _ := s.queues.Acquire(ctx, shares...) // ctx is checked below
		return release
	}
	clientTurns := cheapTurns
	if set.slow {
		clientTurns = 1
	}

	t := &turn{cache: c, slow: set.slow, leaveCore: func() {}}
	leavePair := acquire(share(client, c, 1))
	t.finish = acquire(share(client, nil, maxPerClient), share(nil, c, maxPerObject))
	t.leaveClient = acquire(share(client, nil, clientTurns))
	leaveObject := acquire(share(nil, c, 1))
	t.leaveObject = func() {
		leaveObject()
		leavePair()
	}
	if ctx.Err() == nil {
		// Pay for sending now. The turn ends before its result is known, so an address could otherwise run up a debt that delays others.
		if pause := c.rest(sendCost, 0) - sendCost; pause > time.Millisecond { // shorter pauses add up
			timeutil.Sleep(ctx, pause)
		}
	}
	if !c.canShare(set) {
		t.leaveCore = acquire(share(nil, nil, s.cores), fairqueue.Share{Limit: s.cores + 1})
	}
	t.idle = time.AfterFunc(idleTime, t.waiting)
	if err := ctx.Err(); err != nil {
		t.end()
		return nil, err
	}
	return t, nil
}

// rest postpones the object's next rerun by d, and returns the time until that rerun may start. The time that the object has just
// worked does not count toward an earlier pause.
func (c *cache) rest(d, worked time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	pause := max(0, time.Until(c.rested.Add(worked))) + d
	c.rested = time.Now().Add(pause)
	return pause
}

// computing returns a model.Request.Yield that keeps the turn. A rerun that was expected to be cheap loses its core, so that it does not
// delay those that are.
func (t *turn) computing(yield func()) func() {
	return func() {
		t.idle.Stop()
		if !t.slow {
			t.leaveCore()
		}
		yield()
		t.idle.Reset(idleTime)
	}
}

// waiting lets other objects' reruns start while this one waits, for example in the mailbox.
func (t *turn) waiting() {
	t.leaveCore()
	t.leaveClient()
}

// fetching lets all other reruns start while this one waits for a server. The caller must call done afterward.
func (t *turn) fetching() (done func()) {
	began := time.Now()
	t.waiting()
	t.leaveObject()
	return func() { t.took -= time.Since(began) }
}

// end ends the turn. The object rests for as long as the rerun took, which leaves other calls half of its time.
func (t *turn) end() {
	t.cache.rest(t.took, t.took)
	t.took = 0
	t.idle.Stop()
	t.waiting()
	t.leaveObject()
	t.finish()
}
