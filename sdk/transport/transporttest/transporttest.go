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
	// no listener. It must close its connection when a request's context is done: context.AfterFunc(r.Context(), func()
	// { conn.Close() }).
	Client func(dial Dial) http.RoundTripper

	// NoListener indicates that the transport needs no `listen` setting because clients reach it another way, such as
	// through a broker. The suite then skips the connection checks.
	NoListener bool

	// Scheme is the URL scheme of the requests. Empty means "http".
	Scheme string

	// MaxBody is the protocol's size limit for a request or response body, in bytes. Zero means 8 MiB, the default
	// limit of a station.
	MaxBody int
}

// Dial connects to the transport under test. It ignores the network and the address, so that
// it can be the DialContext of an http.Transport.
type Dial func(ctx context.Context, network, address string) (net.Conn, error)

// Run runs the suite against the transport that h describes.
//
// A transport with a listener runs in a testing/synctest bubble, with a fake clock and in-memory connections. If it
// leaks goroutines, synctest fails the test and prints their stacks. If it holds a lock while waiting for a client, the
// fake clock stops advancing; run the test with -timeout to see where it is blocked.
func Run(t *testing.T, h Harness) {
	for _, l := range laws {
		if h.NoListener && l.where != everywhere {
			continue
		}
		t.Run(l.name, func(t *testing.T) { l.at(t, h, l.check) })
	}
}

// place is the environment in which a check runs.
type place int

const (
	everywhere place = iota
	onListener       // needs a listener; runs in a synctest bubble
	onSocket         // needs a listener; uses a real socket and the real clock
)

// law is one requirement of the transport contract.
type law struct {
	name  string
	check func(s *station)
	where place
}

// at runs check in the environment that l requires.
func (l law) at(t *testing.T, h Harness, check func(*station)) {
	if h.NoListener || l.where == onSocket {
		(&station{TB: t, h: h}).run(check)
		return
	}
	synctest.Test(t, func(t *testing.T) { (&station{TB: t, h: h, ln: newPipes()}).run(check) })
}

var laws = []law{
	{"Plugin", checkPlugin, everywhere},
	{"Requests", checkRequests, everywhere},
	{"Answers", checkAnswers, everywhere},
	{"Bodies", checkBodies, everywhere},
	{"ManyClients", checkManyClients, everywhere},
	{"BrokenAnswers", checkBrokenAnswers, everywhere},
	{"End", checkEnd, everywhere},
	{"EndInTime", checkEndInTime, everywhere},
	{"ClientGone", checkClientGone, onListener},
	{"StalledClients", checkStalledClients, onListener},
	{"FailedListener", checkFailedListener, onListener},
	{"SocketFile", checkSocketFile, onSocket},
}

// patience is the timeout for events that should happen immediately.
const patience = 30 * time.Second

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
		if wait > patience {
			s.Fatalf("the transport does not serve: %v", err)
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
		s.result = tr.Serve(ctx, ln, h)
		_ = tr.Close(context.WithoutCancel(ctx)) // checkPlugin reports this error
	}()
}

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
		case <-time.After(transport.DrainTime + patience): // checkEndInTime reports this
		}
	}
	if s.ln != nil {
		_ = s.ln.Close()
		time.Sleep(time.Hour) // on the synctest clock; lets the remaining timeouts expire
	}
}
