package pluginrpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestCallsShareALink checks that concurrent calls of many sizes each get their own response.
func TestCallsShareALink(t *testing.T) {
	w := serve(t, &wire{}, echo)
	var all sync.WaitGroup
	for i := range 64 {
		all.Go(func() {
			for j := range 50 {
				w.must(t, fmt.Sprint(i, j))
			}
			w.must(t, strings.Repeat(fmt.Sprint(i, " "), 1000*i)) // from 0 bytes to 190 KB
		})
	}
	all.Wait()
	w.free(t)
}

// TestDeadline checks that the deadline reaches the handler, and that the caller returns on time even if the handler
// does not.
func TestDeadline(t *testing.T) {
	left, ended, returned := make(chan time.Duration, 1), make(chan error, 1), make(chan struct{})
	w := serve(t, &wire{}, func(ctx context.Context, s string) (string, error) {
		if s == "echo" {
			return s, nil
		}
		deadline, _ := ctx.Deadline()
		left <- time.Until(deadline)
		<-ctx.Done()
		ended <- ctx.Err()
		<-returned // otherwise the response could race with the caller's deadline
		return "", ctx.Err()
	})
	w.must(t, "echo")
	const limit = 2 * time.Second // leaves time to send the call on a busy machine
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	s := "slow"
	_, err := w.Call(ctx, &s)
	close(returned)
	if !errors.Is(err, context.DeadlineExceeded) && !errs.Is(err, errs.Timeout) || !errs.Is(Lost(err, "op"), errs.Unknown) {
		t.Errorf("got %v, want a timeout with an unknown outcome", err)
	}
	if d := within(t, left); d <= 0 || d > limit {
		t.Errorf("the handler's deadline was in %v, want at most %v", d, limit)
	}
	if err := within(t, ended); err == nil {
		t.Error("the handler's context was not canceled")
	}
	w.free(t)
}

// TestNoDeadline checks that the handler has no deadline if the caller has none.
func TestNoDeadline(t *testing.T) {
	w := serve(t, &wire{}, func(ctx context.Context, _ string) (string, error) {
		_, has := ctx.Deadline()
		return fmt.Sprint(has), nil
	})
	if got, err := w.Call(context.Background(), new("x")); err != nil || got != "false" {
		t.Errorf("handler has a deadline = %q, %v; want false", got, err)
	}
}

// TestCancel checks that canceling a call cancels the handler's context and leaks nothing.
func TestCancel(t *testing.T) {
	began, ended := make(chan struct{}), make(chan error, 1)
	w := serve(t, &wire{}, func(ctx context.Context, _ string) (string, error) {
		close(began)
		<-ctx.Done()
		ended <- ctx.Err()
		return "", ctx.Err()
	})
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-began
		cancel()
	}()
	if _, err := w.Call(ctx, new("x")); !errs.Is(Lost(err, "op"), errs.Unknown) {
		t.Errorf("got %v, want errs.Unknown", err)
	}
	if err := within(t, ended); !errors.Is(err, context.Canceled) {
		t.Errorf("handler's context: got %v, want context.Canceled", err)
	}
	w.free(t)
}

// TestAlreadyCanceled checks that a call with a canceled context is never sent.
func TestAlreadyCanceled(t *testing.T) {
	w := serve(t, &wire{}, echo)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := w.Call(ctx, new("x")); !errs.Is(Lost(err, "op"), errs.Unavailable) {
		t.Errorf("got %v, want errs.Unavailable", err)
	}
	w.free(t)
}

// TestErrorsAffectOnlyTheirCall checks that panics, errors and malformed messages do not affect other calls.
func TestErrorsAffectOnlyTheirCall(t *testing.T) {
	full := &errs.Error{
		Kind: errs.Refused, Code: "no_way", Message: "not today", Status: 409, Line: 7, Traceback: "at 7", Allow: []string{"GET"},
		RetryAfter: time.Second, Op: "test", Err: errors.New("cause"),
	}
	release := make(chan struct{})
	w := serve(t, &wire{}, func(_ context.Context, s string) (string, error) {
		switch s {
		case "wait":
			<-release
		case "panic":
			panic("on purpose")
		case "full":
			return "", full
		case "plain":
			return "", errors.New("plain")
		case "result":
			return "malformed", nil
		case "encode":
			return "no message", nil
		case "nothing":
			var e *errs.Error
			return "", e
		case "error":
			return "", panics{}
		case "bytes":
			return "", fmt.Errorf("\xff: %w", status.Error(codes.NotFound, "from another call"))
		}
		return s, nil
	})
	var concurrent sync.WaitGroup
	concurrent.Go(func() { w.must(t, "wait") })
	for what, want := range map[string]errs.Kind{
		"panic": errs.Internal, "full": errs.Refused, "plain": errs.Internal, "malformed": errs.Invalid, "result": errs.Unknown,
		"encode": errs.Internal, "nothing": errs.Internal, "error": errs.Internal, "bytes": errs.Unknown, "no message": errs.Internal,
	} {
		_, err := w.Call(t.Context(), &what)
		if err = Lost(err, "op"); !errs.Is(err, want) {
			t.Errorf("%s: got %v, want kind %v", what, err, want)
		}
		e := errs.From(err)
		if what != "full" {
			continue
		}
		if e.Code != full.Code || e.Message != full.Message || e.Status != full.Status || e.Line != full.Line ||
			e.Traceback != full.Traceback || len(e.Allow) != 1 || e.RetryAfter != full.RetryAfter || e.Op != full.Op ||
			e.Err == nil || e.Err.Error() != "cause" {
			t.Errorf("got %+v, want %+v", e, full)
		}
	}
	close(release)
	concurrent.Wait()
	w.must(t, "after")
	w.free(t)
}

