package cluster

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/kernelside"
	"github.com/dbbasic/station/sdk/socket"
)

// The TLS handshake selects one of these protocols, or the protocol that Identity.raftProtocol returns. Bump a protocol's version
// after any change that older builds would misinterpret. A new operation under /api/ needs no new version, because an older build
// responds with a 404.
const (
	protoForward      = "station/4" // forwarded client requests
	protoRPC          = "cluster/8" // requests between stations
	protoStream       = "stream/1"  // large bodies for either kind of request
	protoJoin         = "join/4"    // a single request from a station that is not a member yet
	protoIncompatible = "build/1"   // the fallback for builds with no other protocol in common; carries no data
)

// raftProtocol returns the protocol name for connections between cluster plugins. The name includes the generation and the voter
// ID, so that a station that has rejoined is not mistaken for its former self.
func (i *Identity) raftProtocol(voterID string) string {
	return fmt.Sprintf("votes/%d/%s", i.Generation, voterID)
}

const handshakeTimeout = 5 * time.Second

// certificate returns a self-signed certificate that contains the station's key and the version of the station binary. Peers check
// the key against the registry.
func certificate(key ed25519.PrivateKey, version string) (tls.Certificate, error) {
	t := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "station", Organization: []string{version}},
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
	}
	der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err != nil {
		return tls.Certificate{}, err
	}
	leaf, err := x509.ParseCertificate(der)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, err
}

// codeIncompatible is the error code for a station with an incompatible build.
const codeIncompatible = "incompatible_build"

// errIncompatible returns a codeIncompatible error that names the versions in both certificates. theirs is nil for a
// build that does not report its version.
func errIncompatible(own, theirs *x509.Certificate, at string) error {
	version := "an earlier version"
	if theirs != nil && len(theirs.Subject.Organization) > 0 {
		version = "version " + theirs.Subject.Organization[0]
	}
	return errs.New(errs.Conflict, codeIncompatible,
		"The station at %s runs %s, which is incompatible with this station's version %s. Install the same version on all stations.",
		at, version, own.Subject.Organization[0])
}

// keyOf returns the remote side's public key.
func keyOf(s tls.ConnectionState) []byte {
	if len(s.PeerCertificates) == 0 {
		return nil
	}
	key, _ := s.PeerCertificates[0].PublicKey.(ed25519.PublicKey)
	return key
}

// The listening station sends one of these bytes at the start of every connection except a join. The byte indicates whether the
// connection is accepted, because a TLS 1.3 client would otherwise not learn that its key was rejected.
const (
	accepted    = '+'
	fromRemoved = 'r'
	fromUnknown = 'u'
	notNow      = 'n'
)

var (
	errRemoved = errors.New("this station was removed from the cluster")
	errUnknown = errors.New("the peer does not recognize this station: it is in another cluster, or has not seen the join yet")
	errNotNow  = errors.New("the peer is starting or shutting down")

	refusals = map[byte]error{fromRemoved: errRemoved, fromUnknown: errUnknown, notNow: errNotNow}
)

// dial opens a connection for one protocol. The remote side must present the given key. If key is nil, any key is accepted.
func dial(ctx context.Context, own tls.Certificate, at, protocol string, key []byte) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	protocols := []string{protocol}
	if protocol == protoRPC || protocol == protoJoin { // the first connection to a station uses one of these two protocols
		protocols = append(protocols, protoIncompatible)
	}
	config := &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{own}, NextProtos: protocols,
		InsecureSkipVerify: true, //nolint:gosec // the key is compared instead
		VerifyConnection: func(s tls.ConnectionState) error {
			if key != nil && string(keyOf(s)) != string(key) {
				return errors.New("a different station is at this address")
			}
			return nil
		},
	}
	raw, err := (&net.Dialer{}).DialContext(ctx, "tcp", at)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(socket.New(raw), config)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close() // the handshake has already failed

		if len(protocols) > 1 && strings.HasSuffix(err.Error(), "no application protocol") { // crypto/tls does not export the alert's type
			err = errIncompatible(own.Leaf, nil, at)
		}
		return nil, err
	}
	if s := conn.ConnectionState(); s.NegotiatedProtocol == protoIncompatible {
		_ = conn.Close()
		return nil, errIncompatible(own.Leaf, s.PeerCertificates[0], at)
	}
	if protocol == protoJoin {
		return conn, nil
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) }) // fails only if conn is closed
	status := make([]byte, 1)
	_, err = conn.Read(status)
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		err = fmt.Errorf("the peer did not accept a %s connection: %w", protocol, err)
	} else {
		err = refusals[status[0]]
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

// port is the listener for connections from peers. Errors from closing a connection are ignored, because nothing more is sent on it.
type port struct {
	node *Node
	net.Listener
	tls             *tls.Config
	unauthenticated *unauthenticatedConns
	removed         sync.Map       // keys of removed stations that have tried to connect
	joinLog         rate.Sometimes // limits the log entries that unauthenticated clients can cause
	streams         *kernelside.Streams
	raftConns       chan net.Conn // incoming connections for the plugin

	mu    sync.Mutex
	conns map[*conn]struct{} // connections opened by members
}

// conn is a connection that a member has opened.
type conn struct {
	*tls.Conn
	port     *port
	key      []byte
	from     id.Station
	protocol string
}

func (c *conn) Close() error {
	c.port.mu.Lock()
	delete(c.port.conns, c)
	c.port.mu.Unlock()
	return c.Conn.Close()
}

func (n *Node) openPort(ln net.Listener) *port {
	p := &port{
		node:            n,
		Listener:        ln,
		unauthenticated: newUnauthenticatedConns(),
		joinLog:         rate.Sometimes{First: 10, Interval: time.Minute},
		streams:         kernelside.NewStreams(),
		raftConns:       make(chan net.Conn),
		conns:           map[*conn]struct{}{},
	}
	p.tls = &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{n.certificate}, ClientAuth: tls.RequireAnyClientCert,
		NextProtos: []string{protoForward, protoRPC, protoStream, n.me.raftProtocol(n.me.VoterID), protoJoin, protoIncompatible},

		SessionTicketsDisabled: true,
	}
	return p
}

