package cluster

import (
	"net"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestUnauthenticatedConnections checks that members and joining stations can connect no matter how many unauthenticated connections are
// open.
func TestUnauthenticatedConnections(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	testenv.Until(b.t, "station2 is connected", func() bool { return b.canForward("station1") })
	at := a.port.Addr().String()
	openIdle := func() {
		c, err := net.Dial("tcp", at)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() }) // the connection sends nothing
	}
	testenv.Until(a.t, "unauthenticated connections hold all slots", func() bool {
		free := maxUnauthenticated - len(a.port.unauthenticated.slots)
		for range free { // each connection holds its slot for at most handshakeTimeout
			openIdle()
		}
		return free == 0
	})
	for range 2 * maxUnauthenticated { // these connections are unauthenticated too: they send something and then wait
		c, err := dial(t.Context(), b.certificate, at, protoJoin, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close() //nolint:errcheck // the connection sends nothing
	}
	conn, err := dial(t.Context(), b.certificate, at, protoStream, nil)
	if err != nil {
		t.Fatalf("a member cannot connect: %v", err)
	}
	_ = conn.Close()
	a.join()
}

// remoteConn is a fake connection with a given remote address.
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

// TestFloodFromOneNetwork checks that a flood from one network does not evict slow connections from other networks.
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
		t.Errorf("evicted: IPv4 %t, IPv6 %t; %d connections are open", *four, *six, len(s.all))
	}
}
