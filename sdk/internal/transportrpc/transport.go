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
)

// Handler passes requests on to the kernel. It is the station as a transport sees it.
//
// A client that goes away ends the request's context in the kernel. An answer that the
// kernel breaks off, or cannot give, breaks off the client's connection.
type Handler struct {
	link  *pluginrpc.Caller[request, response]
	ended context.Context //nolint:containedctx // the link's: streams end with it
	dial  func(context.Context) (net.Conn, error)
	last  atomic.Uint64 // stream
}

// NewHandler gives the handler over a link whose other end has Serve; dial opens a connection
// that the Streams there take.
func NewHandler(link net.Conn, dial func(context.Context) (net.Conn, error)) *Handler {
	h := &Handler{link: pluginrpc.NewCaller(link, &exchange), dial: dial}
	ctx, cancel := context.WithCancel(context.Background())
	h.ended = ctx
	go func() {
		_ = h.link.Last(ctx) // its calls say why
		cancel()
	}()
	return h
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	x := &passing{handler: h, w: w, r: r, stream: h.last.Add(1)}
	defer x.close()
	if x.forward() != nil {
		x.abort() // the client is gone, or must not take this for an answer
	}
}

// errBrokenOff is the error of a request whose handler gave no answer.
var errBrokenOff = errors.New("the answer was broken off")

// forward sends the request to the kernel and writes the response. If it returns an error, it has written nothing.
func (x *passing) forward() error {
	r := x.r
	q := request{
		method: r.Method, target: cmp.Or(r.RequestURI, r.URL.RequestURI()), host: r.Host, remote: r.RemoteAddr,
		old: !r.ProtoAtLeast(1, 1), header: r.Header, length: r.ContentLength, stream: x.stream,
	}
	switch {
	case r.Body == nil || r.Body == http.NoBody:
	case r.ContentLength > 0 && r.ContentLength <= inFrame && r.Header["Expect"] == nil:
		q.body, q.broken = x.smallBody()
	default:
		q.upload = true
		if err := x.upload(); err != nil {
			return errs.Wrap(errs.Unavailable, "transportrpc", err, "")
		}
	}
	ctx, cancel := x.interest(q.broken)
	defer cancel()
	a, err := x.handler.link.Call(ctx, &q)
	if err != nil {
		return err
	}
	r.Pattern = a.path
	if a.status == 0 {
		return errBrokenOff
	}
	if q.upload {
		x.stopUpload(a.unread, a.more)
	}
	header := x.w.Header()
	for name, values := range a.header {
		header[name] = values
	}
	if a.more {
		x.rest(a.status)
	} else {
		x.whole(a.status, a.body)
	}
	if x.early {
		x.dismiss()
	}
	return nil
}

// whole sends a body that came with the answer.
func (x *passing) whole(status int, body []byte) {
	_ = http.NewResponseController(x.w).SetWriteDeadline(time.Now().Add(allowance(int64(len(body))))) // a transport without connections has none
	x.w.WriteHeader(status)
	if len(body) > 0 {
		_, _ = x.w.Write(body) // the client is gone where it fails
	}
}

// abort breaks off the client's connection. Without a deadline net/http would first wait for what
// the client has not sent of its body.
func (x *passing) abort() {
	_ = http.NewResponseController(x.w).SetReadDeadline(time.Unix(1, 0)) // a transport without connections has none
	x.close()
	if x.uploaded != nil {
		<-x.uploaded // net/http takes the deadline back where it meets a read
	}
	panic(http.ErrAbortHandler)
}

// interest gives a context that ends when the client goes away. One whose body broke off
// may still be there for an answer that says so.
func (x *passing) interest(broken uint64) (context.Context, context.CancelFunc) {
	client := x.r.Context()
	if x.uploaded == nil && broken == whole {
		return client, func() {}
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(client))
	if x.uploaded == nil {
		return ctx, cancel
	}
	forget := context.AfterFunc(client, func() {
		if <-x.uploaded; !x.cut {
			cancel()
		}
	})
	return ctx, func() {
		forget()
		cancel()
	}
}

// passing is one request on its way.
type passing struct {
	handler  *Handler
	w        http.ResponseWriter
	r        *http.Request
	stream   uint64
	conn     net.Conn      // of the stream, once there is one
	told     chan struct{} // closed once the kernel has said whether it wants the body, or cannot say
	uploaded chan struct{} // closed once the body is sent or given up; nil where it has no stream
	cut      bool          // the body broke off; to be read once uploaded is closed
	asked    atomic.Bool   // the kernel wants the body
	stopped  atomic.Bool   // it wants no more of it
	early    bool          // the answer goes before the rest of the body
}

// The time that a client has for a body, or to take an answer: some for itself, and more
// for what it sends and takes.
const (
	graceTime = 10 * time.Second
	minRate   = 32 << 10 // bytes per second
)

// What a client may still send of a body that nobody wants, once it has the answer.
const (
	dismissTime  = 30 * time.Second
	dismissBytes = 1 << 30
)

// allowance is how long n bytes may take.
func allowance(n int64) time.Duration {
	return graceTime + time.Duration(n/minRate)*time.Second + time.Duration(n%minRate)*time.Second/minRate // n may be some GiB
}

