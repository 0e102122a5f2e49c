package pluginrpc

import (
	"context"
	"runtime"
	"slices"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/dbbasic/station/sdk/errs"
)

const (
	// frameSize is the maximum number of bytes batched into a frame. A larger message gets its own frame.
	frameSize = 32 << 10
	// waitingSize is the maximum number of bytes queued in each lane. A larger message takes up the whole lane.
	waitingSize = 1 << 20
	// maxTurns is the maximum number of frames that a sender writes before handing the rest to a background goroutine.
	maxTurns = 8
)

// outbox is the send queue for one side of a link. Queued small messages are batched into a frame. Large messages use a
// second lane, and the lanes alternate, so a small message waits for at most one large message.
//
// If no write is in progress, the goroutine that queues a message writes as much of the queue as the connection accepts
// without blocking. This avoids waking another goroutine. A background goroutine writes the remainder.
type outbox struct {
	link    writer
	limit   int  // the maximum message size in bytes
	ordered bool // if set, all messages use the same lane

	mu      sync.Mutex
	lanes   [2]lane
	turn    int
	writing bool // a goroutine is writing and will check the queue before it stops
	closed  bool
	rest    sync.WaitGroup // tracks the background writer, if any
}

// writer is the connection that an outbox writes to.
type writer interface {
	try(b []byte) (int, error) // writes as much as possible without blocking
	Write(b []byte) (int, error)
}

type lane struct {
	room   *semaphore.Weighted // limits the queued bytes
	frames []queued
	begun  uint64 // the number of frames created
	handed uint64 // the number of frames that may have been written, at least in part
}

type queued struct {
	b      *[]byte
	weight int64 // the amount acquired from lane.room
}

func newOutbox(link writer) *outbox {
	o := &outbox{link: link, limit: MaxMessage}
	for i := range o.lanes {
		o.lanes[i].room = semaphore.NewWeighted(waitingSize)
	}
	return o
}

// sealed is an encoded part with space reserved in a lane.
type sealed struct {
	lane   *lane
	buffer *[]byte // part is a suffix of this buffer
	part   []byte
	weight int64
}

// reserve waits until there is queue space for a message of about size bytes. It returns ctx.Err() if ctx is done first.
func (o *outbox) reserve(ctx context.Context, size int) (sealed, error) {
	l := &o.lanes[0]
	if size > frameSize || o.ordered {
		l = &o.lanes[1]
	}
	s := sealed{lane: l, weight: min(int64(headroom+size), waitingSize)}
	if !l.room.TryAcquire(s.weight) { // if space is available, send a response even if ctx is done
		if err := l.room.Acquire(ctx, s.weight); err != nil {
			return sealed{}, err
		}
	}
	s.buffer = buffers.Get(headroom + size)
	*s.buffer = (*s.buffer)[:headroom]
	return s, nil
}

// pack reserves queue space for v and encodes v. It returns errs.Unavailable if ctx is done before space is available,
// errs.TooLarge if the message exceeds the limit, and errs.Internal if v cannot be encoded, for example because a
// plugin's value panics during encoding.
func pack[T any](ctx context.Context, o *outbox, f *Format[T], v *T) (sealed, error) {
	size, err := sizeOf(f, v)
	if err != nil {
		return sealed{}, err
	}
	s, err := o.reserve(ctx, size)
	if err != nil {
		return sealed{}, unsent(err)
	}
	b, err := encode(f, *s.buffer, v)
	if n := len(b) - headroom; err == nil && n > o.limit {
		err = errs.New(errs.TooLarge, "", "The message is %d bytes, but messages between the kernel and a plugin are limited to %d MiB.",
			n, o.limit>>20)
	}
	if err != nil {
		s.drop()
		return sealed{}, errs.From(err)
	}
	*s.buffer = b
	return s, nil
}

func sizeOf[T any](f *Format[T], v *T) (n int, err error) {
	defer guard("link", &err)
	return f.Size(v), nil
}

func encode[T any](f *Format[T], b []byte, v *T) (out []byte, err error) {
	defer guard("link", &err)
	return f.Append(b, v)
}

