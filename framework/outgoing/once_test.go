package outgoing

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"golang.org/x/net/http2"
)

// eachUnsafeRequest runs test for requests that net/http would resend, and for some that it would not.
func eachUnsafeRequest(t *testing.T, test func(t *testing.T, r Request)) {
	for _, method := range []string{"POST", "PUT", "DELETE", "OPTIONS", "TRACE"} {
		for _, header := range []string{"X-Other", "Idempotency-Key", "X-Idempotency-Key"} {
			for _, body := range []string{"", "data"} {
				t.Run(fmt.Sprintf("%s %s %q", method, header, body), func(t *testing.T) {
					test(t, Request{Method: method, Header: []Field{{header, Plain("1")}}, Body: Plain(body)})
				})
			}
		}
	}
}

// TestSentOnce uses a server that reads a request on a reused connection and then closes the connection without responding.
func TestSentOnce(t *testing.T) {
	send := func(t *testing.T, r Request) (Response, int32) {
		var arrived atomic.Int32
		at, c := newTestServer(t, func(_ http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			if r.ContentLength != int64(len(body)) {
				t.Errorf("Content-Length is %d for the body %q", r.ContentLength, body)
			}
			if r.URL.Path == "/drop" && arrived.Add(1) == 1 {
				panic(http.ErrAbortHandler)
			}
		}, nil)
		c.Do(t.Context(), &Request{Method: "GET", URL: Plain(at)}) // opens the connection
		r.URL = Plain(at + "/drop")
		return c.Do(t.Context(), &r), arrived.Load()
	}
	eachUnsafeRequest(t, func(t *testing.T, r Request) {
		got, arrived := send(t, r)
		if arrived != 1 || got.Error == "" {
			t.Errorf("the request arrived %d times: %+v", arrived, got)
		}
	})
	got, arrived := send(t, Request{Method: "GET", SideEffects: true})
	if arrived != 1 || got.Error == "" {
		t.Errorf("a GET with side effects arrived %d times: %+v", arrived, got)
	}
	got, arrived = send(t, Request{Method: "GET"})
	if arrived != 2 || got.Status != http.StatusOK {
		t.Errorf("a plain GET should be retried, but it arrived %d times: %+v", arrived, got)
	}
}

// TestSentOnceHTTP2 uses a server that responds with each of the frames that make net/http retry.
func TestSentOnceHTTP2(t *testing.T) {
	for name, refuse := range map[string]func(f *http2.Framer, stream uint32) error{
		"protocol error": func(f *http2.Framer, stream uint32) error { return f.WriteRSTStream(stream, http2.ErrCodeProtocol) },
		"refused stream": func(f *http2.Framer, stream uint32) error {
			return f.WriteRSTStream(stream, http2.ErrCodeRefusedStream)
		},
		"go away": func(f *http2.Framer, _ uint32) error { return f.WriteGoAway(0, http2.ErrCodeNo, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			eachUnsafeRequest(t, func(t *testing.T, r Request) {
				var arrived atomic.Int32
				at, c := newHTTP2Server(t, func(f *http2.Framer, stream uint32) error {
					if arrived.Add(1) == 1 {
						return refuse(f, stream)
					}
					return f.WriteHeaders(http2.HeadersFrameParam{
						StreamID:      stream,
						BlockFragment: []byte{0x88}, // :status 200
						EndHeaders:    true,
						EndStream:     true,
					})
				})
				r.URL = Plain(at)
				got := c.Do(t.Context(), &r)
				if got.Error != errNotResent.Error() {
					t.Errorf("the refused request: %+v", got)
				}
				got = c.Do(t.Context(), &r)
				if arrived.Load() != 2 || got.Status != http.StatusOK {
					t.Errorf("two requests arrived %d times; the second: %+v", arrived.Load(), got)
				}
			})
		})
	}
}

// newHTTP2Server starts an HTTP/2 server that calls respond for each request's headers. It returns the server's URL and a client.
func newHTTP2Server(t *testing.T, respond func(f *http2.Framer, stream uint32) error) (string, *Client) {
	s := httptest.NewUnstartedServer(nil)
	s.EnableHTTP2 = true
	s.Config.TLSNextProto = map[string]func(*http.Server, *tls.Conn, http.Handler){
		"h2": func(_ *http.Server, conn *tls.Conn, _ http.Handler) {
			_, _ = io.CopyN(io.Discard, conn, int64(len(http2.ClientPreface)))
			f := http2.NewFramer(conn, conn)
			err := f.WriteSettings()
			for err == nil {
				var frame http2.Frame
				frame, err = f.ReadFrame()
				if err == nil && frame.Header().Type == http2.FrameHeaders {
					err = respond(f, frame.Header().StreamID)
				}
			}
		},
	}
	s.StartTLS()
	t.Cleanup(s.Close)
	t.Cleanup(s.CloseClientConnections)
	c, err := New(Settings{Allow: []string{s.Listener.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	c.short.TLSClientConfig = s.Client().Transport.(*http.Transport).TLSClientConfig
	t.Cleanup(c.Close)
	return s.URL, c
}
