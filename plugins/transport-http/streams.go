package transporthttp

import (
	"context"
	"io"
	"net/http"
)

// This file extends the connection limits to TLS and HTTP/2. See DESIGN.md.

// admit waits until an HTTP/2 request may run, and returns the function that frees its slot. It returns nil if ctx is done first.
//
// One request at a time uses the connection's own slot, as in HTTP/1. Concurrent requests take extra slots, which are subject to the same
// limits as connections. If no extra slot is free, a request waits for the connection's own slot.
func (c *conn) admit(ctx context.Context) (release func()) {
	releaseOwn := func() { <-c.ownSlot }
	select {
	case c.ownSlot <- struct{}{}:
		return releaseOwn
	default:
	}
	if c.acquireExtraSlot() {
		return c.releaseExtraSlot
	}
	select {
	case c.ownSlot <- struct{}{}:
		return releaseOwn
	case <-ctx.Done():
		return nil
	}
}

func (c *conn) acquireExtraSlot() bool {
	l := c.of
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.extraSlots == 0 || c.client.IsValid() && l.extra[c.client] >= l.perClient {
		return false
	}
	l.extraSlots--
	l.extra[c.client]++
	return true
}

func (c *conn) releaseExtraSlot() {
	l := c.of
	l.mu.Lock()
	defer l.mu.Unlock()
	l.extraSlots++
	l.extra[c.client]--
	if l.extra[c.client] == 0 {
		delete(l.extra, c.client)
	}
}

// endEventStream records the end of an event stream on an HTTP/2 connection. When its last stream ends, the connection counts toward the
// limits again and is closed if no slot is available.
func (c *conn) endEventStream() {
	if !c.regainSlot() {
		_ = c.Close() // the client reconnects
	}
}

// regainSlot takes a slot if the connection needs one after an event stream has ended. It returns false if none is available.
func (c *conn) regainSlot() bool {
	l := c.of
	l.mu.Lock()
	defer l.mu.Unlock()
	c.eventStreams--
	if c.eventStreams > 0 || c.closed {
		return true
	}
	if c.client.IsValid() && l.clients[c.client] >= l.perClient {
		return false
	}
	select {
	case l.slots <- struct{}{}:
		l.conns[c] = struct{}{}
		l.clients[c.client]++
		return true
	default:
		return false
	}
}

// stalledSince returns when the connection began to wait for its client, according to limited.clock, or 0 if it is not waiting.
//
// On a TLS connection, a blocked read does not prove that the client has stalled, because the server also reads while the station is
// working on a request.
func (c *conn) stalledSince() int64 {
	since := c.readingSince.Load()
	if since == 0 || c.working.Load() > 0 {
		return 0
	}
	return max(since, c.workedAt.Load())
}

// startWork records in c.working that the station is working on r. Time spent waiting for the request body does not count as work.
// startWork returns the request to pass to the station. The caller must call pauseWork when the request is complete.
func (c *conn) startWork(r *http.Request) *http.Request {
	c.working.Add(1)
	if r.ContentLength == 0 {
		return r
	}
	tracked := *r // net/http inspects the original's body to decide whether it can reuse the connection
	tracked.Body = &trackedBody{ReadCloser: r.Body, conn: c}
	return &tracked
}

func (c *conn) pauseWork() {
	c.workedAt.Store(c.of.clock())
	c.working.Add(-1)
}

// trackedBody is a request body whose reads count as waiting for the client.
type trackedBody struct {
	io.ReadCloser
	conn *conn
}

// Read implements io.Reader.
func (b *trackedBody) Read(p []byte) (int, error) {
	b.conn.pauseWork()
	defer b.conn.working.Add(1)
	return b.ReadCloser.Read(p)
}