// panics is an error whose Error method panics.
type panics struct{}

func (panics) Error() string { panic("on purpose") }

// TestCallsThatWaitForRoomCount checks that a call whose response is waiting for space in the outbox counts as running
// until the call is canceled.
func TestCallsThatWaitForRoomCount(t *testing.T) {
	const limit = 8
	theirs, ours := pair(t)
	s := newLinkServer(theirs, &echoMethod)
	s.maxCalls = limit
	large := strings.Repeat("x", waitingSize)
	s.do = replying(func(context.Context, string) (string, error) { return large, nil })
	ended := make(chan error, 1)
	go func() { ended <- s.serve() }()
	for i := range uint64(limit) {
		sendPart(t, ours, seal(make([]byte, headroom), fieldMessage, i+1, 0))
	}
	running := func() (calls, waited int) {
		s.out.mu.Lock()
		defer s.out.mu.Unlock()
		return s.calls, len(s.running)
	}
	testenv.Until(t, "one response fills the lane", func() bool {
		calls, waited := running()
		return calls == limit-1 && waited == limit-1
	})
	for i := range uint64(limit) {
		sendPart(t, ours, appendCancel(nil, i+1))
	}
	testenv.Until(t, "the canceled calls have ended", func() bool { calls, waited := running(); return calls == 0 && waited == 0 })
	if err := ours.Close(); err != nil {
		t.Fatal(err)
	}
	if err := within(t, ended); err == nil {
		t.Error("the server stopped without an error")
	}
}

// sendPart sends a frame with one part.
func sendPart(t *testing.T, to io.Writer, part []byte) {
	t.Helper()
	frame := append(make([]byte, prefix), part...)
	finish(frame)
	if _, err := to.Write(frame); err != nil {
		t.Fatal(err)
	}
}

// TestSlowHandlers checks that slow calls do not delay others, and that calls beyond the concurrency limit are rejected.
func TestSlowHandlers(t *testing.T) {
	const limit = 200
	release := make(chan struct{})
	var running atomic.Int64
	w := serve(t, &wire{maxCalls: limit}, func(_ context.Context, s string) (string, error) {
		if s == "slow" {
			running.Add(1)
			<-release
		}
		return s, nil
	})
	var all sync.WaitGroup
	for range limit - 1 {
		all.Go(func() { w.must(t, "slow") })
	}
	testenv.Until(t, "all slow calls are running", func() bool { return running.Load() == limit-1 })
	w.must(t, "quick")
	all.Go(func() { w.must(t, "slow") })
	testenv.Until(t, "the limit is reached", func() bool { return running.Load() == limit })
	if _, err := w.Call(t.Context(), new("one too many")); !errs.Is(err, errs.Busy) {
		t.Errorf("call beyond the limit: got %v, want errs.Busy", err)
	}
	close(release)
	all.Wait()
	w.must(t, "after")
	w.free(t)
}

// TestMessageLimit checks that the size limit is exact in both directions, and that an oversized message does not break
// the link. TestParts checks that a frame can hold the largest message.
func TestMessageLimit(t *testing.T) {
	const limit = 1 << 20
	large := strings.Repeat("x", limit+1)
	w := serve(t, &wire{limit: limit}, func(_ context.Context, s string) (string, error) {
		if s == "large" {
			return large, nil
		}
		return s, nil
	})
	w.out.limit = limit
	for _, s := range []string{large, "large"} {
		if _, err := w.Call(t.Context(), &s); !errs.Is(Lost(err, "op"), errs.TooLarge) {
			t.Errorf("Call(%.10q): got %v, want errs.TooLarge", s, err)
		}
	}
	w.must(t, large[:limit])
	w.free(t)
}
