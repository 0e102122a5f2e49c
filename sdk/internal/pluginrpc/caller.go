package pluginrpc

import (
	"context"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/status"

	"github.com/dbbasic/station/sdk/errs"
)

// Method describes a plugin method that is called often enough to get a dedicated link.
type Method[Req, Res any] struct {
	Name   string
	Req    Format[Req]
	Result Format[Res]
	// Ordered makes calls arrive in the order in which they were started. Otherwise small calls may overtake large
	// ones.
	Ordered bool
}

// Format defines the wire encoding of a method's requests or results.
type Format[T any] struct {
	Size   func(*T) int // estimates the encoded size, to within a few dozen bytes per field
	Append func([]byte, *T) ([]byte, error)
	Parse  func([]byte) (T, error) // must not retain its argument
}

// Caller is the calling side of a method. It is usable until its link breaks.
type Caller[Req, Res any] struct {
	calls[Res]
	method   *Method[Req, Res]
	channels sync.Pool // reusable response channels
}

// NewCaller returns a Caller for m that uses conn as its link. The Caller closes conn when the link breaks. Close conn
// to stop the Caller.
func NewCaller[Req, Res any](conn net.Conn, m *Method[Req, Res]) *Caller[Req, Res] {
	c := &Caller[Req, Res]{
		method: m,
		calls:  calls[Res]{parse: m.Result.Parse, waiting: map[uint64]waiting[Res]{}, broken: make(chan struct{})},
	}
	c.link = newLink(conn)
	c.out = newOutbox(c.link)
	c.out.ordered = m.Ordered
	go func() { c.failAll(receive(c.link, c.deliver, func() {})) }()
	return c
}

// Wait blocks until the link breaks and returns the reason. It returns nil if ctx is done first.
func (s *calls[Res]) Wait(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-s.broken:
		return s.err
	}
}

// Call makes a call and waits for the response. If ctx is done first, Call returns and cancels the call on the other
// side.
//
// Call returns any error that the other side reports, or errs.Unavailable if the call was definitely not sent. Use
// OutcomeKnown to distinguish these two cases from errors that leave the outcome unknown.
func (c *Caller[Req, Res]) Call(ctx context.Context, req *Req) (res Res, err error) {
	if err := ctx.Err(); err != nil {
		return res, unsent(err)
	}
	out, err := pack(ctx, c.out, &c.method.Req, req)
	if err != nil {
		return res, err
	}
	var timeout time.Duration
	if deadline, ok := ctx.Deadline(); ok {
		timeout = max(time.Until(deadline), time.Microsecond)
	}
	got, ok := c.channels.Get().(chan outcome[Res])
	if !ok {
		got = make(chan outcome[Res], 1)
	}
	defer c.channels.Put(got) // no send on got is pending by then
	number, err := c.send(&out, timeout, waiting[Res]{reply: got})
	if err != nil {
		return res, unsent(err)
	}
	select {
	case a := <-got:
		return a.result, a.err
	case <-ctx.Done():
		if !c.forget(number) {
			a := <-got
			return a.result, a.err
		}
		return res, FromStatus(status.FromContextError(ctx.Err()).Err())
	}
}

// Begin starts a call without a deadline and does not wait for the response. It later calls done with the results that
// Call would have returned. done runs on the goroutine that reads all responses, or on the calling goroutine if the
// call cannot be sent. done may start other calls but must not wait for their responses.
func (c *Caller[Req, Res]) Begin(req *Req, done func(Res, error)) {
	var none Res
	out, err := pack(context.Background(), c.out, &c.method.Req, req)
	if err != nil {
		done(none, err)
		return
	}
	if _, err := c.send(&out, 0, waiting[Res]{done: done}); err != nil {
		done(none, unsent(err))
	}
}

// Release ends a call whose response has arrived, and whose handler is waiting in Call.ReplyAndWait.
func (c *Caller[Req, Res]) Release(number uint64) {
	c.out.mu.Lock()
	if c.err != nil {
		c.out.mu.Unlock()
		return
	}
	c.out.lanes[0].putCancel(number) // the call has arrived, so any lane will do
	lead, alone := c.out.lead(), len(c.waiting) == 0
	c.out.mu.Unlock()
	if lead {
		c.out.send(alone)
	}
}

