// Package transporttest provides the conformance suite for transport plugins. It checks that requests and responses
// arrive intact and at the right client, that slow clients do no harm, and that the transport shuts down cleanly.
//
//	func TestContract(t *testing.T) {
//		transporttest.Run(t, transporttest.Harness{
//			New:    func() transport.Transport { return newTransport() },
//			Client: func(dial transporttest.Dial) http.RoundTripper { return &http.Transport{DialContext: dial} },
//		})
//	}
package transporttest

import (
	"context"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/transport"
)

// Harness describes the transport under test and the limits of its protocol.
type Harness struct {
	// New returns an unconfigured transport.
	New func() transport.Transport

	// Options holds the options passed to Configure.
	Options map[string]string

	// Client returns a new client for the transport's protocol. The client connects with dial, which is nil if there is
	// no listener. The client must close its connection when a request's context is done:
	//
	//	context.AfterFunc(r.Context(), func() { conn.Close() })
	Client func(dial Dial) http.RoundTripper

	// NoListener indicates that the transport needs no `listen` setting because clients reach it another way, such as
	// through a broker. The suite then skips the connection checks.
	NoListener bool

	// Scheme is the URL scheme of the requests. Empty means "http". With "https", requests must have their TLS field set.
	Scheme string

	// MaxBody is the protocol's size limit for a request or response body, in bytes. Zero means 8 MiB, which is a
	// station's default limit.
	MaxBody int
}

// Dial connects to the transport under test. The network and address arguments are ignored; they exist so that a Dial can
// be used as an http.Transport's DialContext.
type Dial func(ctx context.Context, network, address string) (net.Conn, error)

// Run runs the suite against the transport that h describes.
//
// A transport with a listener runs in a testing/synctest bubble, with a fake clock and in-memory connections. If the
// transport leaks goroutines, synctest fails the test and prints their stacks. If the transport holds a lock while waiting
// for a client, the fake clock stops advancing; run the test with -timeout to see where the transport is blocked.
func Run(t *testing.T, h Harness) {
	for _, r := range requirements {
		if h.NoListener && r.where != everywhere {
			continue
		}
		t.Run(r.name, func(t *testing.T) { r.run(t, h, r.check) })
	}
}

// environment determines where a check runs.
type environment int

const (
	everywhere environment = iota
	onListener             // needs a listener; runs in a synctest bubble
	onSocket               // needs a listener; uses a real socket and the real clock
)

// requirement is one rule of the transport contract, with the check that tests it.
type requirement struct {
	name  string
	check func(s *station)
	where environment
}

// run runs check in the environment that r needs.
func (r requirement) run(t *testing.T, h Harness, check func(*station)) {
	if h.NoListener || r.where == onSocket {
		(&station{TB: t, h: h}).run(check)
		return
	}
	synctest.Test(t, func(t *testing.T) { (&station{TB: t, h: h, ln: newPipes()}).run(check) })
}

var requirements = []requirement{
	{"Plugin", checkPlugin, everywhere},
	{"Requests", checkRequests, everywhere},
	{"TLS", checkTLS, everywhere},
	{"RemoteAddr", checkRemoteAddr, onSocket},
	{"Responses", checkResponses, everywhere},
	{"Bodies", checkBodies, everywhere},
	{"ManyClients", checkManyClients, everywhere},
	{"AbortedResponses", checkAbortedResponses, everywhere},
	{"Shutdown", checkShutdown, everywhere},
	{"ShutdownDeadline", checkShutdownDeadline, everywhere},
	{"ClientDisconnect", checkClientDisconnect, onListener},
	{"StalledClients", checkStalledClients, onListener},
	{"FailedListener", checkFailedListener, onListener},
	{"SocketFile", checkSocketFile, onSocket},
}

// waitTimeout is the timeout for events that should happen immediately.
const waitTimeout = 30 * time.Second

// station runs transports and clients for one check.
type station struct {
	testing.TB
	h       Harness
	ln      *pipes // nil without a listener
	clients []http.RoundTripper
	stop    context.CancelFunc
	served  chan struct{} // closed when Serve has returned
	result  error         // what Serve returned
}

func (s *station) run(check func(*station)) {
	defer s.close()
	check(s)
}

func (s *station) config() plugin.Config {
	return plugin.Config{Station: "here", Boot: 1, Options: s.h.Options}
}

// configured returns a transport that is ready to serve.
func (s *station) configured() transport.Transport {
	s.Helper()
	tr := s.h.New()
	if err := tr.Configure(s.Context(), s.config()); err != nil {
		s.Fatalf("Configure: %v", err)
	}
	return tr
}

// serve starts a new transport with h as its handler.
func (s *station) serve(h http.HandlerFunc) {
	s.Helper()
	if s.ln != nil {
		s.serveOn(s.ln, h)
		return
	}
	const ready = "/objects/ready" // without a listener, early requests may be lost
	s.serveOn(nil, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != ready {
			h(w, r)
		}
	})
	c := s.client()
	for wait := 100 * time.Millisecond; ; wait *= 2 {
		_, err := s.try(c, message{method: "GET", url: ready}, wait)
		if err == nil {
			return
		}
		if wait > waitTimeout {
			s.Fatalf("the transport did not start serving: %v", err)
		}
	}
}

func (s *station) serveOn(ln net.Listener, h http.HandlerFunc) {
	s.Helper()
	tr := s.configured()
	ctx, cancel := context.WithCancel(context.Background())
	s.stop, s.served = cancel, make(chan struct{})
	go func() {
		defer close(s.served)
		s.result = tr.Serve(ctx, ln, transport.WithHostNames(h, noHostNames))
		_ = tr.Close(context.WithoutCancel(ctx)) // checkPlugin reports this error
	}()
}

func noHostNames(context.Context) ([]string, error) { return nil, nil }

// client returns a new client.
func (s *station) client() http.RoundTripper {
	if s.ln == nil {
		return s.clientOn(nil)
	}
	return s.clientOn(s.ln.dial)
}

func (s *station) clientOn(dial Dial) http.RoundTripper {
	c := s.h.Client(dial)
	s.clients = append(s.clients, c)
	return c
}

// close stops the clients and the transport that a check started.
func (s *station) close() {
	for _, c := range s.clients {
		(&http.Client{Transport: c}).CloseIdleConnections()
	}
	if s.stop != nil {
		s.stop()
		select {
		case <-s.served:
		case <-time.After(transport.DrainTime + waitTimeout): // checkShutdownDeadline reports this
		}
	}
	if s.ln != nil {
		_ = s.ln.Close()
		time.Sleep(time.Hour) // on the synctest clock; lets the remaining timeouts expire
	}
}
