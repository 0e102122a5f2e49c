package cluster

import (
	"net"
	"testing"
)

// TestUnauthenticatedConnections: a member and a new station get in, however many others hold connections open.
func TestUnauthenticatedConnections(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	b.until("it takes part", func() bool { return b.passes("station1") })
	at := a.port.Addr().String()
	stay := func() {
		c, err := net.Dial("tcp", at)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() }) // it sends nothing
	}
	for range maxUnauthenticated {
		stay()
	}
	a.until("unauthenticated connections hold all slots", func() bool {
		stay() // each keeps its place for handshakeTimeout at most
		return len(a.port.unauthenticated.slots) == maxUnauthenticated
	})
	for range 2 * maxUnauthenticated { // these are unauthenticated too: they send something and then wait
		c, err := dial(t.Context(), b.certificate, at, protoJoin, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close() //nolint:errcheck // it sends nothing
	}
	conn, err := dial(t.Context(), b.certificate, at, protoStream, nil)
	if err != nil {
		t.Fatalf("a member gets no connection: %v", err)
	}
	_ = conn.Close()
	a.join()
}

// remoteConn is a connection from an address.
type remoteConn struct {
	net.Conn
	from   string
	closed func()
}

func (p *remoteConn) RemoteAddr() net.Addr {
	at, _ := net.ResolveTCPAddr("tcp", p.from)
	return at
}

func (p *remoteConn) Close() error {
	p.closed()
	return nil
}

// TestFloodFromOneNetwork: it does not push out who comes from elsewhere, however slow that one is.
func TestFloodFromOneNetwork(t *testing.T) {
	s := newUnauthenticatedConns()
	add := func(from string) *bool {
		closed := false
		var known func()
		p := &remoteConn{from: from, closed: func() { closed = true; go known() }}
		known = s.add(p)
		return &closed
	}
	four, six := add("192.0.2.1:1"), add("[2001:db8:1::1]:1")
	for range 2 * maxUnauthenticated {
		add("192.0.2.2:1")
		add("[2001:db8:2::1]:1")
		add("[2001:db8:2::2]:1")
	}
	if *four || *six || len(s.all) > maxUnauthenticated {
		t.Errorf("closed: %t, %t; %d connections are open", *four, *six, len(s.all))
	}
}