// drop releases the queue space and the buffer that reserve acquired.
func (s *sealed) drop() {
	s.lane.room.Release(s.weight)
	buffers.Put(s.buffer)
}

// put queues a part and returns the number of its frame within the lane. The caller must hold mu and call lead
// afterward. The outbox must not be closed.
func (o *outbox) put(s *sealed) uint64 {
	l := s.lane
	if len(s.part) > frameSize {
		l.begun++
		*s.buffer = (*s.buffer)[len(*s.buffer)-len(s.part)-prefix:]
		l.frames = append(l.frames, queued{s.buffer, s.weight})
	} else {
		b := l.open(len(s.part))
		*b = append(*b, s.part...)
		l.frames[len(l.frames)-1].weight += s.weight
		buffers.Put(s.buffer)
	}
	return l.begun
}

// open returns the lane's last frame if it has space for n more bytes, and a new frame otherwise.
func (l *lane) open(n int) *[]byte {
	if len(l.frames) > 0 {
		if b := l.frames[len(l.frames)-1].b; len(*b)+n <= frameSize {
			return b
		}
	}
	l.begun++
	b := buffers.Get(prefix)
	l.frames = append(l.frames, queued{b: b})
	return b
}

// putCancel queues a cancellation. The cancellation must use the same lane as the call, so that it cannot overtake the
// call. No queue space is reserved, because a cancellation takes only a few bytes and is sent at most once per call.
// The caller must hold the outbox's mu and call lead afterward.
func (l *lane) putCancel(call uint64) {
	b := l.open(headroom)
	*b = appendCancel(*b, call)
}

// lead makes the calling goroutine the writer if no other goroutine is writing, and reports whether it did so. The
// caller must hold mu. If lead returns true, the caller must release mu and then call send.
func (o *outbox) lead() bool {
	if o.writing || o.closed {
		return false
	}
	o.writing = true
	return true
}

// send writes the queued frames without blocking. alone means that no other goroutine is likely to add to the frame
// soon. If alone is false, send yields first so that more messages share the frame.
func (o *outbox) send(alone bool) {
	if !alone {
		runtime.Gosched()
	}
	for range maxTurns {
		l, q := o.dequeue()
		if l == nil {
			return
		}
		n, err := o.link.try(*q.b)
		if err == nil && n < len(*q.b) {
			o.leave(l, q, n)
			return
		}
		l.sent(q)
		if err != nil {
			return // keep o.writing set, so that the broken connection gets no more writes
		}
	}
	if l, q := o.dequeue(); l != nil {
		o.leave(l, q, 0)
	}
}

// leave starts a background goroutine that writes q from offset n and then drains the queue.
func (o *outbox) leave(l *lane, q queued, n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		l.sent(q)
		return
	}
	o.rest.Go(func() {
		for ; l != nil; l, q = o.dequeue() {
			_, err := o.link.Write((*q.b)[n:])
			l.sent(q)
			if err != nil {
				return
			}
			n = 0
		}
	})
}

// sent releases a frame's queue space and buffer.
func (l *lane) sent(q queued) {
	l.room.Release(q.weight)
	buffers.Put(q.b)
}

// dequeue returns the next frame to write. It returns a nil lane if the outbox is empty or closed; the caller then
// stops writing.
func (o *outbox) dequeue() (*lane, queued) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for range o.lanes {
		o.turn = 1 - o.turn
		l := &o.lanes[o.turn]
		if len(l.frames) == 0 {
			continue
		}
		q := l.frames[0]
		l.frames = slices.Delete(l.frames, 0, 1) // the queue holds a few dozen frames at most
		l.handed++
		finish(*q.b)
		return l, q
	}
	o.writing = false
	return nil, queued{}
}

// close discards the queued frames. The caller must hold mu, must call close only once, and must also close the link.
func (o *outbox) close() {
	o.closed = true
	for i := range o.lanes {
		l := &o.lanes[i]
		for _, q := range l.frames {
			l.sent(q)
		}
		l.frames = nil
	}
}
