package transporthttp

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"github.com/dbbasic/station/sdk/transport"
)

// handler passes requests to the station, records metrics and writes the access log.
type handler struct {
	log       *slog.Logger
	station   http.Handler
	stopping  context.Context // canceled at shutdown, which disables keep-alive
	counts    *counts
	accessLog bool
}

// ServeHTTP implements http.Handler.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := connOf(r)
	out := &response{ResponseWriter: w, handler: h}
	switch {
	case c == nil:
	case r.ProtoMajor == 1:
		c.keepMark(r)
	default: // HTTP/2 has explicit frames, so one request cannot hide in another
		out.releaseSlot = c.admit(r.Context())
		if out.releaseSlot == nil {
			return // the client canceled the request
		}
		defer out.finish()
	}
	if c != nil && r.TLS != nil {
		r = c.startWork(r)
		defer c.pauseWork()
	}
	if r.Method != http.MethodHead {
		out.conn = c
	}
	if !h.accessLog {
		h.station.ServeHTTP(out, r)
		return
	}
	began, whole := time.Now(), false
	defer func() { h.logRequest(r, out, began, whole) }()
	h.station.ServeHTTP(out, r)
	whole = true
}

// keepMark copies the header that marked a request as proxied to all later requests on the same connection. This defends
// against request smuggling, in which the proxy treats some bytes as a body but the station parses them as a new request.
func (c *conn) keepMark(r *http.Request) {
	name, value := transport.ProxyMark(r)
	switch {
	case name != "":
		c.markName, c.markValue = name, value
	case c.markName != "":
		r.Header[c.markName] = []string{c.markValue}
	}
}

// response is an http.ResponseWriter that records the status and the body size.
type response struct {
	http.ResponseWriter
	handler *handler
	conn    *conn // nil if the response cannot be an event stream
	status  int   // final status; 0 until the header is written
	bytes   int64 // body bytes written
	failed  bool  // a write failed

	releaseSlot func() // HTTP/2 only: frees the slot from conn.admit
	streaming   bool   // the response is an event stream
}

// WriteHeader implements http.ResponseWriter.
func (w *response) WriteHeader(status int) {
	if status >= 200 && w.status == 0 {
		w.status = status
		w.handler.counts.statuses[min(status/100, 5)].Add(1)
		if w.conn != nil && transport.IsEventStream(w.Header()) {
			w.startEventStream()
		}
	}
	if w.handler.stopping.Err() != nil {
		w.Header()["Connection"] = []string{"close"}
	}
	w.ResponseWriter.WriteHeader(status)
}

// startEventStream marks the response as an event stream. This exempts its connection from the connection limits and, for HTTP/2, frees
// the slot that the request received from conn.admit.
func (w *response) startEventStream() {
	w.streaming = true
	w.conn.startEventStream()
	if w.releaseSlot != nil {
		w.releaseSlot()
		return
	}
	w.Header()["Connection"] = []string{"close"} // the connection cannot serve further requests without a slot
}

// finish ends an HTTP/2 request.
func (w *response) finish() {
	if w.streaming {
		w.conn.endEventStream()
		return
	}
	w.releaseSlot()
}

// Write implements http.ResponseWriter.
func (w *response) Write(b []byte) (int, error) {
	if w.status == 0 {
		w.WriteHeader(http.StatusOK)
	}
	n, err := w.ResponseWriter.Write(b)
	w.bytes += int64(n)
	w.failed = w.failed || err != nil
	return n, err
}

// Unwrap lets an http.ResponseController reach the connection.
func (w *response) Unwrap() http.ResponseWriter { return w.ResponseWriter }
