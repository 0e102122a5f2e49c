package transportrpc

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/internal/pluginrpc"
)

// connectedServer starts an HTTP server that reaches station through the RPC layer, as a transport does.
func connectedServer(t *testing.T, station http.HandlerFunc) *httptest.Server {
	t.Helper()
	srv := httptest.NewServer(connect(t, station))
	t.Cleanup(srv.Close) // runs before the RPC layer is closed
	return srv
}

// connect returns a Handler that reaches station through a link and streams.
func connect(t testing.TB, station http.Handler) *Handler {
	t.Helper()
	return connectThrough(t, station, func(ln net.Listener) net.Listener { return ln })
}

func connectThrough(t testing.TB, station http.Handler, wrap func(net.Listener) net.Listener) *Handler {
	t.Helper()
	if strings.HasPrefix(t.Name(), "TestBetweenStations") {
		station = forwardTo(t, station)
	}
	kernel, file, err := pluginrpc.NewLink()
	if err != nil {
		t.Fatal(err)
	}
	plugin, err := pluginrpc.OpenLink(file)
	if err != nil {
		t.Fatal(err)
	}
	socket := filepath.Join(t.TempDir(), "s")
	ln, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: socket})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	streams := NewStreams()
	go streams.accept(wrap(ln))
	go func() { ended <- Serve(kernel, streams, station) }()
	t.Cleanup(func() {
		_ = ln.Close()
		_ = plugin.Close()
		select {
		case err := <-ended:
			if err == nil {
				t.Error("the kernel's side stopped without an error")
			}
		case <-time.After(time.Minute):
			t.Error("the kernel's side kept serving after the link was closed")
		}
	})
	return NewHandler(plugin, dialTo("unix", socket))
}

func dialTo(network, address string) func(context.Context) (net.Conn, error) {
	return func(ctx context.Context) (net.Conn, error) { return (&net.Dialer{}).DialContext(ctx, network, address) }
}

func random(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return b
}

// sizes lists body sizes above and below the frame limit.
var sizes = []int{0, 1, inFrame - 1, inFrame, inFrame + 1, 5 << 20}

// TestBodiesArrive checks that bodies arrive intact, whether they use a frame or a stream.
func TestBodiesArrive(t *testing.T) {
	srv := connectedServer(t, func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		w.Header().Set("X-Length", fmt.Sprint(r.ContentLength))
		if r.URL.Query().Has("length") {
			w.Header().Set("Content-Length", fmt.Sprint(len(body)))
		}
		w.WriteHeader(http.StatusAccepted)
		_, _ = w.Write(body) // the client detects any failure
	})
	for _, size := range sizes {
		for _, query := range []string{"", "?length"} {
			for _, chunked := range []bool{false, true} {
				sent := random(size)
				req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, srv.URL+"/a"+query, bytes.NewReader(sent))
				if err != nil {
					t.Fatal(err)
				}
				length := fmt.Sprint(size)
				if chunked {
					req.ContentLength, length = -1, "-1"
				}
				res, err := srv.Client().Do(req)
				if err != nil {
					t.Fatalf("%d bytes%s, chunked %t: %v", size, query, chunked, err)
				}
				got, err := io.ReadAll(res.Body)
				_ = res.Body.Close()
				gotLength := res.Header.Get("X-Length")
				if err != nil || !bytes.Equal(got, sent) || res.StatusCode != http.StatusAccepted || size > 0 && gotLength != length {
					t.Errorf("%d bytes%s, chunked %t: got %d bytes, status %d, length %s, %v; want an echo with status 202",
						size, query, chunked, len(got), res.StatusCode, gotLength, err)
				}
			}
		}
	}
}

