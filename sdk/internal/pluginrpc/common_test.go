package pluginrpc

import (
	"cmp"
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/dbbasic/station/sdk/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// text is the Format for plain strings.
var text = Format[string]{
	Size: func(s *string) int { return len(*s) },
	Append: func(b []byte, s *string) ([]byte, error) {
		if *s == "no message" {
			panic("on purpose")
		}
		return append(b, *s...), nil
	},
	Parse: func(b []byte) (string, error) {
		if string(b) == "malformed" {
			return "", errMalformed
		}
		return string(b), nil
	},
}

var echoMethod = Method[string, string]{Name: "test.Echo", Req: text, Result: text}

// pair returns the two ends of a link.
func pair(t testing.TB) (a, b *net.UnixConn) {
	t.Helper()
	a, f, err := NewLink()
	if err != nil {
		t.Fatal(err)
	}
	if b, err = OpenLink(f); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = a.Close() // either end may already be closed
		_ = b.Close()
	})
	return a, b
}

// wire holds both sides of a link.
type wire struct {
	*Caller[string, string]
	server   *linkServer[string, string]
	ended    chan error // receives the server's result
	maxCalls int        // overrides the concurrency limit if set
	limit    int        // overrides the response size limit if set
}

// serve connects w to a server that handles calls with do.
func serve(t *testing.T, w *wire, do func(context.Context, string) (string, error)) *wire {
	t.Helper()
	theirs, ours := pair(t)
	w.server = newLinkServer(theirs, &echoMethod)
	w.server.do = replying(do)
	w.server.maxCalls = cmp.Or(w.maxCalls, w.server.maxCalls)
	w.server.out.limit = cmp.Or(w.limit, w.server.out.limit)
	w.ended = make(chan error, 1)
	var ended atomic.Bool
	go func() {
		w.ended <- w.server.serve()
		ended.Store(true)
	}()
	w.Caller = NewCaller(ours, &echoMethod)
	t.Cleanup(func() {
		_ = ours.Close()
		testenv.Until(t, "the server has stopped", ended.Load)
		within(t, w.broken)
	})
	return w
}

func echo(_ context.Context, s string) (string, error) { return s, nil }

// replying returns a handler that replies with the result of do.
func replying(do func(context.Context, string) (string, error)) func(*Call[string, string]) {
	return func(c *Call[string, string]) {
		var res string
		err := func() (err error) {
			defer guard("echo", &err)
			res, err = do(c.Context, c.Req)
			return err
		}()
		c.Reply(&res, err)
	}
}

// must makes a call and checks that the response echoes s.
func (w *wire) must(t *testing.T, s string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if got, err := w.Call(ctx, &s); err != nil || got != s {
		t.Errorf("Call(%.20q) = %.20q, %v; want an echo", s, got, err)
	}
}

// free waits until both sides have released all resources held by their calls.
func (w *wire) free(t *testing.T) {
	t.Helper()
	testenv.Until(t, "both sides are idle", func() bool {
		s, a := w.Caller, w.server
		s.out.mu.Lock()
		defer s.out.mu.Unlock()
		a.out.mu.Lock()
		defer a.out.mu.Unlock()
		return len(s.waiting) == 0 && len(a.running) == 0 && a.calls == 0 && empty(s.out) && empty(a.out)
	})
}

func empty(o *outbox) bool {
	for i := range o.lanes {
		if !o.lanes[i].room.TryAcquire(waitingSize) {
			return false
		}
		o.lanes[i].room.Release(waitingSize)
	}
	return true
}

// within receives a value from c. The test fails if no value arrives within a minute.
func within[T any](t *testing.T, c <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(time.Minute):
		t.Fatal("timed out waiting on a channel")
	}
	return v
}
