package pluginrpc

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// stuck is a connection that accepts atOnce bytes without blocking. Blocking writes wait until resume is closed.
type stuck struct {
	mu      sync.Mutex
	atOnce  int
	got     bytes.Buffer
	waiting chan struct{} // signals that a write is blocked
	resume  chan struct{}
}

func newStuck(atOnce int) *stuck {
	return &stuck{atOnce: atOnce, waiting: make(chan struct{}, 1), resume: make(chan struct{})}
}

func (s *stuck) record(b []byte) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, _ := s.got.Write(b)
	return n
}

func (s *stuck) try(b []byte) (int, error) { return s.record(b[:min(len(b), s.atOnce)]), nil }

func (s *stuck) Write(b []byte) (int, error) {
	select {
	case s.waiting <- struct{}{}:
	default:
	}
	<-s.resume
	return s.record(b), nil
}

// frames returns the messages in each frame that was written.
func (s *stuck) frames(t *testing.T) (all [][]string) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for b := s.got.Bytes(); len(b) > 0; {
		size := prefix + int(binary.BigEndian.Uint32(b))
		var texts []string
		used, err := parseFrames(b[:size], func(p part) error {
			texts = append(texts, string(p.message))
			return nil
		})
		if err != nil || used != size {
			t.Fatalf("parsed %d of %d bytes (error: %v)", used, size, err)
		}
		all, b = append(all, texts), b[size:]
	}
	return all
}

func put(t *testing.T, o *outbox, s string) {
	t.Helper()
	out, err := pack(t.Context(), o, &text, &s)
	if err != nil {
		t.Fatal(err)
	}
	out.part = seal(*out.buffer, fieldMessage, 1, 0)
	o.mu.Lock()
	o.put(&out)
	lead := o.lead()
	o.mu.Unlock()
	if lead {
		o.send(true)
	}
}

func shut(o *outbox) {
	o.mu.Lock()
	o.close()
	o.mu.Unlock()
	o.rest.Wait()
}

// TestSenderWritesDirectly checks that the sender writes its own message if the connection does not block.
func TestSenderWritesDirectly(t *testing.T) {
	s := newStuck(1 << 30)
	o := newOutbox(s)
	put(t, o, "first")
	put(t, o, strings.Repeat("l", frameSize+1))
	if got := s.frames(t); len(got) != 2 || got[0][0] != "first" || len(got[1][0]) != frameSize+1 || !empty(o) {
		t.Errorf("got %d frames, want both messages written and an empty outbox", len(got))
	}
	shut(o)
}

// TestQueuedMessagesShareAFrame checks that a sender never blocks, even in the middle of a frame, and that messages
// queued in the meantime are batched into one frame.
func TestQueuedMessagesShareAFrame(t *testing.T) {
	for _, atOnce := range []int{0, 1, 10} {
		s := newStuck(atOnce)
		o := newOutbox(s)
		put(t, o, "first")
		within(t, s.waiting)
		for range 64 {
			put(t, o, "another!")
		}
		close(s.resume)
		testenv.Until(t, "the outbox is empty", func() bool { return empty(o) })
		if got := s.frames(t); len(got) != 2 || len(got[0]) != 1 || len(got[1]) != 64 || got[1][63] != "another!" {
			t.Errorf("atOnce = %d: got frames %q, want one with 1 message and one with 64", atOnce, got)
		}
		shut(o)
	}
}

// TestTurnsAreBounded checks that a sender writes at most maxTurns frames before handing the rest to a
// background goroutine.
func TestTurnsAreBounded(t *testing.T) {
	s := newStuck(1 << 30)
	o := newOutbox(s)
	o.writing = true // as if another goroutine were about to send
	for range 3 * maxTurns {
		put(t, o, strings.Repeat("s", frameSize*2/3))
	}
	o.send(true)
	within(t, s.waiting)
	if got := s.frames(t); len(got) != maxTurns {
		t.Errorf("the sender wrote %d frames, want %d", len(got), maxTurns)
	}
	close(s.resume)
	testenv.Until(t, "the outbox is empty", func() bool { return empty(o) })
	shut(o)
}

