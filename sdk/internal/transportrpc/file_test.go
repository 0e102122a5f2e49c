package transportrpc

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/testenv"
)

// fileStation serves a file from offset 7 with SendFile. It responds with 501 if SendFile is not available.
type fileStation struct {
	path    string
	content []byte
}

func newFileStation(t *testing.T, size int) *fileStation {
	t.Helper()
	s := &fileStation{path: filepath.Join(t.TempDir(), "f"), content: random(size)}
	if err := os.WriteFile(s.path, append(make([]byte, 7), s.content...), 0o600); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *fileStation) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Length", strconv.Itoa(len(s.content)))
	if !w.(*responseWriter).SendFile(http.StatusOK, s.path, 7, int64(len(s.content))) {
		w.Header().Del("Content-Length")
		w.WriteHeader(http.StatusNotImplemented)
	}
}

func serveLocal(t *testing.T, station http.Handler) *httptest.Server {
	t.Helper()
	h := connect(t, station)
	h.local = true
	srv := httptest.NewServer(h)
	t.Cleanup(srv.Close)
	return srv
}

func download(srv *httptest.Server) (status int, body []byte, err error) {
	res, err := srv.Client().Get(srv.URL)
	if err != nil {
		return 0, nil, err
	}
	defer func() { _ = res.Body.Close() }()
	body, err = io.ReadAll(res.Body)
	return res.StatusCode, body, err
}

func TestSendFile(t *testing.T) {
	for _, size := range []int{inFrame + 1, sendBytes, 3*sendBytes + 1} {
		s := newFileStation(t, size)
		srv := serveLocal(t, s)
		if status, body, err := download(srv); status != http.StatusOK || err != nil || !bytes.Equal(body, s.content) {
			t.Errorf("%d bytes: got status %d and %d bytes, %v", size, status, len(body), err)
		}
		for _, damage := range []func() error{
			func() error { return os.Truncate(s.path, 1000) },
			func() error { return os.Remove(s.path) },
		} {
			if err := damage(); err != nil {
				t.Fatal(err)
			}
			if _, body, err := download(srv); err == nil {
				t.Errorf("a damaged file of %d bytes arrived as a complete response of %d", size, len(body))
			}
		}
	}
}

// TestOnlyTheLocalKernelNamesFiles checks that SendFile is not offered to other stations, and that they cannot force it.
func TestOnlyTheLocalKernelNamesFiles(t *testing.T) {
	s := newFileStation(t, inFrame+1)
	if status, _, err := download(serveLocal(t, forwardTo(t, s))); status != http.StatusNotImplemented {
		t.Errorf("another station got status %d, %v", status, err)
	}
	hostile := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.(*responseWriter).request.files = true
		s.ServeHTTP(w, r)
	})
	if _, body, err := download(serveLocal(t, forwardTo(t, hostile))); err == nil {
		t.Errorf("another station made this one send %d bytes of a local file", len(body))
	}
}

// TestSendFileWaitsForTheClient checks that the handler runs for as long as the download, so that its limits apply.
func TestSendFileWaitsForTheClient(t *testing.T) {
	s, ended := newFileStation(t, 32<<20), make(chan struct{}) // more than the sockets buffer
	srv := serveLocal(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer close(ended)
		s.ServeHTTP(w, r)
	}))
	res, err := srv.Client().Get(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.CopyN(io.Discard, res.Body, 1<<20); err != nil {
		t.Fatal(err)
	}
	select {
	case <-ended:
		t.Error("the handler returned during the download")
	default:
	}
	_ = res.Body.Close()
	within(t, ended, "the handler kept running after the client had disconnected")
}

// TestSendFileEndsAfterAnyDisconnect cancels requests at random moments, including while the response is on the link.
func TestSendFileEndsAfterAnyDisconnect(t *testing.T) {
	s, chance := newFileStation(t, inFrame+1), testenv.Rand(t)
	var mu sync.Mutex
	running := 0
	count := func(n int) int {
		mu.Lock()
		defer mu.Unlock()
		running += n
		return running
	}
	h := connect(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		count(1)
		defer count(-1)
		s.ServeHTTP(w, r)
	}))
	h.local = true
	for range 2000 {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Duration(chance.IntN(200))*time.Microsecond, cancel)
		x := &forwarding{handler: h, w: httptest.NewRecorder(), r: httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil)}
		_ = x.forward() // fails if the request was canceled in time
	}
	testenv.Until(t, "no handler is waiting", func() bool { return count(0) == 0 })
}
