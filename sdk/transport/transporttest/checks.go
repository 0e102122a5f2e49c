package transporttest

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/sdk/internal/plugintest"
	"github.com/dbbasic/station/sdk/plugin"
)

// checkPlugin checks the behavior common to all plugins.
func checkPlugin(s *station) {
	tr := s.configured()
	plugintest.Check(s.Context(), s, plugin.Transport, func() plugin.Plugin { return s.h.New() }, s.config(), tr, func() {})
	if err := tr.Close(s.Context()); err != nil {
		s.Errorf("Close = %v", err)
	}
}

// message holds the parts of a request or response that the suite compares.
type message struct {
	method string // requests only
	url    string // requests only: the escaped path and query
	status int    // responses only
	header http.Header
	body   []byte
}

// send sends a request and reads the whole response. It returns an error if the response is missing or incomplete.
func (s *station) send(ctx context.Context, c http.RoundTripper, m message) (message, error) {
	url := cmp.Or(s.h.Scheme, "http") + "://localhost" + m.url
	r, err := http.NewRequestWithContext(ctx, m.method, url, bytes.NewReader(m.body))
	if err != nil {
		return message{}, err
	}
	if m.header != nil {
		r.Header = m.header.Clone()
	}
	res, err := c.RoundTrip(r)
	if err != nil {
		return message{}, err
	}
	defer res.Body.Close() //nolint:errcheck // ReadAll reports any error
	body, err := io.ReadAll(res.Body)
	return message{status: res.StatusCode, header: res.Header, body: body}, err
}

// try is like send, but with a timeout.
func (s *station) try(c http.RoundTripper, m message, limit time.Duration) (message, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return s.send(ctx, c, m)
}

// get sends a GET request for path, with waitTimeout as the timeout.
func (s *station) get(c http.RoundTripper, path string) (message, error) {
	return s.try(c, message{method: "GET", url: path}, waitTimeout)
}

// compare reports differences between got and want. It allows additional headers in got.
func (s *station) compare(what string, got, want message) {
	s.Helper()
	if got.method != want.method || got.url != want.url || got.status != want.status {
		s.Errorf("%s: got method, URL and status %q %q %d, want %q %q %d",
			what, got.method, got.url, got.status, want.method, want.url, want.status)
	}
	for name, values := range want.header {
		if !slices.Equal(got.header[name], values) {
			s.Errorf("%s: got header %s %q, want %q", what, name, got.header[name], values)
		}
	}
	if !bytes.Equal(got.body, want.body) {
		s.Errorf("%s: got a body of %d bytes starting with %.40q, want %d bytes starting with %.40q",
			what, len(got.body), got.body, len(want.body), want.body)
	}
}

// allBytes contains every byte value.
var allBytes = func() (b []byte) {
	for i := range 256 {
		b = append(b, byte(i))
	}
	return b
}()

// checkRequests checks that the method, path, query, host, headers and body reach the station unchanged.
func checkRequests(s *station) {
	arrived, host := make(chan message, 10), make(chan string, 10)
	s.serve(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			body = []byte(err.Error())
		}
		host <- r.Host
		arrived <- message{method: r.Method, url: r.URL.RequestURI(), header: r.Header, body: body}
	})
	c := s.client()
	for i, method := range []string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"} {
		sent := message{
			method: method, url: "/objects/" + []string{"a", "a%2Fb%20c/%C3%A4"}[i%2] + "?a=1&a=&%62=%ff%26&c=%zz",
			header: http.Header{"Content-Type": {"text/plain; charset=utf-8"}, "X-Two": {"1", "2, 3"}, "X-Text": {"ä \"=;"}},
		}
		if method == "POST" || method == "PUT" || method == "PATCH" {
			sent.body = allBytes
		}
		if _, err := s.try(c, sent, waitTimeout); err != nil {
			s.Errorf("%s request failed: %v", method, err)
		}
		select {
		case got := <-arrived:
			s.compare(method+" request", got, sent)
			if name := <-host; name != "localhost" {
				s.Errorf("%s request: got Host %q, want \"localhost\" (a station rejects other host names)", method, name)
			}
		default:
			s.Errorf("%s request did not reach the station", method)
		}
	}
}

// checkTLS checks that a request is marked as encrypted only if it was sent over an encrypted protocol.
func checkTLS(s *station) {
	var encrypted atomic.Bool
	s.serve(func(_ http.ResponseWriter, r *http.Request) { encrypted.Store(r.TLS != nil) })
	if _, err := s.get(s.client(), "/objects/a"); err != nil {
		s.Fatalf("request failed: %v", err)
	}
	if got, want := encrypted.Load(), s.h.Scheme == "https"; got != want {
		s.Errorf("Request.TLS is set: got %t, want %t (a station marks cookies as Secure if the field is set)", got, want)
	}
}

