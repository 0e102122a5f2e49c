package pluginrpc

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestUnresponsivePeer checks that the send queue is bounded, and that callers return when their context is canceled,
// whether their call was sent or is still waiting for space in the queue.
func TestUnresponsivePeer(t *testing.T) {
	_, ours := pair(t)
	w := NewCaller(ours, &echoMethod)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var sent, unsent atomic.Int64
	var all sync.WaitGroup
	for i := range 200 {
		all.Go(func() {
			s := strings.Repeat("x", 20<<10)
			if i%10 == 0 {
				s = strings.Repeat("x", 400<<10)
			}
			_, err := w.Call(ctx, &s)
			switch kind := errs.KindOf(Lost(err, "op")); kind {
			case errs.Unknown:
				sent.Add(1)
			case errs.Unavailable:
				unsent.Add(1)
			default:
				t.Errorf("got %v, want errs.Unknown or errs.Unavailable", err)
			}
		})
	}
	testenv.Until(t, "the lanes are full", func() bool {
		s := w
		s.out.mu.Lock()
		defer s.out.mu.Unlock()
		for i := range s.out.lanes {
			n := 0
			for _, q := range s.out.lanes[i].frames {
				n += len(*q.b)
			}
			if n > waitingSize+frameSize {
				t.Errorf("%d bytes are queued, want at most %d", n, waitingSize+frameSize)
			}
			if n < waitingSize/3 {
				return false
			}
		}
		return true
	})
	cancel()
	all.Wait()
	if sent.Load() == 0 || unsent.Load() == 0 {
		t.Errorf("got %d possibly sent and %d unsent calls, want some of each", sent.Load(), unsent.Load())
	}
}

// TestLinkBreaks checks that when a link breaks, running calls end on both sides and their outcome is unknown. Both
// sides must report the reason, and later calls must fail.
func TestLinkBreaks(t *testing.T) {
	began, ended := make(chan struct{}), make(chan struct{})
	w := serve(t, &wire{}, func(ctx context.Context, _ string) (string, error) {
		close(began)
		<-ctx.Done()
		close(ended)
		return "", ctx.Err()
	})
	short, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if err := w.Wait(short); err != nil {
		t.Errorf("Wait on a healthy link = %v, want nil", err)
	}
	go func() {
		<-began
		w.server.link.close()
	}()
	if _, err := w.Call(t.Context(), new("x")); !errs.Is(Lost(err, "op"), errs.Unknown) {
		t.Errorf("got %v, want errs.Unknown", err)
	}
	within(t, ended)
	if err := within(t, w.ended); !errors.Is(err, ErrClosed) || !strings.Contains(err.Error(), "closed locally") {
		t.Errorf("server: got %v, want a local close", err)
	}
	if err := w.Wait(t.Context()); !errors.Is(err, ErrClosed) || !strings.Contains(err.Error(), "closed by peer") {
		t.Errorf("caller: got %v, want a close by the peer", err)
	}
	if _, err := w.Call(t.Context(), new("x")); !errs.Is(Lost(err, "op"), errs.Unavailable) {
		t.Errorf("call on a broken link: got %v, want errs.Unavailable", err)
	}
}

// TestUnsentCallsAreKnown checks that, when a link breaks, a partly written call has an unknown outcome, while queued
// calls are reported as unsent.
func TestUnsentCallsAreKnown(t *testing.T) {
	theirs, ours := pair(t)
	c := NewCaller(ours, &echoMethod)
	var all sync.WaitGroup
	call := func(s string, want errs.Kind) {
		all.Go(func() {
			if _, err := c.Call(t.Context(), &s); !errs.Is(Lost(err, "op"), want) {
				t.Errorf("call of %d bytes: got %v, want kind %v", len(s), err, want)
			}
		})
	}
	waiting := func(calls int, handed uint64) {
		t.Helper()
		testenv.Until(t, "the calls are pending", func() bool {
			c.out.mu.Lock()
			defer c.out.mu.Unlock()
			return len(c.waiting) == calls && c.out.lanes[0].handed+c.out.lanes[1].handed == handed
		})
	}
	call(strings.Repeat("l", 10<<20), errs.Unknown) // much larger than the socket buffer
	waiting(1, 1)
	call("unsent", errs.Unavailable)
	call("unsent as well", errs.Unavailable)
	waiting(3, 1)
	if err := theirs.Close(); err != nil {
		t.Fatal(err)
	}
	all.Wait()
}

