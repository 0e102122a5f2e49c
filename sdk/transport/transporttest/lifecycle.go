package transporttest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/sdk/transport"
)

// within waits up to d for event. On timeout, it fails the test with the given message.
func (s *station) within(d time.Duration, event <-chan struct{}, message string) {
	s.Helper()
	select {
	case <-event:
	case <-time.After(d):
		s.Fatalf("%s", message)
	}
}

// drainCheckTime is how long a request stays in flight after shutdown starts. A transport that does not drain is expected to
// abort the request, or to return, within this time.
const drainCheckTime = 100 * time.Millisecond

// checkShutdown checks that, once the Serve context is done, a transport rejects new requests and lets those in flight finish.
func checkShutdown(s *station) {
	begun, held := make(chan struct{}), make(chan struct{})
	release := sync.OnceFunc(func() { close(held) })
	defer release()
	s.serve(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/objects/slow" {
			close(begun)
			<-held
		}
		_, _ = w.Write([]byte("whole"))
	})
	slow, other := s.client(), s.client()
	result := make(chan error, 1)
	go func() {
		got, err := s.get(slow, "/objects/slow")
		if err == nil && string(got.body) != "whole" {
			err = fmt.Errorf("status %d with the body %q", got.status, got.body)
		}
		result <- err
	}()
	s.within(waitTimeout, begun, "a request did not reach the station")
	s.stop()
	s.waitUntilRejected(other)
	select {
	case <-s.served:
		s.Fatalf("Serve returned while a request was in flight")
	case <-time.After(drainCheckTime):
	}
	release()
	if err := <-result; err != nil {
		s.Fatalf("a request in flight during shutdown did not complete: %v", err)
	}
	s.within(transport.DrainTime, s.served, "Serve did not return after the last response")
	if s.result != nil {
		s.Fatalf("after shutdown, Serve = %v, want nil", s.result)
	}
}

// waitUntilRejected waits until the client's requests fail.
func (s *station) waitUntilRejected(c http.RoundTripper) {
	s.Helper()
	for end := time.Now().Add(transport.DrainTime / 2); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if _, err := s.try(c, message{method: "GET", url: "/objects/late"}, time.Second); err != nil {
			return
		}
	}
	s.Fatalf("new requests are still served after shutdown started")
}

// checkShutdownDeadline checks that Serve returns in time even if a request never finishes.
func checkShutdownDeadline(s *station) {
	begun, held := make(chan struct{}), make(chan struct{})
	defer close(held)
	s.serve(func(_ http.ResponseWriter, r *http.Request) {
		close(begun)
		select {
		case <-held:
		case <-r.Context().Done(): // the station also gives up at this point
		}
	})
	c := s.client()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() { _, _ = s.send(ctx, c, message{method: "GET", url: "/objects/a"}) }()
	s.within(waitTimeout, begun, "a request did not reach the station")
	s.stop()
	limit := transport.DrainTime + time.Second // the kernel's own timeout
	if s.ln == nil {
		limit += waitTimeout // on the real clock, the machine may be busy
	}
	s.within(limit, s.served, "with a request still running, Serve did not return within DrainTime")
	if s.result != nil {
		s.Fatalf("after shutdown with an unfinished request, Serve = %v, want nil", s.result)
	}
}

// checkClientDisconnect checks that a request's context is canceled when its client disconnects.
func checkClientDisconnect(s *station) {
	begun, ended := make(chan struct{}), make(chan struct{})
	s.serve(func(_ http.ResponseWriter, r *http.Request) {
		close(begun)
		select {
		case <-r.Context().Done():
			close(ended)
		case <-time.After(2 * waitTimeout):
		}
	})
	ctx, leave := context.WithCancel(context.Background())
	defer leave()
	c := s.client()
	go func() { _, _ = s.send(ctx, c, message{method: "GET", url: "/objects/a"}) }()
	s.within(waitTimeout, begun, "a request did not reach the station")
	leave()
	s.within(waitTimeout, ended, "the request's context was not canceled when the client disconnected")
}