// TestRequestArrives checks that the kernel's handler sees the same request as the transport's handler.
func TestRequestArrives(t *testing.T) {
	type seen struct{ method, uri, url, host, proto, remote, header string }
	see := func(r *http.Request) seen {
		return seen{r.Method, r.RequestURI, fmt.Sprintf("%#v", *r.URL), r.Host, r.Proto, r.RemoteAddr, fmt.Sprint(r.Header)}
	}
	var got seen
	srv := connectedServer(t, func(_ http.ResponseWriter, r *http.Request) { got = see(r) })
	forward := srv.Config.Handler
	var want seen
	srv.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		want = see(r)
		forward.ServeHTTP(w, r)
	})
	for _, text := range []string{
		"GET /objects/a%2Fb?x=1&x=%zz HTTP/1.1\r\nHost: a.example:80\r\nX-Two: 1\r\nX-Two: 2\r\nX-Empty:\r\n\r\n",
		"GET http://other.example/a HTTP/1.1\r\nHost: a.example\r\n\r\n",
		"DELETE /a HTTP/1.0\r\n\r\n",
		"OPTIONS * HTTP/1.1\r\nHost: a\r\n\r\n",
		"CONNECT a.example:443 HTTP/1.1\r\nHost: a.example:443\r\n\r\n",
	} {
		conn, err := net.Dial("tcp", srv.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
		if b := make([]byte, 64); !strings.HasPrefix(string(read(t, conn, b)), "HTTP/1.") {
			t.Errorf("request %q: got %q, want an HTTP response", text, b)
		}
		_ = conn.Close()
		if got != want {
			t.Errorf("request %q:\ngot  %+v\nwant %+v", text, got, want)
		}
	}
}

func read(t *testing.T, conn net.Conn, b []byte) []byte {
	t.Helper()
	_ = conn.SetReadDeadline(time.Now().Add(time.Minute)) // if this fails, the read will fail too
	n, err := conn.Read(b)
	if err != nil {
		t.Fatal(err)
	}
	return b[:n]
}

// TestAbortedResponses checks that an aborted response never looks complete.
func TestAbortedResponses(t *testing.T) {
	for _, size := range sizes {
		srv := connectedServer(t, func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write(make([]byte, size)) // the client detects any failure
			panic(http.ErrAbortHandler)
		})
		res, err := srv.Client().Get(srv.URL)
		if err == nil {
			_, err = io.Copy(io.Discard, res.Body)
			_ = res.Body.Close()
		}
		if err == nil {
			t.Errorf("a response aborted after %d bytes looks complete", size)
		}
	}
}

// TestPathForLogs checks that the redacted path reaches the transport for small, streamed and aborted responses.
func TestPathForLogs(t *testing.T) {
	for _, size := range sizes {
		for _, aborts := range []bool{false, true} {
			h := connect(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				r.Pattern = "/reset/…"
				_, _ = w.Write(make([]byte, size)) // the client detects any failure
				if aborts {
					panic(http.ErrAbortHandler)
				}
			}))
			r := httptest.NewRequest(http.MethodGet, "/reset/token", http.NoBody)
			func() {
				defer func() { _ = recover() }() // an aborted response panics
				h.ServeHTTP(httptest.NewRecorder(), r)
			}()
			if r.Pattern != "/reset/…" {
				t.Errorf("response of %d bytes, aborted = %t: got Pattern %q, want the redacted path", size, aborts, r.Pattern)
			}
		}
	}
}

// TestAbortWithUnreadBody checks that a response is aborted immediately even if the request body was never read.
func TestAbortWithUnreadBody(t *testing.T) {
	srv := connectedServer(t, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(make([]byte, inFrame+1)) // the client detects any failure
		panic(http.ErrAbortHandler)
	})
	srv.Client().Timeout = streamTimeout - time.Second
	res, err := srv.Client().Post(srv.URL, "", bytes.NewReader(make([]byte, inFrame+1)))
	if err == nil {
		_, err = io.Copy(io.Discard, res.Body)
		_ = res.Body.Close()
	}
	if ne, ok := errors.AsType[net.Error](err); err == nil || ok && ne.Timeout() {
		t.Errorf("got %v, want an error other than a timeout", err)
	}
}

