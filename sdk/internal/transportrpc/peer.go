package transportrpc

import (
	"context"
	"math/rand/v2"
	"net"
	"net/http"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/internal/pluginrpc"
)

// Peer passes requests on to another station.
type Peer struct {
	handler *Handler
	conn    net.Conn
}

// NewPeer gives the Peer over a connection whose other end has Serve. It takes the connection for
// itself. Streams opens a connection that the Streams there take.
func NewPeer(link net.Conn, streams func(context.Context) (net.Conn, error)) *Peer {
	p := &Peer{handler: NewHandler(link, streams), conn: link}
	p.handler.last.Store(rand.Uint64()) // the Streams there may have those of an earlier link
	return p
}

// Forward sends a request to the peer once, and writes the response to w. If it returns an error, it has written nothing.
// Errors: errs.Unavailable if the peer did not get the request; errs.Unknown (outcome_unknown) if the request may have run.
// It panics with http.ErrAbortHandler if the response breaks off later.
func (p *Peer) Forward(w http.ResponseWriter, r *http.Request) error {
	x := &passing{handler: p.handler, w: w, r: r, stream: p.handler.last.Add(1)}
	defer x.close()
	err := x.forward()
	if err == nil {
		return nil
	}
	if x.uploaded != nil {
		x.stopUpload(true, false) // who called answers w now
	}
	if err == errBrokenOff || !pluginrpc.Settled(err) { //nolint:errorlint // the value itself
		return &errs.Error{Kind: errs.Unknown, Code: "outcome_unknown", Op: "peer", Err: err}
	}
	return err
}

// Broken returns once the connection has broken, with the reason, or ctx has ended, with nil.
func (p *Peer) Broken(ctx context.Context) error { return p.handler.link.Last(ctx) }

// Close ends the connection, and all requests that are under way.
func (p *Peer) Close() error { return p.conn.Close() }
