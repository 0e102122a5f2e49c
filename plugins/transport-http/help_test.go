package transporthttp

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/plugin"
)

const request = "GET /objects/a HTTP/1.1\r\nHost: localhost\r\n\r\n"

// hello is a station handler that responds immediately.
func hello(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "hello") }

// pipes is an in-memory listener for tests that use synctest's clock.
type pipes struct {
	conns chan net.Conn
	once  sync.Once
	done  chan struct{}
}

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.done:
		return nil, net.ErrClosed
	}
}
func (p *pipes) Close() error { p.once.Do(func() { close(p.done) }); return nil }
func (*pipes) Addr() net.Addr { return &net.UnixAddr{Name: "pipe", Net: "unix"} }

func (p *pipes) dial() net.Conn {
	client, server := net.Pipe()
	p.conns <- server
	return client
}

// withTransport runs f in a synctest bubble, with a transport that serves the station handler. f can call end to stop
// the transport; end returns how long the shutdown took.
func withTransport(
	t *testing.T, options map[string]string, station http.HandlerFunc, f func(t *testing.T, dial func() net.Conn, end func() time.Duration),
) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		tr := New(slog.New(slog.DiscardHandler), "test")
		if err := tr.Configure(t.Context(), plugin.Config{Station: "here", Options: options}); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		ln := &pipes{conns: make(chan net.Conn), done: make(chan struct{})}
		done := make(chan error, 1)
		go func() { done <- tr.Serve(ctx, ln, station) }()
		end := sync.OnceValue(func() time.Duration {
			start := time.Now()
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
			return time.Since(start)
		})
		f(t, ln.dial, end)
		end()
	})
}

// fullResponse is a response whose body has been read.
type fullResponse struct {
	*http.Response
	body string
}

// readResponse reads one response and returns it along with the time that the read took.
func readResponse(t *testing.T, conn net.Conn) (fullResponse, time.Duration) {
	t.Helper()
	start := time.Now()
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return fullResponse{res, string(body)}, time.Since(start)
}
