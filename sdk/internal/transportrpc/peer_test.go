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

// TestBetweenStations: what holds between a transport and its kernel holds where that kernel
// passes the request on to another station. See passedOn.
func TestBetweenStations(t *testing.T) {
	for name, test := range map[string]func(*testing.T){
		"BodiesArrive":         TestBodiesArrive,
		"RequestArrives":       TestRequestArrives,
		"BrokenAnswers":        TestBrokenAnswers,
		"BrokenAnswerToUnread": TestBrokenAnswerToUnreadBody,
		"BrokenAnswerToHalf":   TestBrokenAnswerToHalfBody,
		"AnswersThatGoOn":      TestAnswersThatGoOn,
		"ClientLeaves":         TestClientLeaves,
		"BodyThatNobodyReads":  TestBodyThatNobodyReads,
		"EarlyAnswer":          TestEarlyAnswer,
		"LateReader":           TestLateReader,
		"StreamsAreClosed":     TestStreamsAreClosed,
		"BrokenBody":           TestBrokenBody,
		"AnswersAreNotMixedUp": TestAnswersAreNotMixedUp,
		"RandomRequests":       TestRandomRequests,
	} {
		t.Run(name, test)
	}
}

// passedOn is a station that passes all requests on to another one.
func passedOn(t testing.TB, there http.Handler) http.Handler {
	t.Helper()
	p := newPeers(t, there)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := p.Forward(w, r); err != nil {
			panic(http.ErrAbortHandler) // as a transport does, which the tests expect
		}
	})
}

// peers are two stations that are tied over TCP with TLS.
type peers struct {
	*Peer
	link  *tls.Conn // the other station's end
	ended chan error
}

func newPeers(t testing.TB, there http.Handler) *peers {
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
	if there != nil {
		go func() { p.ended <- Serve(theirs, streams, there) }()
	}
	p.Peer = NewPeer(<-ours, dial)
	t.Cleanup(func() {
		_ = p.Close() // the test may have closed it
		_ = ln.Close()
		if there == nil {
			_ = theirs.Close()
			return
		}
		select {
		case err := <-p.ended:
			if err == nil {
				t.Error("the other station does not say why it ended")
			}
		case <-time.After(time.Minute):
			t.Error("the other station goes on without a link")
		}
	})
	return p
}

// TestOutcomes: who passes a request on learns whether it may have run, and can answer then.
func TestOutcomes(t *testing.T) {
	for _, size := range []int{0, 10, 5 << 20} {
		began := make(chan struct{})
		p := newPeers(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.ReadFull(r.Body, make([]byte, size/2)) // it is sent
			close(began)
			<-r.Context().Done()
		}))
		pass := func() (w *httptest.ResponseRecorder, err error) {
			w = httptest.NewRecorder()
			return w, p.Forward(w, httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(make([]byte, size))))
		}
		go func() {
			<-began
			_ = p.link.NetConn().Close()
		}()
		w, err := pass()
		if e, ok := errors.AsType[*errs.Error](err); !ok || e.Kind != errs.Unknown || e.Code != "outcome_unknown" || w.Body.Len() > 0 {
			t.Errorf("%d bytes: a request whose connection breaks gives %v", size, err)
		}
		if err := p.Broken(t.Context()); err == nil {
			t.Error("a broken connection does not say why")
		}
		if w, err := pass(); !errs.Is(err, errs.Unavailable) || w.Body.Len() > 0 {
			t.Errorf("%d bytes: a request without a connection gives %v", size, err)
		}
	}
}

// TestStreamsEndWithTheLink: an answer that goes on breaks off when the connection to its station does.
func TestStreamsEndWithTheLink(t *testing.T) {
	gone := make(chan struct{})
	p := newPeers(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = w.Write([]byte("event"))
		_ = http.NewResponseController(w).Flush() // the client waits for it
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
	defer res.Body.Close() //nolint:errcheck // it is broken off
	_ = p.Close()
	if _, err := io.Copy(io.Discard, res.Body); err == nil {
		t.Error("an answer that broke off looks whole")
	}
	within(t, gone, "the handler goes on")
}

// TestFrozenStation: a station that reads nothing holds no request beyond its context, and is given up.
func TestFrozenStation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		defer theirs.Close() //nolint:errcheck // always nil
		p, began := NewPeer(ours, nil), time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var all sync.WaitGroup
		for range 100 { // more than may wait
			all.Go(func() {
				r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", strings.NewReader(strings.Repeat("x", inFrame)))
				if err := p.Forward(httptest.NewRecorder(), r); !errs.Is(err, errs.Unknown) && !errs.Is(err, errs.Unavailable) {
					t.Errorf("a request to a station that hangs gives %v", err)
				}
			})
		}
		all.Wait()
		if took := time.Since(began); took != time.Second {
			t.Errorf("requests that have a second took %v", took)
		}
		if err := p.Broken(t.Context()); err == nil || time.Since(began) > time.Minute {
			t.Errorf("the connection breaks after %v with %v", time.Since(began), err)
		}
	})
}
