package transportrpc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/internal/pluginrpc"
	"github.com/dbbasic/station/sdk/transport"
)

// Handler forwards requests to the kernel. It is the http.Handler that a transport serves.
//
// If the client disconnects, the request's context in the kernel is canceled. If the kernel aborts the response or
// cannot respond, Handler aborts the client's connection.
type Handler struct {
	link  *pluginrpc.Caller[request, response]
	ended context.Context //nolint:containedctx // canceled when the link breaks, to close the streams
	dial  func(context.Context) (net.Conn, error)
	last  atomic.Uint64 // the most recent stream ID
	local bool          // the other side is this machine's kernel
}

// NewHandler returns a Handler that uses link. The other side must run Serve on its end of link. The dial function opens
// a connection to that side's Streams.
func NewHandler(link net.Conn, dial func(context.Context) (net.Conn, error)) *Handler {
	h := &Handler{link: pluginrpc.NewCaller(link, &exchange), dial: dial}
	ctx, cancel := context.WithCancel(context.Background())
	h.ended = ctx
	go func() {
		_ = h.link.Wait(ctx) // the failed calls report the error
		cancel()
	}()
	return h
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	x := &forwarding{handler: h, w: w, r: r, stream: h.last.Add(1)}
	defer x.close()
	if x.forward() != nil {
		x.abort() // the client is gone, or must not mistake the failure for a response
	}
}

// errAborted reports that the handler aborted without a response.
var errAborted = errors.New("response aborted")

// forward sends the request to the kernel and writes the response. If forward returns an error, nothing was written.
func (x *forwarding) forward() error {
	r := x.r
	q := request{
		method: r.Method, target: cmp.Or(r.RequestURI, r.URL.RequestURI()), host: r.Host, remote: r.RemoteAddr,
		old: !r.ProtoAtLeast(1, 1), secure: r.TLS != nil, header: r.Header, length: r.ContentLength, stream: x.stream,
		files: x.handler.local,
	}
	switch {
	case r.Body == nil || r.Body == http.NoBody:
	case r.ProtoMajor >= 2 && r.ContentLength == 0: // the HTTP/2 server never uses http.NoBody
	case r.ContentLength > 0 && r.ContentLength <= inFrame && r.Header["Expect"] == nil:
		q.body, q.broken = x.smallBody()
	default:
		q.upload = true
		if err := x.upload(); err != nil {
			return errs.Wrap(errs.Unavailable, "transportrpc", err, "")
		}
	}
	ctx, cancel := x.callContext(q.broken)
	defer cancel()
	a, err := x.handler.link.Call(ctx, &q)
	if err != nil {
		return err
	}
	r.Pattern = a.path
	if a.status == 0 {
		return errAborted
	}
	if q.upload {
		x.stopUpload(a.unread, a.more)
	}
	header := x.w.Header()
	for name, values := range a.header {
		header[name] = values
	}
	switch {
	case a.more:
		x.rest(a.status)
	case a.file.path != "":
		x.file(a.status, a.file)
	default:
		x.whole(a.status, a.body)
	}
	if x.early {
		x.drain()
	}
	return nil
}

// whole writes a response whose body arrived in the frame.
func (x *forwarding) whole(status int, body []byte) {
	_ = http.NewResponseController(x.w).SetWriteDeadline(time.Now().Add(allowance(int64(len(body))))) // deadline support is optional
	x.w.WriteHeader(status)
	if len(body) > 0 {
		_, _ = x.w.Write(body) // fails only if the client is gone
	}
}

// abort aborts the client's connection. It sets an expired read deadline, because net/http would otherwise wait for the
// rest of the request body.
func (x *forwarding) abort() {
	_ = http.NewResponseController(x.w).SetReadDeadline(time.Unix(1, 0)) // deadline support is optional
	x.close()
	if x.uploaded != nil {
		<-x.uploaded // net/http resets the deadline if a read is in progress
	}
	panic(http.ErrAbortHandler)
}

// callContext returns a context that is canceled when the client disconnects. The context is not canceled if the request
// body was truncated, because the client may still be waiting for the error response.
func (x *forwarding) callContext(broken uint64) (context.Context, context.CancelFunc) {
	client := x.r.Context()
	if x.uploaded == nil && broken == whole {
		return client, func() {}
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(client))
	if x.uploaded == nil {
		return ctx, cancel
	}
	forget := context.AfterFunc(client, func() {
		<-x.uploaded
		if !x.cut {
			cancel()
		}
	})
	return ctx, func() {
		forget()
		cancel()
	}
}

