package transportrpc

import (
	"context"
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

// Serve answers what a Handler or a Peer passes on, over the link and the streams that come in,
// until the link breaks. The error says why; it has closed the link by then.
func Serve(link net.Conn, streams *Streams, station http.Handler) error {
	k := &kernel{station: station, Streams: streams}
	return pluginrpc.Answer(link, &exchange, k.answer)
}

type kernel struct {
	*Streams
	station http.Handler
}

// answer serves one request.
func (k *kernel) answer(call *pluginrpc.Call[request, response]) {
	w := &responseWriter{kernel: k, call: call, request: &call.Req, header: make(http.Header, 8)}
	defer w.close()
	defer func() {
		if p := recover(); p != nil && p != http.ErrAbortHandler { //nolint:errorlint // the value itself
			slog.Error("a handler panicked", "method", w.request.method, "panic", p, "stack", string(debug.Stack()))
		}
	}()
	k.station.ServeHTTP(w, w.open())
	w.whole = true
}

// noRequest is what a request with a context is made of.
var noRequest http.Request

// open makes the request of a frame.
func (w *responseWriter) open() *http.Request {
	q := w.request
	target, err := url.ParseRequestURI(q.target)
	if err != nil || q.method == http.MethodConnect && q.target[0] != '/' { // net/http has read all others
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
	if q.upload || len(q.body) > 0 || q.broken != whole {
		r.Body = w
	}
	return r
}

// responseWriter answers a request, and is its body.
type responseWriter struct {
	kernel  *kernel
	call    *pluginrpc.Call[request, response]
	request *request
	opened  *http.Request // made of it
	read    int           // bytes of the body that came with the frame
	mu      sync.Mutex    // a deadline may be set while another goroutine reads
	upload  io.Reader     // of a body that has a stream, once somebody reads it
	due     time.Time     // when reading the body must have ended; zero means any time
	ended   bool          // the body was read to its end

	header http.Header
	status int
	body   []byte // while it is small
	whole  bool   // the handler returned
	stream net.Conn
	sought bool        // somebody has needed the stream
	rest   *chunks     // of a body that is large or goes on
	keep   func() bool // has the stream of rest outlive the call
	failed error       // of rest
}

var _ interface {
	http.ResponseWriter
	io.ReadCloser
	FlushError() error
	SetReadDeadline(time.Time) error
} = (*responseWriter)(nil)

// Read reads the body of the request.
func (w *responseWriter) Read(b []byte) (int, error) {
	if w.request.upload {
		return w.readStream(b)
	}
	n := copy(b, w.request.body[w.read:])
	if w.read += n; n > 0 || len(b) == 0 {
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

// readStream reads a body that has a stream. The first read asks for it.
func (w *responseWriter) readStream(b []byte) (int, error) {
	if w.rest != nil {
		return 0, http.ErrBodyReadAfterClose // the stream brings the answer now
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
		_ = w.stream.SetReadDeadline(w.due) // fails where reading does
		w.mu.Unlock()
	}
	n, err := w.upload.Read(b)
	if err == io.EOF { // only io.EOF itself is the end
		w.mu.Lock()
		w.ended = true
		w.mu.Unlock()
	}
	return n, err
}

// connect waits for the stream, until ctx ends.
func (w *responseWriter) connect(ctx context.Context) error {
	if w.stream != nil {
		return nil
	}
	w.sought = true
	n := w.request.stream
	timer := time.NewTimer(meetTime)
	defer timer.Stop()
	defer w.kernel.forget(n)
	select {
	case w.stream = <-w.kernel.meet(n):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return errors.New("the transport does not take the answer")
	}
}

// SetReadDeadline bounds reads of a body that has a stream. Others are there already.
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

// WriteHeader implements http.ResponseWriter. There are no informational answers.
func (w *responseWriter) WriteHeader(status int) {
	if w.status == 0 && status >= 200 {
		w.status = status
	}
}

// Write implements http.ResponseWriter.
func (w *responseWriter) Write(b []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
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

// expected is how many bytes the body is going to have, as far as it is known.
func (w *responseWriter) expected(n int) int {
	if l := w.header["Content-Length"]; len(l) == 1 {
		if all, err := strconv.Atoi(l[0]); err == nil && n < all && all <= inFrame {
			return all
		}
	}
	return n
}

// more has the body go over a stream from here on.
func (w *responseWriter) more() error {
	if w.rest != nil || w.failed != nil {
		return w.failed
	}
	w.call.Reply(&response{status: w.status, header: w.header, more: true, unread: w.unread(), path: w.opened.Pattern}, nil)
	if w.failed = w.connect(w.call.Context); w.failed != nil {
		return w.failed
	}
	if w.request.upload && w.upload == nil {
		if _, w.failed = w.stream.Write(unwanted); w.failed != nil {
			return w.failed
		}
	}
	w.rest = writeStream(w.stream)
	stream := w.stream
	closeStream := func() { _ = stream.Close() } // nothing is lost that the other side wants
	w.keep = context.AfterFunc(w.call.Context, closeStream)
	_ = stream.SetReadDeadline(time.Time{}) // the body's ends here; it fails where reading does
	go func() {                             // the other side sends nothing more, and closes the stream when its client goes away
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

// FlushError is what an http.ResponseController calls.
func (w *responseWriter) FlushError() error {
	w.WriteHeader(http.StatusOK)
	if err := w.more(); err != nil {
		return err
	}
	return w.rest.Flush()
}

// Close implements io.Closer of the request's body.
func (w *responseWriter) Close() error { return nil }

// close ends the answer. One whose handler did not return breaks off, and so does one that goes on
// and whose handler returned because its context had ended.
func (w *responseWriter) close() {
	answered := w.whole && w.failed == nil && (w.rest == nil || w.call.Context.Err() == nil)
	switch {
	case w.rest != nil && answered:
		_ = w.rest.Close() // the client is gone where it fails
	case w.rest == nil && answered:
		w.WriteHeader(http.StatusOK)
		w.call.Reply(&response{status: w.status, header: w.header, body: w.body, unread: w.unread(), path: w.opened.Pattern}, nil)
	case w.rest == nil:
		w.call.Reply(&response{unread: w.unread(), path: w.opened.Pattern}, nil)
	}
	if w.request.upload && !w.sought {
		_ = w.connect(context.Background()) // to close it: it is there, or will be at once
	}
	if w.rest != nil && answered && w.unread() && w.keep() {
		// More of the body may come. Closed now, a TCP connection would drop the end of the answer.
		_ = w.stream.SetReadDeadline(time.Now().Add(meetTime)) // ends what more has begun
		return
	}
	if w.stream != nil {
		_ = w.stream.Close()
	}
}
