package transportrpc

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/errs"
)

// TestBetweenStations reruns the transport tests with a kernel that forwards every request to another station.
// connectThrough recognizes this test by its name.
func TestBetweenStations(t *testing.T) {
	for name, test := range map[string]func(*testing.T){
		"BodiesArrive":         TestBodiesArrive,
		"RequestArrives":       TestRequestArrives,
		"AbortedResponses":     TestAbortedResponses,
		"AbortWithUnreadBody":  TestAbortWithUnreadBody,
		"AbortWithPartialBody": TestAbortWithPartialBody,
		"StreamingResponse":    TestStreamingResponse,
		"ClientDisconnects":    TestClientDisconnects,
		"UnreadBody":           TestUnreadBody,
		"EarlyResponse":        TestEarlyResponse,
		"LateReader":           TestLateReader,
		"StreamsAreClosed":     TestStreamsAreClosed,
		"TruncatedBody":        TestTruncatedBody,
		"ResponsesAreNotMixed": TestResponsesAreNotMixed,
		"RandomRequests":       TestRandomRequests,
	} {
		t.Run(name, test)
	}
}

// forwardTo returns a handler that forwards every request to a peer station, where the remote handler serves it.
func forwardTo(t testing.TB, remote http.Handler) http.Handler {
	t.Helper()
	p := newPeers(t, remote)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := p.Forward(w, r); err != nil {
			panic(http.ErrAbortHandler) // the tests expect an abort, as from a real transport
		}
	})
}

// peers is a pair of stations connected over TLS.
type peers struct {
	*Peer
	link  *tls.Conn // the other station's end
	ended chan error
}

func newPeers(t testing.TB, remote http.Handler) *peers {
	t.Helper()
	certificate := httptest.NewUnstartedServer(nil)
	certificate.StartTLS()
	certificate.Close()
	ln, err := tls.Listen("tcp", "127.0.0.1:0", certificate.TLS)
	if err != nil {
		t.Fatal(err)
	}
	dial := func(ctx context.Context) (net.Conn, error) {
		return (&tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}}).DialContext(ctx, "tcp", ln.Addr().String())
	}
	ours := make(chan net.Conn, 1)
	go func() {
		conn, err := dial(t.Context())
		if err != nil {
			t.Error(err)
		}
		ours <- conn
	}()
	theirs, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	if err := theirs.(*tls.Conn).Handshake(); err != nil {
		t.Fatal(err)
	}
	p := &peers{link: theirs.(*tls.Conn), ended: make(chan error, 1)}
	streams := NewStreams()
	go streams.accept(ln)
	if remote != nil {
		go func() { p.ended <- Serve(theirs, streams, remote) }()
	}
	p.Peer = NewPeer(<-ours, dial)
	t.Cleanup(func() {
		_ = p.Close() // the test may have closed it
		_ = ln.Close()
		if remote == nil {
			_ = theirs.Close()
			return
		}
		select {
		case err := <-p.ended:
			if err == nil {
				t.Error("the other station stopped without an error")
			}
		case <-time.After(time.Minute):
			t.Error("the other station kept serving after the link was closed")
		}
	})
	return p
}

// TestOutcomes checks that a failed Forward reports whether the request may have run, and writes no response.
func TestOutcomes(t *testing.T) {
	for _, size := range []int{0, 10, 5 << 20} {
		began := make(chan struct{})
		p := newPeers(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.ReadFull(r.Body, make([]byte, size/2)) // ensures that the upload has started
			close(began)
			<-r.Context().Done()
		}))
		forward := func() (w *httptest.ResponseRecorder, err error) {
			w = httptest.NewRecorder()
			return w, p.Forward(w, httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(make([]byte, size))))
		}
		go func() {
			<-began
			_ = p.link.NetConn().Close()
		}()
		w, err := forward()
		if e, ok := errors.AsType[*errs.Error](err); !ok || e.Kind != errs.Unknown || e.Code != "outcome_unknown" || w.Body.Len() > 0 {
			t.Errorf("%d bytes: connection lost during the request: got %v, want outcome_unknown", size, err)
		}
		if err := p.Broken(t.Context()); err == nil {
			t.Error("Broken returned nil for a broken connection")
		}
		if w, err := forward(); !errs.Is(err, errs.Unavailable) || w.Body.Len() > 0 {
			t.Errorf("%d bytes: request on a broken connection: got %v, want errs.Unavailable", size, err)
		}
	}
}

// TestStreamsEndWithTheLink checks that a streaming response is aborted when the link to the remote station breaks.
func TestStreamsEndWithTheLink(t *testing.T) {
	gone := make(chan struct{})
	p := newPeers(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = w.Write([]byte("event"))
		_ = http.NewResponseController(w).Flush() // the client is waiting for this flush
		<-r.Context().Done()
		close(gone)
	}))
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := p.Forward(w, r); err != nil {
			t.Error(err)
		}
	}))
	defer srv.Close()
	res, err := srv.Client().Get(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close() //nolint:errcheck // the response is aborted
	_ = p.Close()
	if _, err := io.Copy(io.Discard, res.Body); err == nil {
		t.Error("an aborted response looks complete")
	}
	within(t, gone, "the handler was not canceled")
}

// TestFrozenStation checks that, if the remote station stops reading, forwarded requests return at their deadline and the
// link eventually breaks.
func TestFrozenStation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		defer theirs.Close() //nolint:errcheck // always nil
		p, began := NewPeer(ours, nil), time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var all sync.WaitGroup
		for range 100 { // more than the send queue holds
			all.Go(func() {
				r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", strings.NewReader(strings.Repeat("x", inFrame)))
				if err := p.Forward(httptest.NewRecorder(), r); !errs.Is(err, errs.Unknown) && !errs.Is(err, errs.Unavailable) {
					t.Errorf("got %v, want errs.Unknown or errs.Unavailable", err)
				}
			})
		}
		all.Wait()
		if took := time.Since(began); took != time.Second {
			t.Errorf("requests with a 1s timeout took %v", took)
		}
		if err := p.Broken(t.Context()); err == nil || time.Since(began) > time.Minute {
			t.Errorf("Broken returned after %v with %v, want an error within a minute", time.Since(began), err)
		}
	})
}
