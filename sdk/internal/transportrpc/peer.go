package transportrpc

import (
	"context"
	"math/rand/v2"
	"net"
	"net/http"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/internal/pluginrpc"
)

// Peer forwards requests to another station.
type Peer struct {
	handler *Handler
	conn    net.Conn
}

// NewPeer returns a Peer that takes ownership of link. The other station must run Serve on its end of link. The streams
// function dials a connection to that station's Streams.
func NewPeer(link net.Conn, streams func(context.Context) (net.Conn, error)) *Peer {
	p := &Peer{handler: NewHandler(link, streams), conn: link}
	p.handler.last.Store(rand.Uint64()) // the remote Streams may still hold IDs from an earlier link
	return p
}

// Forward sends a request to the peer once, and writes the response to w. If Forward returns an error, nothing was written to w.
// Errors: errs.Unavailable if the peer did not receive the request; errs.Unknown (outcome_unknown) if the request may have run.
// Forward panics with http.ErrAbortHandler if the response is aborted after writing has begun.
func (p *Peer) Forward(w http.ResponseWriter, r *http.Request) error {
	x := &forwarding{handler: p.handler, w: w, r: r, stream: p.handler.last.Add(1)}
	defer x.close()
	err := x.forward()
	if err == nil {
		return nil
	}
	if x.uploaded != nil {
		x.stopUpload(true, false) // the caller writes the response from here on
	}
	if err == errAborted || !pluginrpc.OutcomeKnown(err) { //nolint:errorlint // never wrapped
		return &errs.Error{Kind: errs.Unknown, Code: "outcome_unknown", Op: "peer", Err: err}
	}
	return err
}

// Broken blocks until the connection breaks and returns the reason. It returns nil if ctx is done first.
func (p *Peer) Broken(ctx context.Context) error { return p.handler.link.Wait(ctx) }

// Close closes the connection and aborts all requests in flight.
func (p *Peer) Close() error { return p.conn.Close() }