// TestAbortWithPartialBody checks that a response is aborted immediately even if the client is still sending its body.
func TestAbortWithPartialBody(t *testing.T) {
	for _, c := range []struct{ wanted, sent int }{{0, 0}, {4, 0}, {4, inFrame + 1}} {
		srv := connectedServer(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.ReadFull(r.Body, make([]byte, c.wanted)) // the client detects any failure
			_, _ = w.Write(make([]byte, c.sent))
			panic(http.ErrAbortHandler)
		})
		conn, err := net.Dial("tcp", srv.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := fmt.Fprintf(conn, "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\nhalf", 100_000); err != nil {
			t.Fatal(err)
		}
		_ = conn.SetReadDeadline(time.Now().Add(streamTimeout - time.Second)) // if this fails, the read will fail too
		if n, err := io.Copy(io.Discard, conn); n > 0 && c.sent == 0 || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%+v: got %d bytes, %v; want the connection to be aborted", c, n, err)
		}
		_ = conn.Close()
	}
}

// TestStreamingResponse checks that flushed data reaches the client while the handler runs, and that a disconnect
// cancels the handler.
func TestStreamingResponse(t *testing.T) {
	next, gone := make(chan struct{}), make(chan struct{})
	srv := connectedServer(t, func(w http.ResponseWriter, r *http.Request) {
		for i := range 3 {
			fmt.Fprintf(w, "event %d\n", i)
			if err := http.NewResponseController(w).Flush(); err != nil {
				t.Error(err)
			}
			<-next
		}
		<-r.Context().Done()
		close(gone)
	})
	ctx, leave := context.WithCancel(t.Context())
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, srv.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	res, err := srv.Client().Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close() //nolint:errcheck // the response is abandoned
	b := make([]byte, len("event 0\n"))
	for i := range 3 {
		if _, err := io.ReadFull(res.Body, b); err != nil || string(b) != fmt.Sprintf("event %d\n", i) {
			t.Fatalf("event %d: got %q, %v", i, b, err)
		}
		next <- struct{}{}
	}
	leave()
	within(t, gone, "the handler was not canceled when the client disconnected")
}

func within(t *testing.T, c <-chan struct{}, problem string) {
	t.Helper()
	select {
	case <-c:
	case <-time.After(time.Minute):
		t.Fatal(problem)
	}
}

// TestClientDisconnects checks that the request's context is canceled if the client disconnects before the response.
func TestClientDisconnects(t *testing.T) {
	begun, gone := make(chan struct{}), make(chan struct{})
	srv := connectedServer(t, func(_ http.ResponseWriter, r *http.Request) {
		close(begun)
		<-r.Context().Done()
		close(gone)
	})
	ctx, leave := context.WithCancel(t.Context())
	go func() {
		<-begun
		leave()
	}()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, srv.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	if res, err := srv.Client().Do(req); err == nil {
		_ = res.Body.Close()
		t.Error("a canceled request got a response")
	}
	within(t, gone, "the handler was not canceled when the client disconnected")
}

// watched is a listener whose first Accept fails. The listener signals each time an accepted connection is closed.
type watched struct {
	net.Listener
	fails  sync.Once
	closed chan struct{}
}

func (l *watched) Accept() (conn net.Conn, err error) {
	l.fails.Do(func() { err = syscall.EMFILE })
	if err != nil {
		return nil, err
	}
	conn, err = l.Listener.Accept()
	return &watchedConn{Conn: conn, closed: l.closed}, err
}

type watchedConn struct {
	net.Conn
	closed chan struct{}
}

func (c *watchedConn) Close() error {
	c.closed <- struct{}{}
	return c.Conn.Close()
}