// checkStalledClients checks that clients that stall during a request or response do not delay other clients, and are
// disconnected within an hour.
func checkStalledClients(s *station) {
	large := make([]byte, min(1<<20, s.maxBody()))
	var running atomic.Int64
	s.serve(func(w http.ResponseWriter, r *http.Request) {
		running.Add(1)
		defer running.Add(-1)
		client := http.NewResponseController(w) // the station does the same; see transport.Transport
		_ = client.SetReadDeadline(time.Now().Add(time.Minute))
		body, err := io.ReadAll(r.Body)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		_ = client.SetWriteDeadline(time.Now().Add(time.Minute))
		_, _ = w.Write(body)
	})
	const all = 1 << 30
	var stalls []*stalling
	ctx, leave := context.WithCancel(context.Background())
	defer leave()
	for range 8 {
		stalls = append(stalls, &stalling{how: "sends nothing", reads: all}, &stalling{how: "sends 20 bytes", reads: all, writes: 20},
			&stalling{how: "sends half a request", reads: all, writes: len(large) / 2},
			&stalling{how: "reads nothing", writes: all}, &stalling{how: "reads half a response", reads: len(large) / 2, writes: all})
	}
	for _, st := range stalls {
		conn, err := s.ln.dial(ctx, "", "")
		if err != nil {
			s.Fatalf("the transport did not accept a connection: %v", err)
		}
		st.Conn = conn
		st.left = ctx.Done()
		context.AfterFunc(ctx, func() { _ = st.Conn.Close() }) // always returns nil
		c := s.clientOn(func(context.Context, string, string) (net.Conn, error) { return st, nil })
		go func() { _, _ = s.send(ctx, c, message{method: "POST", url: "/objects/a", body: large}) }()
	}
	time.Sleep(time.Second) // on the synctest clock; all clients have stalled by then
	began := time.Now()
	if _, err := s.get(s.client(), "/objects/a"); err != nil || time.Since(began) > time.Second {
		s.Errorf("with %d stalled clients, another client waited %v for its response (error: %v)", len(stalls), time.Since(began), err)
	}
	time.Sleep(time.Hour)
	if n := running.Load(); n > 0 {
		s.Errorf("%d requests from stalled clients are still in flight after an hour", n)
	}
	for _, st := range stalls[:5] {
		_ = st.SetReadDeadline(time.Now().Add(time.Second)) // always returns nil
		_, err := io.Copy(io.Discard, st.Conn)              // until the transport has closed the connection
		if errors.Is(err, os.ErrDeadlineExceeded) {
			s.Errorf("a client that %s is still connected after an hour", st.how)
		}
	}
}

// stalling is a client connection that silently stalls after a given number of bytes. Close does nothing, so that the suite
// can see whether the transport closes the connection.
type stalling struct {
	net.Conn
	how           string
	reads, writes int             // the bytes remaining before the connection stalls
	left          <-chan struct{} // closed when the client disconnects
}

func (*stalling) Close() error { return nil }

func (c *stalling) Read(b []byte) (int, error) {
	if c.reads == 0 {
		<-c.left
		return 0, net.ErrClosed
	}
	n, err := c.Conn.Read(b[:min(len(b), c.reads)])
	c.reads -= n
	return n, err
}

func (c *stalling) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b[:min(len(b), c.writes)])
	c.writes -= n
	if err == nil && n < len(b) {
		<-c.left
		err = net.ErrClosed
	}
	return n, err
}

// checkFailedListener checks that Serve returns an error if its listener fails.
func checkFailedListener(s *station) {
	_ = s.ln.Close()
	s.serve(echo)
	s.within(waitTimeout, s.served, "Serve did not return after its listener failed")
	if s.result == nil {
		s.Fatalf("Serve = nil after its listener failed, want an error")
	}
}

// checkSocketFile checks that the transport does not remove the Unix socket file, which belongs to the kernel.
func checkSocketFile(s *station) {
	dir, err := os.MkdirTemp("", "transport") // the path from t.TempDir can be too long for a socket
	if err != nil {
		s.Fatal(err)
	}
	defer os.RemoveAll(dir) //nolint:errcheck // a temporary folder
	name := filepath.Join(dir, "s")
	ln, err := net.ListenUnix("unix", &net.UnixAddr{Name: name, Net: "unix"})
	if err != nil {
		s.Fatal(err)
	}
	ln.SetUnlinkOnClose(false) // as the SDK does
	s.serveOn(ln, echo)
	c := s.clientOn(func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", name)
	})
	if _, err := s.get(c, "/objects/a"); err != nil {
		s.Fatalf("request over a Unix socket: %v", err)
	}
	s.stop()
	s.within(transport.DrainTime+waitTimeout, s.served, "Serve did not return")
	if _, err := os.Stat(name); err != nil {
		s.Fatalf("Serve removed the socket file, which belongs to the kernel: %v", err)
	}
}
