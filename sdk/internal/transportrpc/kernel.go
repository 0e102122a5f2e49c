package transportrpc

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"runtime/debug"
	"strconv"
	"sync"
	"time"

	"github.com/dbbasic/station/sdk/internal/pluginrpc"
)

// Serve passes requests from a Handler or Peer to the station handler until the link breaks. Serve then closes the link and
// returns the error that broke it.
func Serve(link net.Conn, streams *Streams, station http.Handler) error {
	k := &kernel{station: station, Streams: streams}
	return pluginrpc.Serve(link, &exchange, k.handle)
}

type kernel struct {
	*Streams
	station http.Handler
}

// handle serves one request.
func (k *kernel) handle(call *pluginrpc.Call[request, response]) {
	w := &responseWriter{kernel: k, call: call, request: &call.Req, header: make(http.Header, 8)}
	defer w.close()
	defer func() {
		if p := recover(); p != nil && p != http.ErrAbortHandler { //nolint:errorlint // never wrapped
			slog.Error("a handler panicked", "method", w.request.method, "panic", p, "stack", string(debug.Stack()))
		}
	}()
	k.station.ServeHTTP(w, w.open())
	w.whole = true
}

// noRequest is the empty request that WithContext copies.
var noRequest http.Request

// overTLS is a placeholder TLS state that is set on every request that arrived over TLS. The transport does not send the real connection
// details to the kernel.
var overTLS = tls.ConnectionState{HandshakeComplete: true}

// open builds the http.Request from its wire form.
func (w *responseWriter) open() *http.Request {
	q := w.request
	target, err := url.ParseRequestURI(q.target)
	if err != nil || q.method == http.MethodConnect && q.target[0] != '/' { // net/http has already validated other targets
		target = &url.URL{Host: q.target}
	}
	r := noRequest.WithContext(w.call.Context)
	w.opened = r
	r.Method, r.URL, r.RequestURI, r.Host, r.Header, r.RemoteAddr = q.method, target, q.target, q.host, q.header, q.remote
	r.Proto, r.ProtoMajor, r.ProtoMinor = "HTTP/1.1", 1, 1
	r.Body, r.ContentLength = http.NoBody, q.length
	if q.old {
		r.Proto, r.ProtoMinor = "HTTP/1.0", 0
	}
	if q.secure {
		r.TLS = &overTLS
	}
	if q.upload || len(q.body) > 0 || q.broken != whole {
		r.Body = w
	}
	return r
}

// responseWriter serves as both the http.ResponseWriter and the request body.
type responseWriter struct {
	kernel  *kernel
	call    *pluginrpc.Call[request, response]
	request *request
	opened  *http.Request // built from request
	read    int           // the number of bytes read from request.body
	mu      sync.Mutex    // a deadline may be set while another goroutine reads
	upload  io.Reader     // reads a streamed body; nil until the first read
	due     time.Time     // the read deadline for the body; zero means none
	ended   bool          // the body was read to its end

	header        http.Header
	status        int
	body          []byte // buffers the response body while it is small
	whole         bool   // the handler returned
	sentFile      bool   // SendFile has sent the response
	stream        net.Conn
	connectCalled bool        // connect has been called
	rest          *chunks     // writes a large or streaming response body
	keep          func() bool // lets the stream outlive the call
	failed        error       // any error that occurred while starting the response stream
}

var _ interface {
	http.ResponseWriter
	io.ReadCloser
	FlushError() error
	SetReadDeadline(time.Time) error
} = (*responseWriter)(nil)

// Read reads the request body.
func (w *responseWriter) Read(b []byte) (int, error) {
	if w.request.upload {
		return w.readStream(b)
	}
	n := copy(b, w.request.body[w.read:])
	w.read += n
	if n > 0 || len(b) == 0 {
		return n, nil
	}
	switch w.request.broken {
	case whole:
		return 0, io.EOF
	case tooSlow:
		return 0, os.ErrDeadlineExceeded
	}
	return 0, io.ErrUnexpectedEOF
}

// readStream reads a streamed request body. The first read tells the transport to send the body.
func (w *responseWriter) readStream(b []byte) (int, error) {
	if w.rest != nil {
		return 0, http.ErrBodyReadAfterClose // the stream now carries the response
	}
	if w.upload == nil {
		if err := w.connect(w.call.Context); err != nil {
			return 0, err
		}
		if _, err := w.stream.Write(wanted); err != nil {
			return 0, err
		}
		w.mu.Lock()
		w.upload = httputil.NewChunkedReader(w.stream)
		_ = w.stream.SetReadDeadline(w.due) // if this fails, the read will fail too
		w.mu.Unlock()
	}
	n, err := w.upload.Read(b)
	if err == io.EOF { // a wrapped io.EOF is not a clean end
		w.mu.Lock()
		w.ended = true
		w.mu.Unlock()
	}
	return n, err
}