// forwarding is a request being forwarded.
type forwarding struct {
	handler   *Handler
	w         http.ResponseWriter
	r         *http.Request
	stream    uint64
	conn      net.Conn      // the stream's connection; nil until connect
	decided   chan struct{} // closed once the kernel has accepted or declined the body, or the stream has failed
	uploaded  chan struct{} // closed once the upload has ended; nil if the body is not streamed
	cut       bool          // the body was truncated; valid once uploaded is closed
	requested atomic.Bool   // the kernel has requested the body
	stopped   atomic.Bool   // the kernel does not need the rest of the body
	early     bool          // the response is sent before the rest of the body is read
}

// A client is allowed graceTime, plus the transfer time at minRate, to send a body or to receive a response.
const (
	graceTime = 10 * time.Second
	minRate   = 32 << 10 // bytes per second
)

// Limits on draining an unwanted request body after the response has been sent.
const (
	drainTime  = 30 * time.Second
	drainBytes = 1 << 30
)

// allowance returns the time allowed for transferring n bytes.
func allowance(n int64) time.Duration {
	return graceTime + time.Duration(n/minRate)*time.Second + time.Duration(n%minRate)*time.Second/minRate // n may be several GiB
}

// smallBody reads a body that fits in a frame and reports how the body ended.
func (x *forwarding) smallBody() (body []byte, broken uint64) {
	_ = http.NewResponseController(x.w).SetReadDeadline(time.Now().Add(allowance(x.r.ContentLength))) // deadline support is optional
	body = make([]byte, x.r.ContentLength)
	n, err := io.ReadFull(x.r.Body, body)
	if err == nil {
		return body, whole
	}
	if ne, ok := errors.AsType[net.Error](err); ok && ne.Timeout() {
		return body[:n], tooSlow
	}
	return body[:n], cutOff
}

// connect opens the stream.
func (x *forwarding) connect() error {
	if x.conn != nil {
		return nil
	}
	conn, err := x.handler.dial(x.r.Context())
	if err != nil {
		return err
	}
	x.conn = conn
	_, err = conn.Write(binary.BigEndian.AppendUint64(nil, x.stream))
	return err
}

// upload starts a goroutine that sends the body over the stream once the kernel requests it. If the body is truncated,
// the stream ends without the final chunk.
func (x *forwarding) upload() error {
	if err := x.connect(); err != nil {
		return err
	}
	x.decided, x.uploaded = make(chan struct{}), make(chan struct{})
	go func() {
		defer close(x.uploaded)
		first := make([]byte, len(wanted))
		_, _ = io.ReadFull(x.conn, first) // a read error is treated as declining the body
		x.requested.Store(bytes.Equal(first, wanted))
		close(x.decided)
		if !x.requested.Load() {
			return
		}
		out := writeStream(x.conn)
		b := pieces.Get().(*[]byte)
		defer pieces.Put(b)
		var err error
		for err == nil {
			var n int
			n, err = x.r.Body.Read(*b)
			if _, failed := out.Write((*b)[:n]); failed != nil {
				err = failed
			} else if failed := out.Flush(); failed != nil { // the partial body might be all that the kernel needs
				err = failed
			}
		}
		if err == io.EOF { //nolint:errorlint // a wrapped io.EOF is not a clean end
			err = out.Close()
		}
		if half, ok := x.conn.(interface{ CloseWrite() error }); ok && err != nil && !x.stopped.Load() {
			x.cut = true
			_ = half.CloseWrite() // fails only if the kernel is gone
		}
	}()
	return nil
}

// stopUpload stops forwarding the request body once the response has arrived. If unread is set, the client may still be sending the body.
// In that case, its connection is not reused, and a full-duplex transport sends the response before reading the rest of the body (see
// drain). Neither measure is needed for HTTP/2, which can end one upload without closing the connection. If more is set, the response body
// is still to come on the stream.
func (x *forwarding) stopUpload(unread, more bool) {
	if more {
		defer x.closeEarly()()
		<-x.decided // otherwise the response would lose its first byte
	}
	if unread {
		x.stopped.Store(true)
		_ = x.conn.SetDeadline(time.Unix(1, 0)) // an expired deadline interrupts pending I/O
		<-x.decided
		client := http.NewResponseController(x.w)
		multiplexed := x.r.ProtoMajor >= 2
		x.early = !multiplexed && client.EnableFullDuplex() == nil
		if x.early {
			x.w.Header()["Connection"] = []string{"close"}
			_ = x.conn.SetReadDeadline(time.Time{})
			return
		}
		if x.requested.Load() {
			_ = client.SetReadDeadline(time.Unix(1, 0))
			if !multiplexed {
				x.w.Header()["Connection"] = []string{"close"}
			}
		}
	}
	<-x.uploaded
	_ = x.conn.SetDeadline(time.Time{})
}

