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

// Pass passes a request on, once, and gives its answer to w. Where it gives an error nothing was
// written to w: errs.Unavailable for a request that the other station surely did not get, and
// errs.Unknown, with the code outcome_unknown, for one that may have run. An answer that breaks
// off later panics with http.ErrAbortHandler.
func (p *Peer) Pass(w http.ResponseWriter, r *http.Request) error {
	x := &passing{handler: p.handler, w: w, r: r, stream: p.handler.last.Add(1)}
	defer x.close()
	err := x.pass()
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
