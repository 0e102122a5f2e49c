package api

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/cluster/lease"
	"github.com/dbbasic/station/framework/model/redact"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/transport"
)

// Gate is the handler for one listener of a station on shared storage. While the station holds its lease, the Gate passes requests through.
// Otherwise, it serves only health checks and responds to everything else with 503.
type Gate struct {
	listener  *listener
	candidate *lease.Candidate
	active    atomic.Pointer[activeHandler]
}

type activeHandler struct {
	http.Handler
	valid func() bool
}

// NewGate returns a closed Gate. The domain argument is the station's own host name.
func NewGate(log *slog.Logger, station id.Station, domain string, s Serving, c *lease.Candidate) *Gate {
	a := newShared(context.Background(), log, station, Parts{Domain: domain})
	return &Gate{listener: &listener{shared: a, Serving: s}, candidate: c}
}

// Open passes requests to h for as long as valid returns true; see lease.Term.Valid.
func (g *Gate) Open(h http.Handler, valid func() bool) { g.active.Store(&activeHandler{h, valid}) }

// Close drops the handler that was passed to Open.
func (g *Gate) Close() { g.active.Store(nil) }

// ServeHTTP implements http.Handler.
func (g *Gate) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	active := g.active.Load()
	if active == nil || !active.valid() {
		x := g.exchange(w, r, requestID(r.Header["X-Request-Id"]))
		if err := g.serveClosed(x); err != nil {
			x.fail(err)
		}
		return
	}
	leased := &leasedWriter{ResponseWriter: w, gate: g, request: r, valid: active.valid}
	active.ServeHTTP(leased, r)
	if leased.truncated {
		panic(http.ErrAbortHandler) // a partial response must not look complete
	}
}

// exchange returns the exchange for a request that the Gate answers itself. The Gate cannot verify tokens because they are kept in storage,
// so it treats only a local client as the operator.
func (g *Gate) exchange(w http.ResponseWriter, r *http.Request, requestID string) *exchange {
	x := &exchange{listener: g.listener, w: w, r: r, id: requestID}
	x.Proxy, _ = transport.ProxyMark(r)
	x.AtDomain = x.isDomain()
	x.identifyResponse()
	return x
}

// serveClosed serves a request to a station that is not active.
func (g *Gate) serveClosed(x *exchange) error {
	// A host name other than the station's own may belong to a site. Every path on such a host, including /health, belongs to the site.
	ownHost := x.AtDomain || x.checkHost() == nil && !isSiteOnLocalhost(x.r.Host)
	operator := ownHost && x.isLocal()
	path := x.path()
	if operator && x.r.Method == http.MethodDelete && path == "/api/losses" && x.r.URL.RawQuery == "" && g.candidate.Status().Behind {
		return g.acceptLoss(x)
	}
	if !ownHost || x.r.Method != http.MethodGet && x.r.Method != http.MethodHead {
		path = ""
	}
	checks := g.candidate.Health()
	if !operator {
		hideProblems(checks)
	}
	switch {
	case path == "/health":
		x.sendJSON(http.StatusOK, x.toHealth(checks))
		return nil
	case path == "/health/ready":
		return checks.Ready()
	case path == "/health/summary" && operator:
		x.sendJSON(http.StatusOK, &apitypes.HealthSummaryResponse{HealthSummary: toSummary(g.candidate.Summary())})
		return nil
	}
	x.r.Pattern = redact.Unmatched(x.path()) // only the scripts know which parts of a path are secret
	e := errs.New(errs.Unavailable, "no_lease", "This station is not active, so nothing was changed. Try again shortly.")
	e.RetryAfter = time.Second
	if operator {
		e.Message = g.candidate.Status().String() + " Nothing was changed."
	}
	return e
}

// acceptLoss serves DELETE /api/losses while the database is behind.
func (g *Gate) acceptLoss(x *exchange) error {
	x.Sender = senderOf(x.r)
	if x.Sender != sameOrigin {
		return x.crossSiteError()
	}
	if err := g.candidate.AcceptLoss(x.r.Context()); err != nil {
		return err
	}
	x.sendJSON(http.StatusOK, &apitypes.Confirmation{Message: "Accepted the loss. All stations continue with the database as it is."})
	return nil
}

// leasedWriter is a response writer that stops sending a response if the lease ends before the response is complete, because another
// station may have changed the data by then. Server errors are still sent, since they tell the client whether it is safe to retry.
type leasedWriter struct {
	http.ResponseWriter
	gate    *Gate
	request *http.Request
	valid   func() bool

	status    int  // the handler's status; 0 until it has set one
	replaced  bool // the client has received an error instead of the response
	truncated bool // the lease ended during the body
}

var errLeaseEnded = errs.New(errs.Unknown, "",
	"The station became inactive while handling the request. The request may or may not have taken effect.")

// WriteHeader implements http.ResponseWriter.
func (w *leasedWriter) WriteHeader(status int) {
	if w.status != 0 {
		return
	}
	w.status = status
	if status >= http.StatusInternalServerError || w.valid() {
		w.ResponseWriter.WriteHeader(status)
		return
	}
	w.replaced = true
	requestID := w.Header().Get("X-Request-Id")
	clear(w.Header())
	w.gate.exchange(w.ResponseWriter, w.request, requestID).fail(errLeaseEnded)
}

// check sends the header if necessary. It returns an error if no more of the body may be written.
func (w *leasedWriter) check() error {
	w.WriteHeader(http.StatusOK)
	if w.replaced {
		return errLeaseEnded
	}
	if w.status < http.StatusInternalServerError && !w.valid() {
		w.truncated = true
		return errLeaseEnded
	}
	return nil
}

// Write implements http.ResponseWriter.
func (w *leasedWriter) Write(b []byte) (int, error) {
	if err := w.check(); err != nil {
		return 0, err
	}
	return w.ResponseWriter.Write(b)
}

// SendFile implements fileSender. The download may outlast the lease, because the content is fixed when it starts.
func (w *leasedWriter) SendFile(status int, path string, from, size int64) bool {
	sender, ok := w.ResponseWriter.(fileSender)
	if !ok || w.status != 0 || !w.valid() || !sender.SendFile(status, path, from, size) {
		return false
	}
	w.status = status
	return true
}

// FlushError is called by http.ResponseController.
func (w *leasedWriter) FlushError() error {
	if err := w.check(); err != nil {
		return err
	}
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// Unwrap lets http.ResponseController set deadlines.
func (w *leasedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// isSiteOnLocalhost reports whether a Host header has the form OBJECT.localhost.
func isSiteOnLocalhost(host string) bool {
	name, _ := hostName(strings.ToLower(host))
	return strings.HasSuffix(name, localSuffix)
}
