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

	"github.com/dbbasic/station/sdk/socket"
)

const piece = 64 << 10 // bytes that are written at once

// metered is a connection that counts what would be calls of the system.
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

// TestCallsOfTheSystem: a request costs one read and one write of its connection, with a
// body too, and no deadline.
func TestCallsOfTheSystem(t *testing.T) {
	for _, request := range []string{request, "POST /objects/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\n1"} {
		synctest.Test(t, func(t *testing.T) {
			ln := &pipes{conns: make(chan net.Conn), done: make(chan struct{})}
			srv := newServer(slog.New(slog.DiscardHandler), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				time.Sleep(restTime / 2)
				hello(w, r)
			}))
			go func() { _ = srv.Serve(limitConns(ln, 1)) }()
			client, server := net.Pipe()
			c := &metered{Conn: server}
			ln.conns <- c
			const n = 100 // for 5 s, within which no deadline passes
			for range n {
				go func() { _, _ = io.WriteString(client, request) }()
				readAnswer(t, client)
			}
			synctest.Wait()
			if got := c.reads.Load(); got != n+1 { // one waits for the next request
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

// TestDeadlinesOfOneRequest: what a request or an answer may take does not depend on what
// its connection did before.
func TestDeadlinesOfOneRequest(t *testing.T) {
	inTime(t, nil, hello, func(t *testing.T, dial func() net.Conn, _ func() time.Duration) {
		const begin, rest = "GET /objects/a HTTP/1.1\r\nHost:", " localhost\r\n\r\n"
		conn := dial()
		defer func() { _ = conn.Close() }()
		for range 5 { // each begins in the time of the one before
			if _, err := io.WriteString(conn, begin); err != nil {
				t.Fatal(err)
			}
			time.Sleep(headerTime - time.Second)
			if _, err := io.WriteString(conn, rest); err != nil {
				t.Fatal(err)
			}
			time.Sleep(graceTime - time.Second) // before it takes the answer
			if got, _ := readAnswer(t, conn); got.body != "hello" {
				t.Errorf("got %d %q", got.StatusCode, got.body)
			}
		}
		if _, err := io.WriteString(conn, begin+rest); err != nil {
			t.Fatal(err)
		}
		time.Sleep(allowance(4096) + lastTime + time.Millisecond) // more than the answer has bytes
		if n, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("after %v an answer still came: %d bytes, %v", graceTime, n, err)
		}
	})
}

// TestSlowClients: who takes bytes at twice minRate keeps the connection where the system has
// megabytes for it, and who takes none loses it. The system's buffers are what this is about,
// so that it takes the time of a piece.
func TestSlowClients(t *testing.T) {
	t.Parallel()
	for name, rate := range map[string]int{"slow": 2 * minRate, "silent": 0} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, client := connect(t)
			c := newConn(server, limitConns(nil, 1))
			system := c.bytes.(*socket.Conn)
			for taken := 1; taken > 0; time.Sleep(50 * time.Millisecond) { // in which the client's takes what it can
				taken = 0
				for n := 1; n > 0; taken += n {
					var err error
					if n, err = system.WriteSome(make([]byte, piece)); err != nil {
						t.Fatal(err)
					}
				}
			}
			written := make(chan error, 1)
			go func() {
				_, err := c.Write(make([]byte, piece))
				for rate == 0 && err == nil { // the system found room for it after all
					_, err = c.Write(make([]byte, piece))
				}
				written <- err
			}()
			late := time.After(time.Minute)
			for second := time.NewTicker(time.Second); ; {
				select {
				case <-second.C:
					if _, err := io.ReadFull(client, make([]byte, rate)); err != nil {
						t.Fatal(err)
					}
				case err := <-written:
					if isTimeout(err) != (rate == 0) || err != nil && rate > 0 {
						t.Errorf("a piece for a client that takes %d bytes a second: %v", rate, err)
					}
					return
				case <-late:
					t.Fatalf("after a minute a client that takes %d bytes a second is still waited for", rate)
				}
			}
		})
	}
}

// connect gives the two ends of a connection of the system.
func connect(t *testing.T) (server, client net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }()
	if client, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if server, err = ln.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return server, client
}

// TestReaderGone: what looks for a client that has gone away ends soon, also where that
// came before the look began; and one that asks for more meanwhile gets it.
func TestReaderGone(t *testing.T) {
	var following atomic.Int64
	station := func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("tail") {
			defer following.Add(-1)
			following.Add(1)
			_ = http.NewResponseController(w).Flush() // the client is gone where it fails
			<-r.Context().Done()
			return
		}
		time.Sleep(time.Second)
		hello(w, r)
	}
	inTime(t, nil, station, func(t *testing.T, dial func() net.Conn, _ func() time.Duration) {
		for _, stays := range []time.Duration{0, time.Minute} {
			conn := dial()
			_, _ = io.WriteString(conn, strings.Replace(request, "/a", "/a?tail=true", 1))
			go func() { _, _ = io.Copy(io.Discard, conn) }()
			synctest.Wait()
			if following.Load() != 1 {
				t.Fatal("nothing follows")
			}
			time.Sleep(stays)
			_ = conn.Close()
			time.Sleep(2*restTime + time.Millisecond)
			synctest.Wait()
			if n := following.Load(); n != 0 {
				t.Errorf("%v after its client had gone, which stayed %v, a tail still follows", 2*restTime, stays)
			}
		}
		conn := dial()
		defer func() { _ = conn.Close() }()
		go func() {
			for _, pause := range []time.Duration{0, restTime / 2, 4 * restTime} { // one while the read rests, one when it does no more
				time.Sleep(pause)
				_, _ = io.WriteString(conn, request)
			}
		}()
		for range 3 {
			if got, _ := readAnswer(t, conn); got.body != "hello" {
				t.Errorf("got %d %q", got.StatusCode, got.body)
			}
		}
	})
}

// TestReadAfterClose: a read that looks for the client's end and begins behind Close does
// not rest, since nothing looks at those of a connection that is closed.
func TestReadAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		defer func() { _ = client.Close() }()
		l := limitConns(nil, 1)
		l.slots <- struct{}{}
		c := l.track(server, netip.Addr{})
		c.state(http.StateActive)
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
				t.Error("a connection that is closed gives bytes")
			}
		case <-time.After(time.Hour):
			t.Error("a read of a connection that is closed rests for ever")
			_ = c.SetReadDeadline(time.Now())
		}
	})
}