// connect waits for the stream's connection until ctx is done or streamTimeout has passed.
func (w *responseWriter) connect(ctx context.Context) error {
	if w.stream != nil {
		return nil
	}
	w.connectCalled = true
	n := w.request.stream
	timer := time.NewTimer(streamTimeout)
	defer timer.Stop()
	defer w.kernel.forget(n)
	select {
	case w.stream = <-w.kernel.rendezvous(n):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return errors.New("timed out waiting for the transport to open a stream")
	}
}

// SetReadDeadline sets the deadline for reading a streamed body. Other bodies are already in memory.
func (w *responseWriter) SetReadDeadline(t time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.due = t
	if w.upload == nil || w.ended {
		return nil
	}
	return w.stream.SetReadDeadline(t)
}

// Header implements http.ResponseWriter.
func (w *responseWriter) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter. It ignores informational (1xx) responses.
func (w *responseWriter) WriteHeader(status int) {
	if w.status == 0 && status >= 200 {
		w.status = status
	}
}

// Write implements http.ResponseWriter.
func (w *responseWriter) Write(b []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	if w.sentFile {
		return 0, http.ErrContentLength
	}
	if w.request.method == http.MethodHead {
		return len(b), nil
	}
	if w.rest == nil && len(w.body)+len(b) <= inFrame {
		if w.body == nil {
			w.body = make([]byte, 0, w.expected(len(b)))
		}
		w.body = append(w.body, b...)
		return len(b), nil
	}
	if err := w.more(); err != nil {
		return 0, err
	}
	return w.rest.Write(b)
}

// expected returns the Content-Length if it is larger than n and fits in a frame, and n otherwise.
func (w *responseWriter) expected(n int) int {
	if l := w.header["Content-Length"]; len(l) == 1 {
		if all, err := strconv.Atoi(l[0]); err == nil && n < all && all <= inFrame {
			return all
		}
	}
	return n
}

// more sends the response header and switches the response body to the stream.
func (w *responseWriter) more() error {
	if w.sentFile {
		return http.ErrContentLength
	}
	if w.rest != nil || w.failed != nil {
		return w.failed
	}
	w.call.Reply(&response{status: w.status, header: w.header, more: true, unread: w.unread(), path: w.opened.Pattern}, nil)
	w.failed = w.connect(w.call.Context)
	if w.failed != nil {
		return w.failed
	}
	if w.request.upload && w.upload == nil {
		_, w.failed = w.stream.Write(unwanted)
		if w.failed != nil {
			return w.failed
		}
	}
	w.rest = writeStream(w.stream)
	stream := w.stream
	closeStream := func() { _ = stream.Close() } // called only when the other side needs no more data
	w.keep = context.AfterFunc(w.call.Context, closeStream)
	_ = stream.SetReadDeadline(time.Time{}) // clear the body's deadline; on error, the read will fail too
	go func() {                             // the other side closes the stream when its client disconnects
		_, _ = io.Copy(io.Discard, stream)
		w.call.Cancel()
		closeStream()
	}()
	if len(w.body) > 0 {
		_, w.failed = w.rest.Write(w.body)
		w.body = nil
	}
	return w.failed
}

// unread reports whether the client may still be sending.
func (w *responseWriter) unread() bool { return w.request.upload && !w.ended }

// FlushError sends the buffered response. http.ResponseController calls it.
func (w *responseWriter) FlushError() error {
	w.WriteHeader(http.StatusOK)
	if err := w.more(); err != nil {
		return err
	}
	return w.rest.Flush()
}

// Close implements io.Closer for the request body.
func (w *responseWriter) Close() error { return nil }

// close completes the response. It aborts the response if the handler panicked, or if the response is streaming and the
// call's context is done.
func (w *responseWriter) close() {
	complete := w.whole && w.failed == nil && (w.rest == nil || w.call.Context.Err() == nil)
	switch {
	case w.sentFile:
	case w.rest != nil && complete:
		_ = w.rest.Close() // fails only if the client is gone
	case w.rest == nil && complete:
		w.WriteHeader(http.StatusOK)
		w.call.Reply(&response{status: w.status, header: w.header, body: w.body, unread: w.unread(), path: w.opened.Pattern}, nil)
	case w.rest == nil:
		w.call.Reply(&response{unread: w.unread(), path: w.opened.Pattern}, nil)
	}
	if w.request.upload && !w.connectCalled {
		_ = w.connect(context.Background()) // claim the stream, which is or will soon be connected, to close it
	}
	if w.rest != nil && complete && w.unread() && w.keep() {
		// More of the request body may arrive. Closing a TCP connection now would drop the end of the response.
		_ = w.stream.SetReadDeadline(time.Now().Add(streamTimeout)) // stops the goroutine that w.more started
		return
	}
	if w.stream != nil {
		_ = w.stream.Close()
	}
}