// TestStreamsAreClosed checks that the kernel closes the streams of unread bodies, and resumes accepting streams after
// running out of file descriptors.
func TestStreamsAreClosed(t *testing.T) {
	const requests = 10
	closed := make(chan struct{}, requests)
	arrived := make(chan struct{})
	h := connectThrough(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/read" {
			_, _ = io.Copy(io.Discard, r.Body) // completes only if the stream was accepted
			close(arrived)
		}
	}), func(ln net.Listener) net.Listener { return &watched{Listener: ln, closed: closed} })
	post := func(path string) {
		h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, path, bytes.NewReader(make([]byte, inFrame+1))))
	}
	post("/read")
	within(t, arrived, "no stream was accepted")
	for range requests - 1 {
		post("/")
	}
	soon := time.After(keepTime / 4)
	for i := range requests {
		select {
		case <-closed:
		case <-soon:
			t.Fatalf("only %d of %d streams were closed", i, requests)
		}
	}
}

// TestTruncatedBody checks that the handler gets an error when it reads a truncated request body.
func TestTruncatedBody(t *testing.T) {
	for _, length := range []int{100, 10 << 20} {
		got := make(chan error, 1)
		srv := connectedServer(t, func(_ http.ResponseWriter, r *http.Request) {
			_, err := io.ReadAll(r.Body)
			got <- err
		})
		conn, err := net.Dial("tcp", srv.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := fmt.Fprintf(conn, "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\nhalf", length); err != nil {
			t.Fatal(err)
		}
		_ = conn.(*net.TCPConn).CloseWrite() // half-close, because a full close would cancel the request
		select {
		case err := <-got:
			if !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Errorf("truncated body of %d bytes: got %v, want io.ErrUnexpectedEOF", length, err)
			}
		case <-time.After(time.Minute):
			t.Errorf("truncated body of %d bytes: the read never returned", length)
		}
		_ = conn.Close()
	}
}

// TestResponsesAreNotMixed checks that concurrent clients each get their own response, for small and large bodies.
func TestResponsesAreNotMixed(t *testing.T) {
	srv := connectedServer(t, func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		_, _ = w.Write(body) // the client detects any failure
	})
	var all sync.WaitGroup
	for i := range 32 {
		all.Go(func() {
			for j := range 20 {
				sent := bytes.Repeat([]byte(fmt.Sprintf("%d.%d ", i, j)), 1+j*1500)
				res, err := srv.Client().Post(srv.URL, "", bytes.NewReader(sent))
				if err != nil {
					t.Error(err)
					return
				}
				got, err := io.ReadAll(res.Body)
				_ = res.Body.Close()
				if err != nil || !bytes.Equal(got, sent) {
					t.Errorf("client %d: got %d bytes, want an echo of %d bytes (error: %v)", i, len(got), len(sent), err)
				}
			}
		})
	}
	all.Wait()
}

// TestEmptyHeaderName checks that the values of a header without a name are dropped, and do not end up in another header.
func TestEmptyHeaderName(t *testing.T) {
	b, err := appendResponse(nil, &response{header: http.Header{"": {"stray"}, "A": {"1"}}})
	if err != nil {
		t.Fatal(err)
	}
	got, err := parseResponse(b)
	if err != nil || len(got.header) != 1 || !slices.Equal(got.header["A"], []string{"1"}) {
		t.Errorf("got %v, %v; want only the header A with the value 1", got.header, err)
	}
}

// FuzzFrames checks that parsing never panics, and that parsed requests round-trip.
func FuzzFrames(f *testing.F) {
	q, err := appendRequest(nil, &request{method: "GET", target: "/", header: http.Header{"A": {"1", "2"}}, length: -1})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(q)
	f.Fuzz(func(t *testing.T, b []byte) {
		q, err := parseRequest(b)
		if err != nil {
			return
		}
		again, err := appendRequest(nil, &q)
		if err != nil {
			t.Fatal(err)
		}
		p, err := parseRequest(again)
		if err != nil || p.method != q.method || p.length != q.length || !slices.Equal(p.header["A"], q.header["A"]) {
			t.Errorf("got %+v, %v; want %+v", p, err, q)
		}
		_, _ = parseResponse(b) // any error is fine
	})
}
