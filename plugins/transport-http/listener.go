package transporthttp

import (
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/dbbasic/station/sdk/transport"
)

// evictionSample is how many stalled connections are compared to choose one for eviction.
const evictionSample = 64

// limitConns returns a listener that keeps at most n connections open. At the limit, a new connection replaces a
// stalled one, or waits if none is stalled.
func limitConns(ln net.Listener, n int) *limited {
	return &limited{
		Listener:       ln,
		slots:          make(chan struct{}, n),
		memory:         newBudget(n, 0),
		closed:         make(chan struct{}),
		counts:         &counts{},
		started:        time.Now(),
		warnings:       rate.Sometimes{Interval: time.Minute},
		memoryWarnings: rate.Sometimes{Interval: time.Minute},
		conns:          map[*conn]struct{}{},
		clients:        map[netip.Addr]int{},
	}
}

type limited struct {
	net.Listener
	slots         chan struct{}
	once          sync.Once
	closed        chan struct{}
	open          sync.WaitGroup // counts the open connections
	http1         sync.WaitGroup // counts the open connections that do not use HTTP/2
	counts        *counts
	ending        atomic.Bool // stopAccepting has been called
	scanScheduled atomic.Bool // a call to scanParked is scheduled

	secure    bool           // the connections use TLS
	started   time.Time      // the origin of clock
	perClient int            // maximum connections per client address; 0 means no limit
	proxies   []netip.Prefix // addresses exempt from perClient; the local machine is always exempt
	log       *slog.Logger
	warnings  rate.Sometimes

	memory         *budget
	memoryWarnings rate.Sometimes

	mu      sync.Mutex
	clients map[netip.Addr]int // open connections by conn.client
	last    time.Time          // deadline for accepting queued connections; zero before stopAccepting
	conns   map[*conn]struct{} // the connections that hold a slot
}

// Accept waits for a connection, then for a free slot. It closes a new connection if the client has reached its
// connection limit. After stopAccepting, Accept returns only the connections already queued, and then net.ErrClosed.
func (l *limited) Accept() (net.Conn, error) {
	for {
		if l.ending.Load() && !l.limitAcceptWait() {
			return nil, net.ErrClosed
		}
		c, err := l.Listener.Accept()
		if err != nil {
			if l.ending.Load() {
				err = net.ErrClosed // net/http would retry after a timeout error
			}
			return nil, err
		}
		client := l.clientOf(c)
		if l.atLimit(client) {
			_ = c.Close() // nothing was written
			l.warnings.Do(func() {
				l.log.Warn("refusing connections from an address that has reached max_connections_per_client; "+
					"if the address belongs to a proxy, add it to the proxies setting",
					"client", peerAddress(c), "limit", l.perClient)
			})
			continue
		}
		if !l.acquireSlot() {
			_ = c.Close() // nothing was written
			return nil, net.ErrClosed
		}
		if tracked := l.track(c, client); tracked.setBuffered(0) {
			return tracked, nil
		}
	}
}

// clientOf returns the client address whose connection limit applies to c, or the zero address if c is exempt.
func (l *limited) clientOf(c net.Conn) netip.Addr {
	peer := peerAddress(c)
	if l.perClient == 0 || transport.IsTrustedProxy(peer, l.proxies) {
		return netip.Addr{}
	}
	return transport.ClientKey(peer)
}

// peerAddress returns the IP address of c's peer, or the zero address for a Unix socket.
func peerAddress(c net.Conn) netip.Addr {
	peer, _ := c.RemoteAddr().(*net.TCPAddr)
	return peer.AddrPort().Addr().Unmap()
}

func (l *limited) atLimit(client netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return client.IsValid() && l.clients[client] >= l.perClient
}

// acquireSlot takes a slot, evicting a stalled connection if none is free. It returns false if the listener closes first.
func (l *limited) acquireSlot() bool {
	for {
		select {
		case l.slots <- struct{}{}:
			return true
		default:
		}
		if c := l.longestStalled(); c != nil {
			_ = c.Close() // frees the slot even if Close fails
			continue
		}
		select {
		case l.slots <- struct{}{}:
			return true
		case <-l.closed:
			return false
		case <-time.After(stallTime / 5):
		}
	}
}

// longestStalled returns the connection that has waited longest for bytes from its client,
// or nil if none has waited for stallTime. It checks only a sample of connections, to limit the cost during a connection flood.
func (l *limited) longestStalled() *conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	var longest *conn
	cutoff := l.clock() - int64(stallTime)
	earliest, compared := cutoff, 0
	for c := range l.conns {
		since := c.stalledSince()
		if since == 0 || since > cutoff {
			continue
		}
		if since <= earliest {
			longest, earliest = c, since
		}
		compared++
		if compared == evictionSample {
			break
		}
	}
	return longest
}

// clock returns monotonic time in nanoseconds. It is never 0.
func (l *limited) clock() int64 { return int64(time.Since(l.started)) + 1 }

// track wraps a connection that has just been accepted.
func (l *limited) track(accepted net.Conn, client netip.Addr) *conn {
	c := newConn(accepted, l)
	c.client = client
	l.open.Add(1)
	l.http1.Add(1)
	l.counts.open.Add(1)
	l.counts.accepted.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns[c] = struct{}{}
	l.clients[client]++
	return c
}

// stopAccepting starts a graceful shutdown. Idle connections are closed unless a request starts within silentTime.
// Active connections are closed after their current response, which includes "Connection: close".
//
// http.Server.Shutdown is not suitable. It closes idle connections even if a request has just arrived and its handler
// has started. It also waits 5 s for connections that never sent a byte, which browsers open in advance.
func (l *limited) stopAccepting() {
	l.mu.Lock()
	l.last = time.Now().Add(silentTime)
	l.ending.Store(true) // before capReadDeadline, so that SetReadDeadline caps any later deadline
	for c := range l.conns {
		c.capReadDeadline()
	}
	l.mu.Unlock()
	if !l.limitAcceptWait() {
		_ = l.Close() // nothing can be done about a listener that does not close
	}
	time.AfterFunc(silentTime, l.release) // unblocks an Accept that is waiting for a slot
}

// limitAcceptWait makes the next Accept time out if no connection is queued. It returns false if the time for accepting queued
// connections is over, or if the deadline cannot be set.
func (l *limited) limitAcceptWait() bool {
	timed, ok := l.Listener.(interface{ SetDeadline(time.Time) error })
	l.mu.Lock()
	last := l.last
	l.mu.Unlock()
	return ok && time.Now().Before(last) && timed.SetDeadline(time.Now().Add(queueTime)) == nil
}

// scheduleScan schedules a scan for parked reads after parkTime. Scans repeat until no read is parked. All connections
// share one timer.
func (l *limited) scheduleScan() {
	if !l.scanScheduled.Load() && l.scanScheduled.CompareAndSwap(false, true) {
		time.AfterFunc(parkTime, l.scanParked)
	}
}

func (l *limited) scanParked() {
	l.scanScheduled.Store(false) // cleared first, so that a read that parks from now on schedules another scan
	l.mu.Lock()
	defer l.mu.Unlock()
	rest := false
	for c := range l.conns {
		rest = c.wakeIfParked() || rest
	}
	if rest {
		l.scheduleScan()
	}
}

// Close closes the listener and unblocks an Accept that is waiting for a slot.
func (l *limited) Close() error {
	l.release()
	return l.Listener.Close()
}

// release unblocks an Accept that is waiting for a slot.
func (l *limited) release() { l.once.Do(func() { close(l.closed) }) }
