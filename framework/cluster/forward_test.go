package cluster

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// proxy is a TCP proxy in front of a station's port that can silently stall all traffic.
type proxy struct {
	net.Listener
	mu sync.RWMutex // lock it to stall traffic
}

func newProxy(t *testing.T) *proxy {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	return &proxy{Listener: ln}
}

func (s *proxy) forwardTo(at string) {
	for {
		here, err := s.Accept()
		if err != nil {
			return
		}
		there, err := net.Dial("tcp", at)
		if err != nil {
			_ = here.Close()
			continue
		}
		go s.relay(here, there)
		go s.relay(there, here)
	}
}

func (s *proxy) relay(from, to net.Conn) {
	defer func() { _, _ = from.Close(), to.Close() }()
	b := make([]byte, 64<<10)
	for {
		n, err := from.Read(b)
		if err != nil {
			return
		}
		s.mu.RLock()
		_, err = to.Write(b[:n])
		s.mu.RUnlock()
		if err != nil {
			return
		}
	}
}

// TestStationHangs checks that pending requests fail with outcome_unknown when their peer stops responding.
func TestStationHangs(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	link := newProxy(t)
	b := a.joinAt(link.Addr().String())
	go link.forwardTo(b.port.Addr().String())
	began := make(chan struct{}, 2)
	wait := func(ctx context.Context) {
		began <- struct{}{}
		<-ctx.Done()
	}
	handler := func(_ http.ResponseWriter, r *http.Request) { wait(r.Context()) }
	b.override(handler, func(ctx context.Context, _ model.Call) (model.Result, error) {
		wait(ctx)
		return model.Result{}, nil
	})
	testenv.Until(a.t, "the stations are connected", a.reaches("station2"))

	outcomes := make(chan error, 2)
	go func() {
		outcomes <- a.ForwardHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil), "station2")
	}()
	go func() {
		_, err := a.Forward(context.Background(), "station2", model.Call{})
		outcomes <- err
	}()
	<-began
	<-began
	link.mu.Lock()
	defer link.mu.Unlock()
	for range 2 {
		select {
		case err := <-outcomes:
			if e, ok := errors.AsType[*errs.Error](err); !ok || e.Kind != errs.Unknown || e.CodeOf() != "outcome_unknown" {
				t.Errorf("request to a hung station: got %v, want outcome_unknown", err)
			}
		case <-time.After(testenv.Patience):
			t.Fatal("a request to a hung station never returned")
		}
	}
}

// TestLeaving checks that a station that shuts down finishes its pending requests and receives no new ones.
func TestLeaving(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	began, end := make(chan struct{}), make(chan struct{})
	var later atomic.Bool
	b.override(func(w http.ResponseWriter, _ *http.Request) {
		if !later.Swap(true) {
			close(began)
			<-end
		}
		_, _ = io.WriteString(w, "done")
	}, nil)
	testenv.Until(a.t, "the stations are connected", a.reaches("station2"))
	response := make(chan string)
	go func() {
		w := httptest.NewRecorder()
		if err := a.ForwardHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil), "station2"); err != nil {
			t.Error(err)
		}
		response <- w.Body.String()
	}()
	<-began
	closed := make(chan struct{})
	go func() {
		b.Close()
		close(closed)
	}()
	testenv.Until(a.t, "new requests are rejected", func() bool {
		return errs.Is(a.ForwardHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil), "station2"), errs.Unavailable)
	})
	close(end)
	if got := <-response; got != "done" {
		t.Errorf("response to the pending request = %q, want done", got)
	}
	<-closed
}

func TestAwaitPeers(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b, c := a.join(), a.join()
	testenv.Until(a.t, "both peers receive the request", func() bool {
		a.AwaitPeers(t.Context(), "counter", 7)
		return b.followed.Load() == 7 && c.followed.Load() == 7
	})
}

func TestLargeBodies(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	b := a.join()
	b.override(func(w http.ResponseWriter, r *http.Request) {
		all, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		_, _ = w.Write(all)
	}, func(_ context.Context, c model.Call) (model.Result, error) { return model.Result{Body: c.Body}, nil })
	testenv.Until(a.t, "the stations are connected", a.reaches("station2"))
	body := bytes.Repeat([]byte("0123456789abcdef"), 1<<17)
	w := httptest.NewRecorder()
	err := a.ForwardHTTP(w, httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(body)), "station2")
	if err != nil || !bytes.Equal(w.Body.Bytes(), body) {
		t.Errorf("ForwardHTTP echoed %d of %d bytes, error %v", w.Body.Len(), len(body), err)
	}
	if res, err := a.Forward(t.Context(), "station2", model.Call{Body: body}); err != nil || !bytes.Equal(res.Body, body) {
		t.Errorf("Forward echoed %d of %d bytes, error %v", len(res.Body), len(body), err)
	}
}

// TestVersionsWithFailingPeer checks that one peer's response does not hide that another peer may have the missing versions.
func TestVersionsWithFailingPeer(t *testing.T) {
	t.Parallel()
	one := bootstrap(t)
	two, three := one.join(), one.join()
	failing := *two.service.Load()
	failing.Versions = func(context.Context, id.Object, uint64, uint64) ([]storage.Version, error) {
		return nil, errs.New(errs.Timeout, "", "Storage is slow.")
	}
	two.service.Store(&failing)
	testenv.Until(t, "a gap is an error", func() bool {
		got, err := three.Versions(t.Context(), "a", 3, 7) // the first station has the versions 4 and 6
		return len(got) == 2 && errs.Is(err, errs.Unavailable)
	})
	testenv.Until(t, "a complete result is not", func() bool {
		got, err := three.Versions(t.Context(), "a", 3, 6)
		return len(got) == 2 && err == nil
	})
}