// TestMalformedFrames checks that either side closes the link and reports the reason when it receives invalid data.
func TestMalformedFrames(t *testing.T) {
	number := func(n uint32) string { return string(binary.BigEndian.AppendUint32(nil, n)) }
	for what, bytes := range map[string]string{
		"empty frame":                number(0),
		"oversized frame":            number(maxFrame + 1),
		"text":                       "HTTP/1.1 400 Bad Request",
		"invalid part":               number(4) + "none",
		"part longer than its frame": number(2) + "\n\x7f",
	} {
		for _, side := range []string{"caller", "server"} {
			theirs, ours := pair(t)
			ended := make(chan error, 1)
			if side == "caller" {
				c := NewCaller(ours, &echoMethod)
				go func() { ended <- c.Wait(context.Background()) }()
			} else {
				go func() { ended <- Serve(ours, &echoMethod, replying(echo)) }()
			}
			if _, err := theirs.Write([]byte(bytes)); err != nil {
				t.Fatal(err)
			}
			if err := within(t, ended); err == nil || !strings.Contains(err.Error(), "malformed ") {
				t.Errorf("%s sent to the %s: got %v, want a malformed data error", what, side, err)
			}
			if n, err := theirs.Read(make([]byte, 1)); n != 0 || err == nil {
				t.Errorf("%s sent to the %s: the link is still open", what, side)
			}
		}
	}
}

// TestTruncatedFrame checks that a truncated frame ends the link, and that a frame's declared size is not allocated
// before its data arrives.
func TestTruncatedFrame(t *testing.T) {
	theirs, ours := pair(t)
	ended := make(chan error, 1)
	go func() { ended <- Serve(ours, &echoMethod, replying(echo)) }()
	if _, err := theirs.Write(binary.BigEndian.AppendUint32(nil, maxFrame)); err != nil {
		t.Fatal(err)
	}
	if err := theirs.Close(); err != nil {
		t.Fatal(err)
	}
	if err := within(t, ended); !errors.Is(err, ErrClosed) || !strings.Contains(err.Error(), "closed by peer") {
		t.Errorf("got %v, want a close by the peer", err)
	}
	r := &hugeFrameReader{}
	if err := receive(r, nil, func() {}); !errors.Is(err, io.ErrNoProgress) || r.largest > maxPrealloc {
		t.Errorf("allocated %d bytes after receiving only 64 KiB (error: %v)", r.largest, err)
	}
}

// hugeFrameReader yields only the start of a maximum-size frame.
type hugeFrameReader struct {
	reads, largest int
}

// Read implements io.Reader.
func (r *hugeFrameReader) Read(b []byte) (int, error) {
	r.largest = max(r.largest, len(b))
	r.reads++
	if r.reads > 2 {
		return 0, io.ErrNoProgress
	}
	if r.reads == 1 {
		binary.BigEndian.PutUint32(b, maxFrame)
		return len(b), nil
	}
	return 1, nil
}

// TestServeBatches checks that batches run one at a time, that each includes all calls that have arrived, and that one
// call's error does not affect the others.
func TestServeBatches(t *testing.T) {
	theirs, ours := pair(t)
	release, first := make(chan struct{}), make(chan struct{})
	var sizes []int
	var calls atomic.Int64
	ended := make(chan error, 1)
	go func() {
		ended <- ServeBatches(theirs, &echoMethod, func(list []string) []string {
			if calls.Add(1) == 1 {
				close(first)
				<-release
			}
			sizes = append(sizes, len(list))
			if list[0] == "panic" {
				panic("on purpose")
			}
			return append([]string(nil), list...)
		})
	}()
	c := NewCaller(ours, &echoMethod)
	w := &wire{Caller: c}
	var all sync.WaitGroup
	all.Go(func() { w.must(t, "first") })
	<-first
	for range 50 {
		all.Go(func() { w.must(t, "another") })
	}
	all.Go(func() {
		if _, err := c.Call(t.Context(), new("malformed")); !errs.Is(err, errs.Invalid) {
			t.Errorf("malformed call: got %v, want errs.Invalid", err)
		}
	})
	gone, cancel := context.WithCancel(t.Context())
	var canceled sync.WaitGroup
	canceled.Go(func() {
		if _, err := c.Call(gone, new("another")); !errs.Is(Lost(err, "op"), errs.Unknown) {
			t.Errorf("canceled call: got %v, want errs.Unknown", err)
		}
	})
	testenv.Until(t, "all calls are sent", func() bool {
		c.out.mu.Lock()
		defer c.out.mu.Unlock()
		return len(c.waiting) == 53 && !c.out.writing
	})
	cancel()
	canceled.Wait()
	close(release)
	all.Wait()
	if _, err := c.Call(t.Context(), new("panic")); !errs.Is(err, errs.Internal) {
		t.Errorf("panicking call: got %v, want errs.Internal", err)
	}
	w.must(t, "after")
	if err := ours.Close(); err != nil {
		t.Fatal(err)
	}
	if err := within(t, ended); err == nil {
		t.Error("the server stopped without an error")
	}
	if len(sizes) < 3 || sizes[1] < 50 {
		t.Errorf("got batch sizes %v, want at least 3 batches with 50 or more calls in the second", sizes)
	}
}
