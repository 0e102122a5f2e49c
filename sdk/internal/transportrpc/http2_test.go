package transportrpc

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"sync/atomic"
	"testing"
	"time"
)

// http2Server starts a server that speaks HTTP/2 over TLS.
func http2Server(t *testing.T, h http.Handler) *httptest.Server {
	t.Helper()
	srv := httptest.NewUnstartedServer(h)
	srv.EnableHTTP2 = true
	srv.StartTLS()
	t.Cleanup(srv.Close)
	return srv
}

// TestTLSFlag checks that the station learns whether the client used TLS.
func TestTLSFlag(t *testing.T) {
	station := func(w http.ResponseWriter, r *http.Request) { _, _ = fmt.Fprint(w, r.TLS != nil) }
	servers := map[string]*httptest.Server{
		"false": connectedServer(t, station),
		"true":  http2Server(t, connect(t, http.HandlerFunc(station))),
	}
	for want, srv := range servers {
		res, err := srv.Client().Get(srv.URL)
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(res.Body)
		if err != nil || string(got) != want {
			t.Errorf("%s: Request.TLS is set: got %s, %v; want %s", srv.URL, got, err, want)
		}
		_ = res.Body.Close()
	}
}

// TestHTTP2KeepsConnection checks that neither a request without a body nor a rejected upload closes an HTTP/2 connection.
func TestHTTP2KeepsConnection(t *testing.T) {
	srv := http2Server(t, connect(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && r.Body != http.NoBody {
			t.Error("a GET request was forwarded as an upload")
		}
		if r.URL.Path == "/partly" {
			_, _ = io.ReadFull(r.Body, make([]byte, 1000)) // only the response matters
		}
		http.Error(w, "no", http.StatusForbidden)
	})))
	connections := 0
	ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		if !info.Reused {
			connections++
		}
	}})
	for _, path := range []string{"/", "/unread", "/partly", "/"} {
		method, body := http.MethodPost, make([]byte, 4<<20)
		if path == "/" {
			method, body = http.MethodGet, nil
		}
		req, err := http.NewRequestWithContext(ctx, method, srv.URL+path, bytes.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		res, err := srv.Client().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(res.Body)
		if err != nil || string(got) != "no\n" || res.ProtoMajor != 2 {
			t.Errorf("%s %s: got %q over %s, %v", method, path, got, res.Proto, err)
		}
		_ = res.Body.Close()
	}
	if connections != 1 {
		t.Errorf("the client needed %d connections, want 1", connections)
	}
}

// writeDeadlineRecorder is a ResponseWriter that records its write deadline.
type writeDeadlineRecorder struct {
	*httptest.ResponseRecorder
	armed atomic.Bool
}

func (w *writeDeadlineRecorder) SetWriteDeadline(t time.Time) error {
	w.armed.Store(!t.IsZero())
	return nil
}

// TestIdleStreamHasNoDeadline checks that no write deadline is set between writes. Otherwise, HTTP/2 would abort an idle event stream.
func TestIdleStreamHasNoDeadline(t *testing.T) {
	w := &writeDeadlineRecorder{ResponseRecorder: httptest.NewRecorder()}
	out := &paced{w: w, client: http.NewResponseController(w), flush: true}
	if !out.write([]byte("data: 1\n\n")) || w.armed.Load() {
		t.Error("the write failed, or left its deadline running")
	}
}
