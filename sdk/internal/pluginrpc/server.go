package pluginrpc

import (
	"context"
	"net"
	"sync"
	"sync/atomic"

	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/dbbasic/station/sdk/errs"
)

const (
	// maxCalls is the maximum number of concurrent calls on a link or a gRPC server.
	maxCalls = 1 << 20
	// maxIdle is the maximum number of idle worker goroutines per link.
	maxIdle = 64
)

// Serve serves m on conn until the link breaks or is closed. It runs the handler do concurrently for each call. The
// handler must reply exactly once. Serve closes conn and returns the error that ended the link.
func Serve[Req, Res any](conn net.Conn, m *Method[Req, Res], do func(*Call[Req, Res])) error {
	s := newLinkServer(conn, m)
	s.do = do
	return s.serve()
}

// Call is a call being served by Serve.
type Call[Req, Res any] struct {
	Req Req
	// Context is canceled when the caller cancels before the reply, the deadline passes, the link breaks, or the
	// handler returns.
	Context context.Context //nolint:containedctx // scoped to the call
	Cancel  context.CancelFunc

	number uint64
	err    error // if set, this error is sent as the reply and the handler is not run
	server *linkServer[Req, Res]
}

// Reply sends the response to the caller. The handler may keep running afterward.
func (c *Call[Req, Res]) Reply(res *Res, err error) {
	c.server.reply(c.Context, c.number, res, err, false)
}

// ReplyAndWait is like Reply, but then waits until the caller has canceled the call or passed Number to Caller.Release, or the link has
// broken. The response must therefore contain Number.
func (c *Call[Req, Res]) ReplyAndWait(res *Res) {
	if c.server.reply(c.Context, c.number, res, nil, true) {
		<-c.Context.Done()
	}
}

// Number identifies the call on its link.
func (c *Call[Req, Res]) Number() uint64 { return c.number }

// ServeBatches is like Serve but serves calls in batches, one batch at a time. The handler do receives all requests
// that arrived together and returns one result for each request. The handler runs on the reading goroutine, which
// avoids waking another goroutine. Cancellations are ignored.
func ServeBatches[Req, Res any](conn net.Conn, m *Method[Req, Res], do func([]Req) []Res) error {
	s := newLinkServer(conn, m)
	s.doBatch = do
	return s.serve()
}

