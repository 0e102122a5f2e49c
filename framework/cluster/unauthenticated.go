package cluster

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"sync"
)

// maxUnauthenticated is the maximum number of open connections that have not authenticated yet.
const maxUnauthenticated = 256

// unauthenticatedConns tracks unauthenticated connections. These connections must not be able to lock out a member, so a new
// connection never waits for a slot. Instead, it evicts the oldest connection from whichever network has the most open connections.
type unauthenticatedConns struct {
	slots chan struct{} // semaphore with one element per connection

	mu  sync.Mutex
	all []unauthenticatedConn // oldest first
}

type unauthenticatedConn struct {
	net.Conn
	from netip.Prefix
}

func newUnauthenticatedConns() *unauthenticatedConns {
	return &unauthenticatedConns{slots: make(chan struct{}, maxUnauthenticated)}
}

// add reserves a slot for a connection. The caller must call known once the remote side has authenticated, or after Close.
// An evicted connection is closed, and its readers and writers must then return.
func (s *unauthenticatedConns) add(conn net.Conn) (known func()) {
	c := unauthenticatedConn{conn, networkOf(conn.RemoteAddr())}
	select {
	case s.slots <- struct{}{}:
	default:
		s.evict(c)
		s.slots <- struct{}{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = append(s.all, c)
	return sync.OnceFunc(func() {
		s.mu.Lock()
		s.all = slices.DeleteFunc(s.all, func(other unauthenticatedConn) bool { return other == c })
		s.mu.Unlock()
		<-s.slots
	})
}

// evict closes a connection to make room for a new one.
func (s *unauthenticatedConns) evict(newest unauthenticatedConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.all) == 0 { // all connections have just authenticated
		return
	}
	count := map[netip.Prefix]int{newest.from: 1}
	for _, c := range s.all {
		count[c.from]++
	}
	// Closing fails only if the connection is already closed, which also frees its slot.
	_ = slices.MaxFunc(s.all, func(a, b unauthenticatedConn) int { return cmp.Compare(count[a.from], count[b.from]) }).Close()
}

// networkOf returns the address range that a single machine can control: one IPv4 address, or an IPv6 /64.
func networkOf(a net.Addr) netip.Prefix {
	at, _ := netip.ParseAddrPort(a.String()) // all unparsable addresses count as one network
	from := at.Addr().Unmap()
	p, _ := from.Prefix(min(from.BitLen(), 64)) // the length is in range
	return p
}
