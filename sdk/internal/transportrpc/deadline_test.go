package transportrpc

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/internal/pluginrpc"
)

// timed is an answer to a client that may be slow.
type timed struct {
	*httptest.ResponseRecorder
	due  time.Time // when the client must have taken it
	read time.Time // when it must have sent its body
}

func (w *timed) SetWriteDeadline(t time.Time) error { w.due = t; return nil }
func (w *timed) SetReadDeadline(t time.Time) error  { w.read = t; return nil }

// TestAnswersHaveDeadlines: a client that does not read keeps no transport for ever, however
// small the answer.
func TestAnswersHaveDeadlines(t *testing.T) {
	kernel, file, err := pluginrpc.NewLink()
	if err != nil {
		t.Fatal(err)
	}
	link, err := pluginrpc.OpenLink(file)
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error)
	go func() {
		served <- Serve(kernel, NewStreams(), http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("small")) }))
	}()
	w := &timed{ResponseRecorder: httptest.NewRecorder()}
	NewHandler(link, nil).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/objects/a", nil))
	if left := time.Until(w.due); w.Body.String() != "small" || left <= 0 || left > graceTime+time.Second {
		t.Errorf("the client has %v to take %q, want up to %v", left, w.Body, graceTime+time.Second)
	}
	_ = link.Close()
	if err := <-served; err == nil {
		t.Error("Serve = nil after the link broke, want why")
	}
}

// takesTime is a client that takes each piece in a while, over a connection whose own deadline
// allows that.
type takesTime struct{ http.ResponseWriter }

func (w takesTime) Write(b []byte) (int, error) {
	time.Sleep(graceTime - time.Second)
	return w.ResponseWriter.Write(b)
}

// TestSlowPieces: a client that takes each piece in time, but all of them too slowly, is given up.
func TestSlowPieces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := takesTime{httptest.NewRecorder()}
		p := &paced{w: w, client: http.NewResponseController(w)}
		began, pieces := time.Now(), int64(0)
		for pieces < 100 && p.write(make([]byte, inFrame)) {
			pieces++
		}
		if took, most := time.Since(began), allowance(pieces*inFrame)+graceTime; pieces == 0 || took > most {
			t.Errorf("the client was given %v for %d pieces, want %v at most", took, pieces, most)
		}
	})
}

// endless is a body that its client sends for ever.
type endless struct{ sent int64 }

func (e *endless) Read(b []byte) (int, error) {
	e.sent += int64(len(b))
	return len(b), nil
}

// TestDismissIsBounded: a client that has its answer cannot keep the transport with a body that
// nobody wants.
func TestDismissIsBounded(t *testing.T) {
	client, body := &timed{ResponseRecorder: httptest.NewRecorder()}, &endless{}
	x := &passing{w: client, r: httptest.NewRequest(http.MethodPost, "/", body), uploaded: make(chan struct{})}
	close(x.uploaded)
	x.dismiss()
	if left := time.Until(client.read); body.sent != dismissBytes || left <= 0 || left > dismissTime {
		t.Errorf("the client may send %d bytes for %v, want %d for %v", body.sent, left, dismissBytes, dismissTime)
	}
}