// TestLanesAlternate checks that a small message waits for at most one large message, and that large messages are
// not starved.
func TestLanesAlternate(t *testing.T) {
	s := newStuck(0)
	o := newOutbox(s)
	o.writing = true
	for range 3 {
		put(t, o, strings.Repeat("l", frameSize+1))
		for range 2 {
			put(t, o, strings.Repeat("s", frameSize*2/3))
		}
	}
	close(s.resume)
	o.send(true)
	testenv.Until(t, "the outbox is empty", func() bool { return empty(o) })
	var order strings.Builder
	for _, f := range s.frames(t) {
		order.WriteByte(f[0][0])
	}
	if got := order.String(); got != "lslslssss" && got != "slslslsss" {
		t.Errorf("got frame order %q, want large and small frames to alternate", got)
	}
	shut(o)
}

// TestOrdered checks that an ordered outbox keeps messages in order regardless of their size.
func TestOrdered(t *testing.T) {
	s := newStuck(0)
	o := newOutbox(s)
	o.ordered = true
	sizes := []int{1, frameSize + 1, 2, frameSize * 2, 3, 4}
	for _, n := range sizes {
		put(t, o, strings.Repeat("m", n))
	}
	close(s.resume)
	testenv.Until(t, "the outbox is empty", func() bool { return empty(o) })
	var got []int
	for _, f := range s.frames(t) {
		for _, m := range f {
			got = append(got, len(m))
		}
	}
	if !slices.Equal(got, sizes) {
		t.Errorf("got message sizes %d, want %d", got, sizes)
	}
	shut(o)
}

// TestCancellationFollowsItsCall checks that a cancellation never overtakes its call, whatever the call's size.
func TestCancellationFollowsItsCall(t *testing.T) {
	link := newStuck(0)
	o := newOutbox(link)
	c := &calls[string]{out: o, waiting: map[uint64]waiting[string]{}}
	call := func(size int) uint64 {
		s := strings.Repeat("x", size)
		out, err := pack(t.Context(), o, &text, &s)
		if err != nil {
			t.Fatal(err)
		}
		number, err := c.send(&out, 0, waiting[string]{reply: make(chan outcome[string], 1)})
		if err != nil {
			t.Fatal(err)
		}
		return number
	}
	call(frameSize + 1)
	<-link.waiting
	canceled := []uint64{call(frameSize + 1), call(1), call(frameSize + 1)}
	for _, number := range canceled {
		if !c.forget(number) {
			t.Fatalf("call %d is not pending", number)
		}
	}
	close(link.resume)
	o.rest.Wait()
	var seen []string
	if _, err := parseFrames(link.got.Bytes(), func(p part) error {
		seen = append(seen, fmt.Sprint(p.call, p.canceled))
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	for _, number := range canceled {
		sent, gone := slices.Index(seen, fmt.Sprint(number, false)), slices.Index(seen, fmt.Sprint(number, true))
		if sent < 0 || gone < sent {
			t.Errorf("call %d: got parts %v, want the call before its cancellation", number, seen)
		}
	}
	shut(o)
}

// TestCloseDropsQueuedFrames checks that closing the outbox discards its queue and releases the reserved space.
func TestCloseDropsQueuedFrames(t *testing.T) {
	s := newStuck(0)
	o := newOutbox(s)
	for range 10 {
		put(t, o, "text")
	}
	within(t, s.waiting)
	o.mu.Lock()
	o.close()
	o.mu.Unlock()
	close(s.resume)
	o.rest.Wait()
	if got := s.frames(t); len(got) != 1 || !empty(o) {
		t.Errorf("got frames %q, want one frame and an empty outbox", got)
	}
}