// smallBody reads a body that fits into a frame, and says how it ended.
func (x *passing) smallBody() (body []byte, broken uint64) {
	_ = http.NewResponseController(x.w).SetReadDeadline(time.Now().Add(allowance(x.r.ContentLength))) // a transport without connections has none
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
func (x *passing) connect() error {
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

// upload sends the body over the stream, as soon as the kernel asks for it. A body that
// breaks off ends the stream without its mark.
func (x *passing) upload() error {
	if err := x.connect(); err != nil {
		return err
	}
	x.told, x.uploaded = make(chan struct{}), make(chan struct{})
	go func() {
		defer close(x.uploaded)
		first := make([]byte, len(wanted))
		_, _ = io.ReadFull(x.conn, first) // where it fails, nobody wants the body
		x.asked.Store(bytes.Equal(first, wanted))
		close(x.told)
		if !x.asked.Load() {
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
			} else if failed := out.Flush(); failed != nil { // the kernel may want no more than this
				err = failed
			}
		}
		if err == io.EOF { //nolint:errorlint // only io.EOF itself is the end
			err = out.Close()
		}
		if half, ok := x.conn.(interface{ CloseWrite() error }); ok && err != nil && !x.stopped.Load() {
			x.cut = true
			_ = half.CloseWrite() // the kernel is gone where it fails
		}
	}()
	return nil
}

// stopUpload ends the upload, once the answer is there. Unread says that the client may still be
// sending: its connection takes no other request, and the answer goes before the rest of the body
// where the transport can do that, see dismiss. More says that the answer goes on over the stream.
func (x *passing) stopUpload(unread, more bool) {
	if more {
		defer x.closeEarly()()
		<-x.told // else the answer would lose its first byte
	}
	if unread {
		x.stopped.Store(true)
		_ = x.conn.SetDeadline(time.Unix(1, 0)) // what has passed ends at once what waits
		<-x.told
		client := http.NewResponseController(x.w)
		if x.early = client.EnableFullDuplex() == nil; x.early {
			x.w.Header()["Connection"] = []string{"close"}
			_ = x.conn.SetReadDeadline(time.Time{})
			return
		}
		if x.asked.Load() {
			_ = client.SetReadDeadline(time.Unix(1, 0))
			x.w.Header()["Connection"] = []string{"close"}
		}
	}
	<-x.uploaded
	_ = x.conn.SetDeadline(time.Time{})
}

// dismiss reads what the client still sends of its body, behind the answer. Closed before that,
// the connection would be reset, and a client that writes then never sees the answer.
func (x *passing) dismiss() {
	client := http.NewResponseController(x.w)
	_ = client.SetReadDeadline(time.Now().Add(dismissTime))
	if !x.asked.Load() && x.r.Header["Expect"] != nil {
		return // it sends nothing
	}
	_ = client.Flush() // the client is gone where it fails, and so is its body
	x.close()
	<-x.uploaded
	_, _ = io.CopyN(io.Discard, x.r.Body, dismissBytes)
}

// pieces holds buffers for bodies on their way.
var pieces = sync.Pool{New: func() any { b := make([]byte, inFrame); return &b }}

// rest sends a body that comes over the stream.
func (x *passing) rest(status int) {
	if x.connect() != nil {
		x.abort()
	}
	defer x.closeEarly()()
	x.w.WriteHeader(status)
	body := httputil.NewChunkedReader(x.conn)
	out := &paced{w: x.w, client: http.NewResponseController(x.w), flush: x.w.Header()["Content-Length"] == nil}
	b := pieces.Get().(*[]byte)
	defer pieces.Put(b)
	for {
		n, err := body.Read(*b)
		if n > 0 && !out.write((*b)[:n]) || err != nil && err != io.EOF {
			x.abort()
		}
		if err != nil {
			return
		}
	}
}

// paced writes to a client that may be slow, but not for ever.
type paced struct {
	w      http.ResponseWriter
	client *http.ResponseController
	flush  bool // nobody knows when more comes
	sent   int64
	took   time.Duration // to send it; the time of the kernel is not the client's
}

// write reports whether the client took a piece in time, and those before it.
func (p *paced) write(b []byte) bool {
	if p.took > allowance(p.sent) { // a connection may have a deadline of its own for each write
		return false
	}
	began := time.Now()
	p.sent += int64(len(b))
	_ = p.client.SetWriteDeadline(began.Add(allowance(p.sent) - p.took)) // a transport without connections has none
	_, err := p.w.Write(b)
	if err == nil && p.flush {
		err = p.client.Flush()
	}
	p.took += time.Since(began)
	return err == nil
}

// closeEarly has the stream end with the client, so that the kernel hears of it, and with the link,
// until the function that it gives is called.
func (x *passing) closeEarly() (stop func()) {
	client := context.AfterFunc(x.r.Context(), x.close)
	link := context.AfterFunc(x.handler.ended, x.close)
	return func() {
		client()
		link()
	}
}

// close ends the stream.
func (x *passing) close() {
	if x.conn != nil {
		_ = x.conn.Close()
	}
}
