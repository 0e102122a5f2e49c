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
	"github.com/dbbasic/station/sdk/testenv"
)

// street lies before a station's port, and can be closed to all traffic without a word.
type street struct {
	net.Listener
	mu sync.RWMutex // held while it is closed
}

func newStreet(t *testing.T) *street {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	return &street{Listener: ln}
}

func (s *street) leadTo(at string) {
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
		go s.carry(here, there)
		go s.carry(there, here)
	}
}

func (s *street) carry(from, to net.Conn) {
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

// TestStationHangs: whoever waits for a station that answers no more learns that the outcome is open.
func TestStationHangs(t *testing.T) {
	t.Parallel()
	a := found(t)
	way := newStreet(t)
	b := a.joinAt(way.Addr().String())
	go way.leadTo(b.port.Addr().String())
	began := make(chan struct{}, 2)
	wait := func(ctx context.Context) {
		began <- struct{}{}
		<-ctx.Done()
	}
	b.response(func(_ http.ResponseWriter, r *http.Request) { wait(r.Context()) }, func(ctx context.Context, _ model.Call) (model.Result, error) {
		wait(ctx)
		return model.Result{}, nil
	})
	a.until("they reach each other", a.reaches("station2"))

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
	way.mu.Lock()
	defer way.mu.Unlock()
	for range 2 {
		select {
		case err := <-outcomes:
			if e, ok := errors.AsType[*errs.Error](err); !ok || e.Kind != errs.Unknown || e.CodeOf() != "outcome_unknown" {
				t.Errorf("a call of a station that hangs gives %v", err)
			}
		case <-time.After(testenv.Patience):
			t.Fatal("a caller waits for ever")
		}
	}
}

// TestLeaving: a station that ends finishes what it has, and gets nothing more.
func TestLeaving(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	began, end := make(chan struct{}), make(chan struct{})
	var later atomic.Bool
	b.response(func(w http.ResponseWriter, _ *http.Request) {
		if !later.Swap(true) {
			close(began)
			<-end
		}
		_, _ = io.WriteString(w, "done")
	}, nil)
	a.until("they reach each other", a.reaches("station2"))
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
	a.until("it gets nothing more", func() bool {
		return errs.Is(a.ForwardHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil), "station2"), errs.Unavailable)
	})
	close(end)
	if got := <-response; got != "done" {
		t.Errorf("the request that it had gets %q", got)
	}
	<-closed
}

func TestAwaitPeers(t *testing.T) {
	t.Parallel()
	a := found(t)
	b, c := a.join(), a.join()
	a.until("the others are asked", func() bool {
		a.AwaitPeers(t.Context(), "counter", 7)
		return b.followed.Load() == 7 && c.followed.Load() == 7
	})
}

func TestLargeBodies(t *testing.T) {
	t.Parallel()
	a := found(t)
	b := a.join()
	b.response(func(w http.ResponseWriter, r *http.Request) {
		all, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		_, _ = w.Write(all)
	}, func(_ context.Context, c model.Call) (model.Result, error) { return model.Result{Body: c.Body}, nil })
	a.until("they reach each other", a.reaches("station2"))
	body := bytes.Repeat([]byte("0123456789abcdef"), 1<<17)
	w := httptest.NewRecorder()
	if err := a.ForwardHTTP(w, httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(body)), "station2"); err != nil || !bytes.Equal(w.Body.Bytes(), body) {
		t.Errorf("%d of %d bytes come back, %v", w.Body.Len(), len(body), err)
	}
	if res, err := a.Forward(t.Context(), "station2", model.Call{Body: body}); err != nil || !bytes.Equal(res.Body, body) {
		t.Errorf("%d of %d bytes come back of a call, %v", len(res.Body), len(body), err)
	}
}
