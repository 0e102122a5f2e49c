package clustertest

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"

	"google.golang.org/grpc/test/bufconn"

	"github.com/dbbasic/station/sdk/cluster"
)

// Network is an in-memory network that connects the voting cluster plugins in one process.
type Network struct {
	mu           sync.Mutex
	ports        map[string]*port
	disconnected map[string]bool // the disconnected stations
	conns        []conn
}

// conn is one end of a connection between two stations.
type conn struct {
	net.Conn
	from, to string
}

// NewNetwork returns an empty network.
func NewNetwork() *Network {
	return &Network{ports: map[string]*port{}, disconnected: map[string]bool{}}
}

// Join adds a station and returns its endpoint. A station may join again after closing its endpoint.
func (n *Network) Join(id string) cluster.Network {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ports[id] = &port{Listener: bufconn.Listen(64 << 10), network: n, id: id}
	return n.ports[id]
}

// Disconnect partitions a station from all others until Connect is called.
func (n *Network) Disconnect(id string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.disconnected[id] = true
	n.conns = slices.DeleteFunc(n.conns, func(c conn) bool {
		if c.from != id && c.to != id {
			return false
		}
		_ = c.Close() // always returns nil; the other end sees the close
		return true
	})
}

// Connect undoes Disconnect.
func (n *Network) Connect(id string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.disconnected, id)
}

// route returns the destination station's port, or an error if that station is unreachable. The caller must hold mu.
func (n *Network) route(from, to string) (*port, error) {
	if remote := n.ports[to]; remote != nil && !n.disconnected[from] && !n.disconnected[to] {
		return remote, nil
	}
	return nil, fmt.Errorf("%s cannot reach %s", from, to)
}

// port is a station's cluster.Network.
type port struct {
	*bufconn.Listener
	network *Network
	id      string
}

// Dial implements cluster.Network.
func (p *port) Dial(ctx context.Context, to string) (net.Conn, error) {
	n := p.network
	n.mu.Lock()
	remote, err := n.route(p.id, to)
	n.mu.Unlock()
	if err != nil {
		return nil, err
	}
	c, err := remote.DialContext(ctx)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, err := n.route(p.id, to); err != nil { // either station was disconnected during the dial
		_ = c.Close() // always returns nil
		return nil, err
	}
	n.conns = append(n.conns, conn{c, p.id, to})
	return c, nil
}
