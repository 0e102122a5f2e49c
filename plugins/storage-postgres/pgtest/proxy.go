package pgtest

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
)

// Proxy relays TCP connections to a server and simulates network failures.
type Proxy struct {
	server     string // HOST:PORT
	listener   net.Listener
	noRequests atomic.Bool
	noReplies  atomic.Bool
	roundTrips atomic.Int64
}

// NewProxy starts a proxy that runs until the test ends.
func NewProxy(t testing.TB, s *Server) *Proxy {
	t.Helper()
	return NewProxyTo(t, s.Address())
}

// NewProxyTo is like NewProxy for any TCP address.
func NewProxyTo(t testing.TB, address string) *Proxy {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	p := &Proxy{server: address, listener: listener}
	ctx := t.Context()
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go p.relay(ctx, client)
		}
	}()
	return p
}

// Address returns the proxy's host and port.
func (p *Proxy) Address() string { return p.listener.Addr().String() }

// Redirect rewrites one of the server's URLs so that connections go through the proxy.
func (p *Proxy) Redirect(url string) string {
	return strings.Replace(url, p.server, p.Address(), 1)
}

// Drop sets whether the proxy silently discards the clients' requests and the server's replies. A connection that has
// lost data stays open, but delivers nothing more in that direction.
func (p *Proxy) Drop(requests, replies bool) {
	p.noRequests.Store(requests)
	p.noReplies.Store(replies)
}

// RoundTrips returns the number of times that the server has replied to a client so far.
func (p *Proxy) RoundTrips() int { return int(p.roundTrips.Load()) }

func (p *Proxy) relay(ctx context.Context, client net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = client.Close() })
	server, err := net.Dial("tcp", p.server)
	if err != nil {
		return
	}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	var waiting atomic.Bool
	go func() {
		defer cancel()
		forward(server, client, &p.noRequests, func() { waiting.Store(true) })
	}()
	lost := forward(client, server, &p.noReplies, func() {
		if waiting.Swap(false) {
			p.roundTrips.Add(1)
		}
	})
	if lost {
		<-ctx.Done() // the client must not learn that the server has disconnected
	}
}

// forward copies data until a connection ends, and reports whether any data was dropped.
func forward(to, from net.Conn, drop *atomic.Bool, beforeWrite func()) (lost bool) {
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		lost = lost || drop.Load()
		if err != nil {
			return lost
		}
		if lost {
			continue
		}
		beforeWrite()
		if _, err := to.Write(buffer[:n]); err != nil {
			return false
		}
	}
}
