package transporthttp

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const piece = 64 << 10 // bytes per write

// metered is a connection that counts the operations that would be system calls.
type metered struct {
	net.Conn
	reads, writes, deadlines atomic.Int64
}

func (c *metered) Read(b []byte) (int, error)  { c.reads.Add(1); return c.Conn.Read(b) }
func (c *metered) Write(b []byte) (int, error) { c.writes.Add(1); return c.Conn.Write(b) }
func (c *metered) SetReadDeadline(t time.Time) error {
	c.deadlines.Add(1)
	return c.Conn.SetReadDeadline(t)
}
func (c *metered) SetWriteDeadline(t time.Time) error {
	c.deadlines.Add(1)
	return c.Conn.SetWriteDeadline(t)
}

// TestSystemCalls checks that a request, with or without a body, costs one read, one write and no deadline update.
func TestSystemCalls(t *testing.T) {
	for _, request := range []string{request, "POST /objects/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\n1"} {
		synctest.Test(t, func(t *testing.T) {
			ln := &pipes{conns: make(chan net.Conn), done: make(chan struct{})}
			srv := newServer(slog.New(slog.DiscardHandler), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				time.Sleep(parkTime / 2)
				hello(w, r)
			}))
			go func() { _ = srv.Serve(limitConns(ln, 1)) }()
			client, server := net.Pipe()
			c := &metered{Conn: server}
			ln.conns <- c
			const n = 100 // takes 5 s, which is shorter than any deadline
			for range n {
				go func() { _, _ = io.WriteString(client, request) }()
				readResponse(t, client)
			}
			synctest.Wait()
			if got := c.reads.Load(); got != n+1 { // the extra read waits for the next request
				t.Errorf("%d requests %.4q cost %d reads", n, request, got)
			}
			if got := c.writes.Load(); got != n {
				t.Errorf("%d requests %.4q cost %d writes", n, request, got)
			}
			if got := c.deadlines.Load(); got > 2 {
				t.Errorf("%d requests %.4q moved %d deadlines", n, request, got)
			}
			_ = client.Close()
			_ = srv.Close()
		})
	}
}

// TestDeadlinesArePerRequest checks that the time allowed for a request or response does not depend on the connection's earlier
// requests.
func TestDeadlinesArePerRequest(t *testing.T) {
	withTransport(t, nil, hello, func(t *testing.T, dial func() net.Conn, _ func() time.Duration) {
		const begin, rest = "GET /objects/a HTTP/1.1\r\nHost:", " localhost\r\n\r\n"
		conn := dial()
		defer func() { _ = conn.Close() }()
		for range 5 { // each request starts before the previous deadline expires
			if _, err := io.WriteString(conn, begin); err != nil {
				t.Fatal(err)
			}
			time.Sleep(headerTime - time.Second)
			if _, err := io.WriteString(conn, rest); err != nil {
				t.Fatal(err)
			}
			time.Sleep(graceTime - time.Second) // delay reading the response
			if got, _ := readResponse(t, conn); got.body != "hello" {
				t.Errorf("got %d %q", got.StatusCode, got.body)
			}
		}
		if _, err := io.WriteString(conn, begin+rest); err != nil {
			t.Fatal(err)
		}
		time.Sleep(allowance(4096) + lastTime + time.Millisecond) // the response is smaller than 4096 bytes
		if n, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("the response still arrived after %v: %d bytes, %v", graceTime, n, err)
		}
	})
}

// TestClientDisconnect checks that a disconnect is detected promptly, even if it happens while the background read is parked, and that
// requests that arrive during a response are still served.
func TestClientDisconnect(t *testing.T) {
	var following atomic.Int64
	station := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("tail") {
			defer following.Add(-1)
			following.Add(1)
			_ = http.NewResponseController(w).Flush() // fails only if the client has disconnected
			<-r.Context().Done()
			return
		}
		time.Sleep(time.Second)
		hello(w, r)
	}
	withTransport(t, nil, station, func(t *testing.T, dial func() net.Conn, _ func() time.Duration) {
		for _, stays := range []time.Duration{0, time.Minute} {
			conn := dial()
			_, _ = io.WriteString(conn, strings.Replace(request, "/a", "/a?tail=true", 1))
			go func() { _, _ = io.Copy(io.Discard, conn) }()
			synctest.Wait()
			if following.Load() != 1 {
				t.Fatal("the handler did not start")
			}
			time.Sleep(stays)
			_ = conn.Close()
			time.Sleep(2*parkTime + time.Millisecond)
			synctest.Wait()
			if n := following.Load(); n != 0 {
				t.Errorf("the handler is still running %v after a disconnect (the client stayed for %v)", 2*parkTime, stays)
			}
		}
		conn := dial()
		defer func() { _ = conn.Close() }()
		go func() {
			for _, pause := range []time.Duration{0, parkTime / 2, 4 * parkTime} { // during and after the parked read
				time.Sleep(pause)
				_, _ = io.WriteString(conn, request)
			}
		}()
		for range 3 {
			if got, _ := readResponse(t, conn); got.body != "hello" {
				t.Errorf("got %d %q", got.StatusCode, got.body)
			}
		}
	})
}

// TestReadAfterClose checks that a background read that starts after Close does not park, because closed connections are no longer
// scanned.
func TestReadAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		defer func() { _ = client.Close() }()
		l := limitConns(nil, 1)
		l.slots <- struct{}{}
		c := l.track(server, netip.Addr{})
		trackState(c, http.StateActive)
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		failed := make(chan error, 1)
		go func() {
			_, err := c.Read(make([]byte, 1))
			failed <- err
		}()
		select {
		case err := <-failed:
			if err == nil {
				t.Error("Read on a closed connection succeeded")
			}
		case <-time.After(time.Hour):
			t.Error("Read on a closed connection blocks forever")
			_ = c.SetReadDeadline(time.Now())
		}
	})
}
