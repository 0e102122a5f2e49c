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

// connectedServer serves a handler through a link and streams, as the clients of a transport see it.
func connectedServer(t *testing.T, station http.HandlerFunc) *httptest.Server {
	t.Helper()
	srv := httptest.NewServer(connect(t, station))
	t.Cleanup(srv.Close) // before the RPC layer
	return srv
}

// connect puts a link and streams before a handler.
func connect(t testing.TB, station http.Handler) *Handler {
	t.Helper()
	return connectThrough(t, station, func(ln net.Listener) net.Listener { return ln })
}

func connectThrough(t testing.TB, station http.Handler, wrap func(net.Listener) net.Listener) *Handler {
	t.Helper()
	if strings.HasPrefix(t.Name(), "TestBetweenStations") {
		station = passedOn(t, station)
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
				t.Error("the kernel's side does not say why it ended")
			}
		case <-time.After(time.Minute):
			t.Error("the kernel's side goes on without a link")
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

// The sizes on both sides of what a frame takes.
var sizes = []int{0, 1, inFrame - 1, inFrame, inFrame + 1, 5 << 20}

// What arrives is what was sent, whichever way it took.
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
		_, _ = w.Write(body) // the client says what is missing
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
				if err != nil || !bytes.Equal(got, sent) || res.StatusCode != http.StatusAccepted || size > 0 && res.Header.Get("X-Length") != length {
					t.Errorf("%d bytes%s, chunked %t: %d bytes come back with %d and length %s, %v", size, query, chunked, len(got), res.StatusCode, res.Header.Get("X-Length"), err)
				}
			}
		}
	}
}

// A handler sees the request as net/http would give it.
func TestRequestArrives(t *testing.T) {
	type seen struct{ method, uri, url, host, proto, remote, header string }
	see := func(r *http.Request) seen {
		return seen{r.Method, r.RequestURI, fmt.Sprintf("%#v", *r.URL), r.Host, r.Proto, r.RemoteAddr, fmt.Sprint(r.Header)}
	}
	var there seen
	srv := connectedServer(t, func(_ http.ResponseWriter, r *http.Request) { there = see(r) })
	passOn := srv.Config.Handler
	var here seen
	srv.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		here = see(r)
		passOn.ServeHTTP(w, r)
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
			t.Errorf("%q gets %q", text, b)
		}
		_ = conn.Close()
		if here != there {
			t.Errorf("%q\nis %+v\nand arrives as %+v", text, here, there)
		}
	}
}

func read(t *testing.T, conn net.Conn, b []byte) []byte {
	t.Helper()
	_ = conn.SetReadDeadline(time.Now().Add(time.Minute)) // fails where reading does
	n, err := conn.Read(b)
	if err != nil {
		t.Fatal(err)
	}
	return b[:n]
}

// An answer that its handler breaks off never looks whole.
func TestBrokenAnswers(t *testing.T) {
	for _, size := range sizes {
		srv := connectedServer(t, func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write(make([]byte, size)) // the client says what is missing
			panic(http.ErrAbortHandler)
		})
		res, err := srv.Client().Get(srv.URL)
		if err == nil {
			_, err = io.Copy(io.Discard, res.Body)
			_ = res.Body.Close()
		}
		if err == nil {
			t.Errorf("an answer that breaks off behind %d bytes looks whole", size)
		}
	}
}

// TestPathForLogs: whoever asked learns what to show of the path, however the answer comes.
func TestPathForLogs(t *testing.T) {
	for _, size := range sizes {
		for _, breaks := range []bool{false, true} {
			h := connect(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				r.Pattern = "/reset/…"
				_, _ = w.Write(make([]byte, size)) // the client says what is missing
				if breaks {
					panic(http.ErrAbortHandler)
				}
			}))
			r := httptest.NewRequest(http.MethodGet, "/reset/token", http.NoBody)
			func() {
				defer func() { _ = recover() }() // of an answer that breaks off
				h.ServeHTTP(httptest.NewRecorder(), r)
			}()
			if r.Pattern != "/reset/…" {
				t.Errorf("behind an answer of %d bytes that breaks off (%t) the path is %q", size, breaks, r.Pattern)
			}
		}
	}
}

