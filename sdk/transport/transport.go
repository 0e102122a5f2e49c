// Package transport is the contract between the kernel and a transport
// plugin, which brings requests from the outside world to the station. New makes a
// transport of a function; package transporttest checks whether one keeps the contract.
package transport

import (
	"context"
	"net"
	"net/http"
	"time"

	"github.com/dbbasic/station/sdk/plugin"
)

// DrainTime is how long calls in flight may take to finish once the station
// has been told to stop. The kernel ends a transport that takes longer.
const DrainTime = 10 * time.Second

// Transport is what a transport plugin implements, by itself or with New.
type Transport interface {
	plugin.Plugin

	// Serve answers clients with what station says. The kernel calls it once, after Configure.
	// When ctx ends, Serve takes no new request, lets those in flight finish for at most
	// DrainTime, and returns nil. An error means that the transport cannot go on: the kernel
	// starts a new one.
	//
	// Clients connect to ln, which is nil if the configuration has no listen. The kernel keeps
	// the socket open while it starts a dead transport again, and clients wait in its queue.
	// Serve may close ln, but must not remove the file of a unix socket.
	//
	// station answers an http.Request from any source, and many at once. If the protocol has no
	// host names, the host is localhost, as in http://localhost/objects/counter. The
	// configuration decides what the clients of a transport may do, not the transport.
	//
	// If station can give only part of an answer, it panics with http.ErrAbortHandler, as
	// handlers of net/http do. The client must then see a failure, not a short answer. Ask does
	// this for protocols that send answers whole.
	//
	// A path may have secrets, such as the token of a link. With the answer, the Pattern of the
	// request is the path without them, for logs. It is empty if the path has none.
	//
	// The context of a request ends when its client goes away, and at the latest when DrainTime
	// is over. station then gives up soon.
	//
	// station limits how long a slow client may take, with the deadlines of an
	// http.ResponseController. If the transport's http.ResponseWriter has none, the transport
	// limits it.
	Serve(ctx context.Context, ln net.Listener, station http.Handler) error
}
