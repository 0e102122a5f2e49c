package readset

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/transport"
)

const (
	idleTime    = 30 * time.Millisecond // a rerun that has not yielded for this long is waiting; see model.Request.Yield
	maxFetching = 32                    // reruns per object that wait for a server outside its turn; half of the kernel's limit
)

// turn is the permission for one rerun.
type turn struct {
	cache *cache
	idle  *time.Timer   // calls leaveCore
	took  time.Duration // the script's running time

	// These can be called more than once.
	leaveClient func()
	leaveObject func()
	leaveCore   func()
}

// takeTurn waits until a rerun may start. Each client address has at most one rerun in the later queues, so addresses take turns. Each
// object has at most one in its mailbox, so a writer waits for at most one.
func (c *cache) takeTurn(ctx context.Context, object id.Object, client netip.Addr) (*turn, error) {
	s := c.station
	leaveClient, err := s.clients.Lock(ctx, id.Object(transport.ClientKey(client).String()))
	if err != nil {
		return nil, err
	}
	leaveObject, err := s.objects.Lock(ctx, object)
	if err != nil {
		leaveClient()
		return nil, err
	}
	// Pay for sending now. The turn ends before its result is known, so one address could otherwise run up a debt that delays the others.
	if pause := c.rest(sendCost, 0) - sendCost; pause > time.Millisecond { // shorter pauses add up
		timeutil.Sleep(ctx, pause)
	}
	if err := s.cores.Acquire(ctx, 1); err != nil {
		leaveObject()
		leaveClient()
		return nil, err
	}
	t := &turn{cache: c, leaveClient: sync.OnceFunc(leaveClient), leaveObject: sync.OnceFunc(leaveObject)}
	t.leaveCore = sync.OnceFunc(func() { s.cores.Release(1) })
	t.idle = time.AfterFunc(idleTime, t.leaveCore)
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

// computing returns a model.Request.Yield that keeps the turn's core.
func (t *turn) computing(yield func()) func() {
	return func() {
		t.idle.Stop()
		yield()
		t.idle.Reset(idleTime)
	}
}

// fetching lets the reruns of other addresses start while this one waits for a server. The caller must call done afterward.
func (t *turn) fetching() (done func()) {
	began := time.Now()
	t.leaveCore()
	if t.cache.fetching.Add(1) <= maxFetching {
		t.leaveObject()
	}
	return func() {
		t.cache.fetching.Add(-1)
		t.took -= time.Since(began)
	}
}

// end ends the turn. The object rests for as long as the rerun took, which leaves other calls half of its time.
func (t *turn) end() {
	t.cache.rest(t.took, t.took)
	t.took = 0
	t.idle.Stop()
	t.leaveCore()
	t.leaveObject()
	t.leaveClient()
}