// An answer that breaks off does so at once, also where nobody has read the body.
func TestBrokenAnswerToUnreadBody(t *testing.T) {
	srv := connectedServer(t, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(make([]byte, inFrame+1)) // the client says what is missing
		panic(http.ErrAbortHandler)
	})
	srv.Client().Timeout = meetTime - time.Second
	res, err := srv.Client().Post(srv.URL, "", bytes.NewReader(make([]byte, inFrame+1)))
	if err == nil {
		_, err = io.Copy(io.Discard, res.Body)
		_ = res.Body.Close()
	}
	if ne, ok := errors.AsType[net.Error](err); err == nil || ok && ne.Timeout() {
		t.Errorf("the client gets %v", err)
	}
}

// That is so for a client that has not sent its body, too.
func TestBrokenAnswerToHalfBody(t *testing.T) {
	for _, c := range []struct{ wanted, sent int }{{0, 0}, {4, 0}, {4, inFrame + 1}} {
		srv := connectedServer(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.ReadFull(r.Body, make([]byte, c.wanted)) // the client says what is missing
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
		_ = conn.SetReadDeadline(time.Now().Add(meetTime - time.Second)) // fails where reading does
		if n, err := io.Copy(io.Discard, conn); n > 0 && c.sent == 0 || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%+v: %d bytes come, %v", c, n, err)
		}
		_ = conn.Close()
	}
}

// What a handler flushes is there before it goes on, and a client that leaves ends it.
func TestAnswersThatGoOn(t *testing.T) {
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
	defer res.Body.Close() //nolint:errcheck // it is broken off
	b := make([]byte, len("event 0\n"))
	for i := range 3 {
		if _, err := io.ReadFull(res.Body, b); err != nil || string(b) != fmt.Sprintf("event %d\n", i) {
			t.Fatalf("event %d is %q, %v", i, b, err)
		}
		next <- struct{}{}
	}
	leave()
	within(t, gone, "the handler goes on though its client has left")
}

func within(t *testing.T, c <-chan struct{}, problem string) {
	t.Helper()
	select {
	case <-c:
	case <-time.After(time.Minute):
		t.Fatal(problem)
	}
}

// A client that leaves before its answer ends the request's context.
func TestClientLeaves(t *testing.T) {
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
		t.Error("a client that left got an answer")
	}
	within(t, gone, "the handler goes on though its client has left")
}

// watched is a listener that fails once, and tells which of its connections are closed.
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

// The kernel keeps no stream of a body that nobody has read, and takes streams again after it
// had no files left for them.
func TestStreamsAreClosed(t *testing.T) {
	const requests = 10
	closed := make(chan struct{}, requests)
	arrived := make(chan struct{})
	h := connectThrough(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/read" {
			_, _ = io.Copy(io.Discard, r.Body) // it arrives where the stream does
			close(arrived)
		}
	}), func(ln net.Listener) net.Listener { return &watched{Listener: ln, closed: closed} })
	ask := func(path string) {
		h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, path, bytes.NewReader(make([]byte, inFrame+1))))
	}
	ask("/read")
	within(t, arrived, "no stream is taken")
	for range requests - 1 {
		ask("/")
	}
	soon := time.After(keepTime / 4)
	for i := range requests {
		select {
		case <-closed:
		case <-soon:
			t.Fatalf("%d of %d streams are closed", i, requests)
		}
	}
}

// A body that breaks off is an error for whoever reads it.
func TestBrokenBody(t *testing.T) {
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
		_ = conn.(*net.TCPConn).CloseWrite() // whoever is gone altogether needs no answer
		select {
		case err := <-got:
			if !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Errorf("a body of %d bytes that breaks off gives %v", length, err)
			}
		case <-time.After(time.Minute):
			t.Errorf("a body of %d bytes that breaks off is waited for", length)
		}
		_ = conn.Close()
	}
}

// Each of many clients gets its own answer, large and small ones at once.
func TestAnswersAreNotMixedUp(t *testing.T) {
	srv := connectedServer(t, func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		_, _ = w.Write(body) // the client says what is missing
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
					t.Errorf("client %d got %d bytes for %d, %v", i, len(got), len(sent), err)
				}
			}
		})
	}
	all.Wait()
}

// FuzzFrames: no bytes that are sent as a frame end the process.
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
		if p, err := parseRequest(again); err != nil || p.method != q.method || p.length != q.length || !slices.Equal(p.header["A"], q.header["A"]) {
			t.Errorf("%+v is read again as %+v, %v", q, p, err)
		}
		_, _ = parseResponse(b) // any error is fine
	})
}
