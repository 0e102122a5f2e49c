package transportrpc

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/internal/pluginrpc"
)

// deadlineRecorder is a ResponseWriter that records its deadlines.
type deadlineRecorder struct {
	*httptest.ResponseRecorder
	due  time.Time // write deadline
	read time.Time // read deadline
}

func (w *deadlineRecorder) SetWriteDeadline(t time.Time) error { w.due = t; return nil }
func (w *deadlineRecorder) SetReadDeadline(t time.Time) error  { w.read = t; return nil }

// TestResponsesHaveDeadlines checks that even a small response has a write deadline, so that a client that never reads
// cannot tie up the transport.
func TestResponsesHaveDeadlines(t *testing.T) {
	kernel, file, err := pluginrpc.NewLink()
	if err != nil {
		t.Fatal(err)
	}
	link, err := pluginrpc.OpenLink(file)
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error)
	station := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("small")) })
	go func() { served <- Serve(kernel, NewStreams(), station) }()
	w := &deadlineRecorder{ResponseRecorder: httptest.NewRecorder()}
	NewHandler(link, nil).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/objects/a", nil))
	if left := time.Until(w.due); w.Body.String() != "small" || left <= 0 || left > graceTime+time.Second {
		t.Errorf("got a write deadline in %v for the body %q, want at most %v", left, w.Body, graceTime+time.Second)
	}
	_ = link.Close()
	if err := <-served; err == nil {
		t.Error("Serve = nil after the link broke, want an error")
	}
}

// slowWriter simulates a client that accepts each write just before that write's deadline.
type slowWriter struct{ http.ResponseWriter }

func (w slowWriter) Write(b []byte) (int, error) {
	time.Sleep(graceTime - time.Second)
	return w.ResponseWriter.Write(b)
}

// TestSlowPieces checks that a client is dropped if its overall rate is too low, even if each write finishes in time.
func TestSlowPieces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := slowWriter{httptest.NewRecorder()}
		p := &paced{w: w, client: http.NewResponseController(w)}
		began, pieces := time.Now(), int64(0)
		for pieces < 100 && p.write(make([]byte, inFrame)) {
			pieces++
		}
		if took, limit := time.Since(began), allowance(pieces*inFrame)+graceTime; pieces == 0 || took > limit {
			t.Errorf("the client was allowed %v for %d writes, want at most %v", took, pieces, limit)
		}
	})
}

// endless is a request body that never ends.
type endless struct{ sent int64 }

func (e *endless) Read(b []byte) (int, error) {
	e.sent += int64(len(b))
	return len(b), nil
}

// TestDrainIsBounded checks that draining an unwanted request body is limited in both time and size.
func TestDrainIsBounded(t *testing.T) {
	client, body := &deadlineRecorder{ResponseRecorder: httptest.NewRecorder()}, &endless{}
	x := &forwarding{w: client, r: httptest.NewRequest(http.MethodPost, "/", body), uploaded: make(chan struct{})}
	close(x.uploaded)
	x.drain()
	if left := time.Until(client.read); body.sent != drainBytes || left <= 0 || left > drainTime {
		t.Errorf("drained %d bytes with a deadline in %v, want %d bytes within %v", body.sent, left, drainBytes, drainTime)
	}
}