func newLinkServer[Req, Res any](conn net.Conn, m *Method[Req, Res]) *linkServer[Req, Res] {
	l := newLink(conn)
	s := &linkServer[Req, Res]{
		link:     l,
		method:   m,
		maxCalls: maxCalls,
		out:      newOutbox(l),
		running:  map[uint64]context.CancelFunc{},
		handoff:  make(chan *Call[Req, Res]),
	}
	s.out.ordered = m.Ordered
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

func (s *linkServer[Req, Res]) serve() error {
	handle, flush := s.dispatch, func() {}
	if s.doBatch != nil {
		handle, flush = s.addToBatch, s.runBatch
	}
	err := receive(s.link, handle, flush)
	s.link.close()
	s.cancel()
	close(s.handoff)
	s.out.mu.Lock()
	s.out.close()
	s.out.mu.Unlock()
	s.all.Wait()
	s.out.rest.Wait()
	return linkError(err)
}

// linkServer is the serving side of a link.
type linkServer[Req, Res any] struct {
	link     *link
	ctx      context.Context // canceled when the link ends
	cancel   context.CancelFunc
	method   *Method[Req, Res]
	do       func(*Call[Req, Res])
	doBatch  func([]Req) []Res // if set, used instead of do
	maxCalls int               // the limit on concurrent calls
	all      sync.WaitGroup

	out     *outbox                       // out.mu also guards running and calls
	running map[uint64]context.CancelFunc // the calls whose caller is still waiting
	calls   int                           // the number of running calls, including canceled ones

	handoff chan *Call[Req, Res] // hands calls to idle workers; closed when the link ends
	idle    atomic.Int64

	numbers []uint64 // the call numbers of the current batch
	reqs    []Req
}

// addToBatch adds a call to the current batch.
func (s *linkServer[Req, Res]) addToBatch(p part) error {
	if p.canceled {
		return nil
	}
	req, err := s.parse(p)
	if err != nil {
		s.reply(s.ctx, p.call, nil, err, false)
		return nil
	}
	s.numbers, s.reqs = append(s.numbers, p.call), append(s.reqs, req)
	return nil
}

func (s *linkServer[Req, Res]) parse(p part) (Req, error) {
	req, err := s.method.Req.Parse(p.message)
	if err != nil {
		err = errs.Wrap(errs.Invalid, s.method.Name, err, "The call could not be decoded.")
	}
	return req, err
}

// runBatch runs the current batch and sends the replies.
func (s *linkServer[Req, Res]) runBatch() {
	if len(s.numbers) == 0 {
		return
	}
	var results []Res
	err := func() (err error) {
		defer guard(s.method.Name, &err)
		results = s.doBatch(s.reqs)
		return nil
	}()
	for i, number := range s.numbers {
		if err != nil {
			s.reply(s.ctx, number, nil, err, false)
		} else {
			s.reply(s.ctx, number, &results[i], nil, false)
		}
	}
	clear(s.reqs)
	s.numbers, s.reqs = s.numbers[:0], s.reqs[:0]
}

// dispatch starts a call, or cancels a call that its caller has abandoned.
func (s *linkServer[Req, Res]) dispatch(p part) error {
	if p.canceled {
		s.out.mu.Lock()
		cancel := s.running[p.call]
		delete(s.running, p.call)
		s.out.mu.Unlock()
		if cancel != nil {
			cancel()
		}
		return nil
	}
	c := &Call[Req, Res]{number: p.call, server: s}
	c.Req, c.err = s.parse(p)
	if p.timeout > 0 {
		c.Context, c.Cancel = context.WithTimeout(s.ctx, p.timeout)
	} else {
		c.Context, c.Cancel = context.WithCancel(s.ctx)
	}
	s.out.mu.Lock()
	s.running[p.call] = c.Cancel
	s.calls++
	if s.calls > s.maxCalls {
		c.err = errs.New(errs.Busy, "", "More than %d calls are running at once. Try again later.", s.maxCalls)
	}
	s.out.mu.Unlock()
	select {
	case s.handoff <- c:
	default:
		s.all.Go(func() { s.work(c) })
	}
	return nil
}

// work runs c and then waits for more calls. Reusing the goroutine avoids growing a new stack for each call.
func (s *linkServer[Req, Res]) work(c *Call[Req, Res]) {
	for more := true; more; {
		if c.err != nil {
			c.Reply(nil, c.err)
		} else {
			s.do(c)
		}
		c.Cancel()
		if s.idle.Add(1) > maxIdle {
			s.idle.Add(-1)
			return
		}
		c = nil // do not retain the call while idle
		c, more = <-s.handoff
		s.idle.Add(-1)
	}
}

// guard converts a handler's panic to an error. It must be deferred.
func guard(method string, err *error) {
	if r := recover(); r != nil {
		*err = Panicked(method, r)
	}
}

// reply completes a call. It queues the response once the outbox has space, unless ctx, the call's context, is done
// first. A call that is waiting for space still counts as running.
//
// If hold is set and res is sent, the caller can still cancel the call afterward. The result reports whether that is the case.
func (s *linkServer[Req, Res]) reply(ctx context.Context, call uint64, res *Res, err error, hold bool) (held bool) {
	out, field := s.packed(ctx, call, res, err)
	sent := field != 0
	s.out.mu.Lock()
	if s.doBatch == nil {
		if _, waited := s.running[call]; !waited && sent {
			out.drop()
			sent = false
		}
		held = hold && sent && field == fieldMessage
		if !held {
			delete(s.running, call)
		}
		s.calls--
	}
	if sent && s.out.closed {
		out.drop()
		sent = false
	}
	if !sent {
		s.out.mu.Unlock()
		return false
	}
	s.out.put(&out)
	lead, alone := s.out.lead(), s.calls == 0
	s.out.mu.Unlock()
	if lead {
		s.out.send(alone)
	}
	return held
}

// packed encodes a call's response as a part. The field is fieldMessage or fieldStatus, or 0 if ctx is done or the link has ended.
func (s *linkServer[Req, Res]) packed(ctx context.Context, call uint64, res *Res, err error) (out sealed, field protowire.Number) {
	field = fieldMessage
	if err == nil {
		out, err = pack(ctx, s.out, &s.method.Result, res)
	}
	if err != nil {
		field = fieldStatus
		why := err
		if out, err = pack(ctx, s.out, &statusFormat, &why); err != nil && ctx.Err() == nil {
			why = errs.Wrap(errs.Internal, s.method.Name, nil, "The call failed, and its error could not be sent.")
			out, err = pack(ctx, s.out, &statusFormat, &why)
		}
		if err != nil {
			return sealed{}, 0
		}
	}
	out.part = seal(*out.buffer, field, call, 0)
	return out, field
}

// statusFormat encodes errors in the same way as gRPC.
var statusFormat = Format[error]{
	Size: func(*error) int { return 256 },
	Append: func(b []byte, err *error) ([]byte, error) {
		st, _ := status.FromError(ToStatus(*err)) // ToStatus always returns a status
		return proto.MarshalOptions{}.MarshalAppend(b, st.Proto())
	},
	Parse: func(b []byte) (error, error) {
		st := new(spb.Status)
		if err := proto.Unmarshal(b, st); err != nil {
			return nil, err
		}
		return FromStatus(status.ErrorProto(st)), nil
	},
}