// unsent returns the error for a call that never reaches the other side.
func unsent(err error) error {
	return &errs.Error{Kind: errs.Unavailable, Op: "link", Err: err}
}

// calls tracks the pending calls on a Caller's link.
type calls[Res any] struct {
	link    *link
	out     *outbox // out.mu also guards last, waiting and err
	last    uint64  // the number of the most recent call
	waiting map[uint64]waiting[Res]
	err     error // why the link broke

	broken chan struct{} // closed once err is set
	parse  func([]byte) (Res, error)
}

// waiting is a pending call. Exactly one of reply and done is set.
type waiting[Res any] struct {
	reply chan<- outcome[Res] // has capacity 1
	done  func(Res, error)
	lane  *lane
	frame uint64 // the number of the call's frame in lane
}

func (w *waiting[Res]) notify(a outcome[Res]) {
	if w.done != nil {
		w.done(a.result, a.err)
		return
	}
	w.reply <- a
}

type outcome[Res any] struct {
	result Res
	err    error
}

// send sends a call and registers w to receive the response. If the link is broken, send returns the reason.
func (s *calls[Res]) send(out *sealed, timeout time.Duration, w waiting[Res]) (number uint64, err error) {
	s.out.mu.Lock()
	if s.err != nil {
		s.out.mu.Unlock()
		out.drop()
		return 0, s.err
	}
	s.last++
	number = s.last
	out.part = seal(*out.buffer, fieldMessage, number, timeout)
	w.lane, w.frame = out.lane, s.out.put(out)
	s.waiting[number] = w
	lead, alone := s.out.lead(), s.out.ordered || len(s.waiting) == 1 // ordered calls are already batched
	s.out.mu.Unlock()
	if lead {
		s.out.send(alone)
	}
	return number, nil
}

// forget cancels a call and releases its resources on both sides. It returns false if the response has been or is being
// delivered.
func (s *calls[Res]) forget(number uint64) bool {
	s.out.mu.Lock()
	w, ok := s.waiting[number]
	if !ok {
		s.out.mu.Unlock()
		return false
	}
	delete(s.waiting, number)
	w.lane.putCancel(number)
	lead := s.out.lead()
	s.out.mu.Unlock()
	if lead {
		s.out.send(true)
	}
	return true
}

// deliver passes a response to the matching pending call.
func (s *calls[Res]) deliver(p part) error {
	s.out.mu.Lock()
	w, ok := s.waiting[p.call]
	delete(s.waiting, p.call)
	s.out.mu.Unlock()
	if !ok {
		return nil // the call was canceled
	}
	var a outcome[Res]
	var err error
	if p.status == nil {
		a.result, err = s.parse(p.message)
	} else {
		a.err, err = statusFormat.Parse(p.status)
	}
	if err != nil {
		a.err = lostResponse(err)
	}
	w.notify(a)
	return nil
}

// lostResponse returns the error for a call that was sent but whose response is lost.
func lostResponse(err error) error {
	return &errs.Error{Kind: errs.Unavailable, Op: "link", Err: connectionError{err}}
}

// failAll fails all waiting calls, whether or not they were sent.
func (s *calls[Res]) failAll(err error) {
	s.link.close()
	s.out.mu.Lock()
	s.err = linkError(err)
	s.out.close()
	waiting := s.waiting
	s.waiting = nil
	s.out.mu.Unlock()
	close(s.broken) // close first, so that callers do not query this process to resolve an unknown outcome
	for _, w := range waiting {
		a := outcome[Res]{err: lostResponse(s.err)}
		if w.frame > w.lane.handed {
			a.err = unsent(s.err)
		}
		w.notify(a)
	}
	s.out.rest.Wait()
}

// Broken reports whether the link has broken.
func (s *calls[Res]) Broken() bool {
	select {
	case <-s.broken:
		return true
	default:
		return false
	}
}