// serve accepts connections until the port is closed.
func (p *port) serve() {
	for {
		raw, err := p.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil: // such as too many open files
			time.Sleep(10 * time.Millisecond)
			continue
		}
		known := p.unauthenticated.add(raw)
		p.node.tasks.Go(func() {
			defer known()
			p.handle(raw, known)
		})
	}
}

// handle serves one connection. It calls known once the remote side has shown that it is a member or knows the join token.
func (p *port) handle(raw net.Conn, known func()) {
	c := &conn{Conn: tls.Server(socket.New(raw), p.tls), port: p}
	ctx, cancel := context.WithTimeout(p.node.ctx, handshakeTimeout)
	err := c.HandshakeContext(ctx)
	cancel()
	s := c.ConnectionState()
	if err == nil && s.NegotiatedProtocol == protoJoin {
		p.node.serveJoin(c.Conn, known)
	}
	if err == nil && (s.NegotiatedProtocol == protoJoin || s.NegotiatedProtocol == protoIncompatible) {
		_ = c.Conn.Close()
		return
	}
	c.key, c.protocol = keyOf(s), s.NegotiatedProtocol
	from, member, removed := p.node.Registry.StationByKey(c.key)
	c.from = from.ID
	if err != nil || !member {
		p.reject(c, removed, err)
		return
	}
	known()
	p.mu.Lock()
	p.conns[c] = struct{}{}
	p.mu.Unlock()
	station := p.node.service.Load()
	if p.node.ctx.Err() != nil || p.node.leaving.Load() && c.carriesRequests() || c.protocol == protoForward && station == nil ||
		c.protocol == p.node.me.raftProtocol(p.node.me.VoterID) && p.node.mayVote(c.from) != nil {
		_, _ = c.Write([]byte{notNow}) // the peer will retry
		_ = c.Close()
		return
	}
	p.serveMember(c, station)
}

// reject tells a non-member why its connection was rejected, and closes the connection.
func (p *port) reject(c *conn, removed bool, err error) {
	why := []byte{fromUnknown}
	if removed {
		why = []byte{fromRemoved}
		if _, logged := p.removed.LoadOrStore(string(c.key), true); !logged {
			p.node.log.Warn("a station that was removed from the cluster is still running; stop it",
				"removed", c.from, "at", c.RemoteAddr())
		}
	}
	if err == nil {
		_, err = c.Write(why)
	}
	p.node.log.Debug("rejected a connection to the cluster port", "from", c.RemoteAddr(), "removed", removed, "error", err)
	_ = c.Conn.Close()
}

// carriesRequests reports whether the connection is used for requests. The peer is responsible for closing such connections.
func (c *conn) carriesRequests() bool { return c.protocol == protoForward || c.protocol == protoRPC }

// serveMember passes a member's connection to the handler for its protocol. That handler must close the connection.
func (p *port) serveMember(c *conn, station *Service) {
	if _, err := c.Write([]byte{accepted}); err != nil { // the peer's dial fails, and it retries
		_ = c.Close()
		return
	}
	switch c.protocol {
	case protoForward:
		_ = kernelside.ServePeer(c, p.streams, station.API) // the peer sees the error too, and reconnects
	case protoRPC:
		_ = kernelside.ServePeer(c, p.streams, p.node.peerHandler(c.from)) // likewise
	case protoStream:
		p.streams.Accept(c)
	default:
		select {
		case p.raftConns <- c:
		case <-p.node.ctx.Done():
			_ = c.Close()
		}
	}
}

// hasRequestConns reports whether any peer still has a connection for requests.
func (p *port) hasRequestConns() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		if c.carriesRequests() {
			return true
		}
	}
	return false
}

// closeRemoved closes the connections of stations that are no longer members.
func (p *port) closeRemoved() {
	p.close(func(c *conn) bool {
		_, member, _ := p.node.Registry.StationByKey(c.key)
		return !member
	})
}

// disconnect closes the incoming connections of one station, or of all stations if from is empty.
func (p *port) disconnect(from id.Station) {
	p.close(func(c *conn) bool { return from == "" || c.from == from })
}

func (p *port) close(which func(*conn) bool) {
	p.mu.Lock()
	conns := slices.Collect(maps.Keys(p.conns))
	p.mu.Unlock()
	for _, c := range conns {
		if which(c) {
			_ = c.Close()
		}
	}
}

// network connects the cluster plugins. It implements sdk/cluster.Network.
type network struct{ *port }

func (w network) Accept() (net.Conn, error) {
	select {
	case c := <-w.raftConns:
		return c, nil
	case <-w.node.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (w network) Close() error { return nil }

func (w network) Dial(ctx context.Context, voterID string) (net.Conn, error) {
	name, _, _ := strings.Cut(voterID, ".") // see registry.NewVoterID
	if err := w.node.mayVote(id.Station(name)); err != nil {
		return nil, err
	}
	return w.node.peer(id.Station(name)).dial(ctx, w.node.me.raftProtocol(voterID))
}