// checkRemoteAddr checks that a request carries the address of the client's connection, not one that the client claims.
func checkRemoteAddr(s *station) {
	ln, err := new(net.ListenConfig).Listen(s.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		s.Fatalf("cannot listen: %v", err)
	}
	s.Cleanup(func() { _ = ln.Close() }) // the transport may have closed it
	s.serveOn(ln, func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.RemoteAddr) })
	var addresses sync.Map
	client := s.clientOn(func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", ln.Addr().String())
		if err == nil {
			addresses.Store(conn.LocalAddr().String(), true)
		}
		return conn, err
	})
	got, err := s.try(client, message{method: "GET", url: "/objects/a", header: http.Header{"X-Forwarded-For": {"192.0.2.1"}}}, waitTimeout)
	if err != nil {
		s.Fatalf("request failed: %v", err)
	}
	if _, ok := addresses.Load(string(got.body)); !ok {
		s.Errorf("Request.RemoteAddr is %q, want the IP:port of the client's connection (a station limits clients by address)", got.body)
	}
}

// checkResponses checks that the status, headers and body reach the client unchanged.
func checkResponses(s *station) {
	var next atomic.Pointer[message]
	s.serve(func(w http.ResponseWriter, _ *http.Request) {
		response := next.Load()
		for name, values := range response.header {
			w.Header()[name] = slices.Clone(values)
		}
		w.WriteHeader(response.status)
		_, _ = w.Write(response.body)
	})
	c := s.client()
	for _, status := range []int{200, 201, 204, 304, 400, 404, 429, 500, 503} {
		response := message{status: status, header: http.Header{"Set-Cookie": {"a=1", "b=2"}, "X-Text": {"ä \"=;"}}}
		if status != 204 && status != 304 { // these responses have no body
			response.body = allBytes
			response.header["Content-Type"] = []string{"text/x-mine"}
		}
		next.Store(&response)
		got, err := s.get(c, "/objects/a")
		if err != nil {
			s.Errorf("response with status %d did not arrive: %v", status, err)
			continue
		}
		s.compare(fmt.Sprint("response with status ", status), got, response)
	}
}

// echo responds with the request body.
func echo(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	_, _ = w.Write(body)
}

func (s *station) maxBody() int { return cmp.Or(s.h.MaxBody, 8<<20) }

// checkBodies checks that request and response bodies of various sizes arrive intact, and that a body above the
// protocol's limit is rejected rather than truncated.
func checkBodies(s *station) {
	s.serve(echo)
	c := s.client()
	limit := s.maxBody()
	for _, size := range []int{0, 1, 64<<10 - 1, 64 << 10, 64<<10 + 1, limit, limit + 1} {
		if size > limit+1 {
			continue
		}
		sent := message{method: "POST", url: "/objects/a", body: bytes.Repeat([]byte("0123456789\n"), size/11+1)[:size]}
		got, err := s.try(c, sent, waitTimeout)
		switch {
		case size > limit && (err != nil || got.status >= 400): // rejected
		case err != nil:
			s.Errorf("request with a body of %d bytes failed: %v", size, err)
		case got.status != 200 || !bytes.Equal(got.body, sent.body):
			s.Errorf("echoing a body of %d bytes: got status %d and %d bytes, want 200 and the same content",
				size, got.status, len(got.body))
		}
	}
}

// checkManyClients checks that 64 concurrent clients each receive their own response.
func checkManyClients(s *station) {
	const clients = 64
	var arrived sync.WaitGroup
	arrived.Add(clients)
	s.serve(func(w http.ResponseWriter, r *http.Request) {
		arrived.Done()
		arrived.Wait() // respond only after all requests have arrived
		w.Header().Set("X-Path", r.URL.Path)
		_, _ = io.WriteString(w, strings.Repeat(r.URL.Path+"\n", 1000))
	})
	var done sync.WaitGroup
	for i := range clients {
		c, path := s.client(), fmt.Sprintf("/objects/a%d", i)
		done.Go(func() {
			got, err := s.get(c, path)
			if want := strings.Repeat(path+"\n", 1000); err != nil || string(got.body) != want {
				s.Errorf("%s: got %d bytes starting with %.20q, want %d bytes starting with %.20q (error: %v)",
					path, len(got.body), got.body, len(want), want, err)
			}
		})
	}
	done.Wait()
}

// checkAbortedResponses checks that an aborted response never looks complete and does not affect the next client.
func checkAbortedResponses(s *station) {
	s.serve(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/objects/whole":
			return
		case "/objects/part":
			_, _ = io.WriteString(w, "part")
			_ = http.NewResponseController(w).Flush() // a transport may buffer responses instead
		}
		panic(http.ErrAbortHandler)
	})
	for _, path := range []string{"/objects/part", "/objects/nothing"} {
		if got, err := s.get(s.client(), path); err == nil && got.status < 500 {
			s.Errorf("%s: an aborted response looks complete: got status %d and body %q", path, got.status, got.body)
		}
	}
	if got, err := s.get(s.client(), "/objects/whole"); err != nil || got.status != 200 {
		s.Errorf("request after an aborted response: got status %d, %v; want 200", got.status, err)
	}
}
