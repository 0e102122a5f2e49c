package transporthttp

import (
	"bytes"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/dbbasic/station/sdk/errs"
)

// Estimates of the memory that a client makes the station hold, in bytes.
const (
	connCost     = 16 << 10  // a connection's buffers and goroutines
	tlsCost      = 56 << 10  // what TLS and HTTP/2 add to connCost
	streamCost   = 16 << 10  // an HTTP/2 stream's buffer and goroutine
	requestCost  = 16 << 10  // the station's side of a request, without headers and bodies
	bufferCost   = 64 << 10  // the part of a request or response body that is in memory at one time
	entryCost    = 128       // a header field, an element of a Trailer header, or a queued control frame
	ordinaryCost = 256 << 10 // a connection with one request that has ordinary headers
)

// Memory limits, in bytes. Each grows in proportion if the corresponding connection limit is raised.
const (
	clientMemory = 32 << 20  // everything that one address holds
	sharedMemory = 128 << 20 // what all connections together hold beyond ordinaryCost each
)

var (
	errClientMemory = errs.New(errs.Busy, "", "Too many requests from this address are in progress. Try again later.")
	errSharedMemory = errs.New(errs.Unavailable, "", "Too many requests are in progress. Try again later.")
)

// budget limits the memory that a listener's clients hold. See DESIGN.md.
type budget struct {
	perClient, shared int

	mu      sync.Mutex
	used    int                    // the sum of holding.shared
	clients map[netip.Addr]holding // by conn.client, so trusted proxies share one entry
}

// holding is the memory that one address holds, in bytes.
type holding struct {
	total  int
	shared int // the part of total that counts toward budget.shared
}

// newBudget returns the budget for a listener with the given connection limits.
func newBudget(conns, connsPerClient int) *budget {
	return &budget{
		perClient: max(connsPerClient, clientConns) * (clientMemory / clientConns),
		shared:    max(conns, maxConns) * (sharedMemory / maxConns),
		clients:   map[netip.Addr]holding{},
	}
}

// Percentages of the limits. The gap between them leaves room to receive a request and refuse it with a response.
const (
	refuseAt = 100
	closeAt  = 115
)

// add charges n bytes to c, or refunds them if n is negative. It charges nothing and returns an error if the charge would exceed the given
// percentage of a limit.
func (b *budget) add(c *conn, n, percent int) *errs.Error {
	b.mu.Lock()
	defer b.mu.Unlock()
	shared := max(c.charged+n, ordinaryCost) - max(c.charged, ordinaryCost)
	held := b.clients[c.client]
	held.total += n
	held.shared += shared
	free := b.shared/100*percent - b.used - shared
	switch {
	case n > 0 && c.client.IsValid() && held.total > b.perClient/100*percent:
		return errClientMemory
	case shared > 0 && held.shared > free: // a client must leave as much as it holds, so a few addresses cannot take everything
		return errSharedMemory
	}
	c.charged += n
	b.used += shared
	b.clients[c.client] = held
	if held.total == 0 {
		delete(b.clients, c.client)
	}
	return nil
}

// charge charges n bytes to the connection, and logs a refusal.
func (c *conn) charge(n, percent int) *errs.Error {
	err := c.of.memory.add(c, n, percent)
	if err != nil {
		c.of.memoryWarnings.Do(func() {
			c.of.log.Warn("refusing requests because those in progress hold too much memory; "+
				"if the traffic is legitimate, raise max_connections_per_client and max_connections", "client", peerAddress(c))
		})
	}
	return err
}

// refund undoes a charge of n bytes.
func (c *conn) refund(n int) {
	_ = c.of.memory.add(c, -n, refuseAt) // a refund cannot fail
}

// setBuffered records that net/http holds n bytes for the connection, beyond its fixed cost. It closes the connection and returns false
// if that exceeds the budget.
func (c *conn) setBuffered(n int) bool {
	n += connCost
	if c.of.secure {
		n += tlsCost
	}
	c.mu.Lock()
	fits := !c.refunded && c.charge(n-c.own, closeAt) == nil
	if fits {
		c.own = n
	}
	c.mu.Unlock()
	if !fits {
		_ = c.Close() // frees the memory even if Close fails
	}
	return fits
}

// lingerTime is how long a closed connection is still charged if it held more than ordinaryCost. net/http frees that memory some time
// after the close, and the client could otherwise refill its budget in the meantime.
const lingerTime = 2 * time.Second

// refundOwn undoes setBuffered when the connection closes.
func (c *conn) refundOwn() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refunded = true
	if c.own <= ordinaryCost {
		c.refund(c.own)
		return
	}
	time.AfterFunc(lingerTime, func() { c.refund(c.own) })
}

// countHeader charges for the bytes received on an HTTP/1 connection while net/http is parsing a request's headers. The charge lasts until
// the connection is idle again. countHeader returns false if it has closed the connection.
func (c *conn) countHeader(b []byte) bool {
	c.mu.Lock()
	if !c.active {
		c.header += len(b) + entryCost*(bytes.Count(b, []byte("\n"))+bytes.Count(b, []byte(",")))
	}
	cost, charge := c.header, !c.active && c.header > ordinaryHeader
	c.mu.Unlock()
	return !charge || c.setBuffered(cost)
}

// ordinaryHeader is the header cost that connCost includes on an HTTP/1 connection.
const ordinaryHeader = 8 << 10

// fieldCost estimates the memory of a parsed header field. Commas count because net/http turns a Trailer header into a map.
func fieldCost(name, value string) int {
	return len(name) + len(value) + entryCost*(1+strings.Count(value, ","))
}

// forwardingCost estimates the memory that passing r to the station adds: the station's copy of the request, and the body buffers.
func forwardingCost(r *http.Request) int {
	cost := requestCost + bufferCost + len(r.Method) + len(r.Host) + 2*len(r.RequestURI) // the path is also kept in decoded form
	for name, values := range r.Header {
		for _, value := range values {
			cost += fieldCost(name, value)
		}
	}
	for name := range r.Trailer {
		cost += fieldCost(name, "")
	}
	if r.ContentLength < 0 {
		return cost + bufferCost
	}
	return cost + int(min(r.ContentLength, bufferCost))
}

// refuse responds to a request that does not fit in the budget, in the format of the station's errors.
func refuse(w http.ResponseWriter, r *http.Request, e *errs.Error) {
	client, deadline := http.NewResponseController(w), time.Now().Add(graceTime)
	_ = client.SetReadDeadline(deadline) // fails only if the client is gone
	_ = client.SetWriteDeadline(deadline)
	if r.ProtoMajor == 1 {
		w.Header().Set("Connection", "close") // otherwise net/http waits for the request body before it responds
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Retry-After", "1")
	w.Header().Set("X-Error-From", "station")
	w.WriteHeader(e.HTTPStatus())
	fmt.Fprintf(w, `{"status":"error","message":%q,"code":%q}`+"\n", e.Text(), e.CodeOf())
}