// drain discards the rest of the request body after the response has been sent. Closing the connection before then would
// cause a connection reset, and a client that is still writing would never see the response.
func (x *forwarding) drain() {
	client := http.NewResponseController(x.w)
	_ = client.SetReadDeadline(time.Now().Add(drainTime))
	if !x.requested.Load() && x.r.Header["Expect"] != nil {
		return // the client will not send the body
	}
	_ = client.Flush() // fails only if the client is gone, which also ends the body
	x.close()
	<-x.uploaded
	_, _ = io.CopyN(io.Discard, x.r.Body, drainBytes)
}

// pieces pools the buffers for copying bodies.
var pieces = sync.Pool{New: func() any { b := make([]byte, inFrame); return &b }}

// smallPieces pools the buffers for event streams. The buffers are small because thousands of streams can be idle at once.
var smallPieces = sync.Pool{New: func() any { b := make([]byte, 2<<10); return &b }}

// rest writes a response whose body arrives over the stream.
func (x *forwarding) rest(status int) {
	if x.connect() != nil {
		x.abort()
	}
	defer x.closeEarly()()
	x.w.WriteHeader(status)
	body := httputil.NewChunkedReader(x.conn)
	out := &paced{w: x.w, client: http.NewResponseController(x.w), flush: x.w.Header()["Content-Length"] == nil}
	buffers := &pieces
	if transport.IsEventStream(x.w.Header()) {
		buffers = &smallPieces
	}
	b := buffers.Get().(*[]byte)
	defer buffers.Put(b)
	for {
		n, err := body.Read(*b)
		if n > 0 && !out.write((*b)[:n]) || err != nil && err != io.EOF {
			x.abort()
		}
		if err != nil {
			out.setDeadline(time.Now()) // for the bytes that net/http sends after the handler returns
			return
		}
	}
}

// paced writes to a client and enforces a minimum transfer rate.
type paced struct {
	w      http.ResponseWriter
	client *http.ResponseController
	flush  bool // flush after each write, because the next write may be delayed
	sent   int64
	took   time.Duration // the time spent writing, excluding waits for the kernel
}

// write writes b and reports whether the client has received b and all earlier data in time.
func (p *paced) write(b []byte) bool {
	return p.send(int64(len(b)), func() error {
		_, err := p.w.Write(b)
		return err
	})
}

// send is like write for the n bytes that the given function writes to p.w.
func (p *paced) send(n int64, write func() error) bool {
	if p.took > allowance(p.sent) { // the connection may override the deadline on each write
		return false
	}
	began := time.Now()
	p.sent += n
	p.setDeadline(began)
	err := write()
	if err == nil && p.flush {
		err = p.client.Flush()
	}
	p.took += time.Since(began)
	// Clear the deadline between writes. In HTTP/2, an expired deadline aborts the response even if no write is in progress, which would
	// end an idle event stream.
	_ = p.client.SetWriteDeadline(time.Time{})
	return err == nil
}

// setDeadline sets the deadline for a write that begins at start, based on the client's remaining time allowance.
func (p *paced) setDeadline(start time.Time) {
	_ = p.client.SetWriteDeadline(start.Add(allowance(p.sent) - p.took)) // deadline support is optional
}

// closeEarly registers a callback that closes the stream when the link breaks or the client disconnects. Closing the stream
// notifies the kernel. Calling stop unregisters the callback.
func (x *forwarding) closeEarly() (stop func()) {
	client := context.AfterFunc(x.r.Context(), x.close)
	link := context.AfterFunc(x.handler.ended, x.close)
	return func() {
		client()
		link()
	}
}

// close closes the stream.
func (x *forwarding) close() {
	if x.conn != nil {
		_ = x.conn.Close()
	}
}
