package transportrpc

import (
	"context"
	"net"
	"net/http"
	"time"

	"google.golang.org/grpc"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/internal/pluginrpc"
	"github.com/dbbasic/station/sdk/transport"
)

// Client is the kernel's side of a transport plugin. It does not implement transport.Transport, because the listener is
// passed to the process at startup.
type Client struct {
	pluginrpc.Base
	conn *grpc.ClientConn
	link *net.UnixConn
}

// stopTimeout bounds the call that tells a plugin to stop serving.
const stopTimeout = 5 * time.Second

// Serve runs the transport until ctx is done and the transport has drained. The station handler serves the requests, and
// streams is a dedicated Unix socket for large bodies. Serve closes both the link and streams, so it can be called only once.
//
// Serve returns the plugin's error, errs.Unavailable if the plugin died or the link broke, or errs.Timeout if the plugin
// did not drain within transport.DrainTime.
func (c *Client) Serve(ctx context.Context, streams *net.UnixListener, station http.Handler) error {
	pending, broken := NewStreams(), make(chan error, 1)
	go pending.accept(streams)
	defer streams.Close() //nolint:errcheck // stops the accept loop, the listener's only user
	go func() { broken <- Serve(c.link, pending, station) }()
	defer c.link.Close() //nolint:errcheck // cancels the handlers of abandoned calls

	rpc, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		_, err := pluginrpc.Invoke[pluginrpc.Nothing](rpc, c.conn, service, "Serve", streams.Addr().String())
		ended <- err
	}()
	select {
	case err := <-ended:
		return err
	case err := <-broken:
		return errs.Wrap(errs.Unavailable, "transport.Serve", err, "The transport lost its connection to the kernel.")
	case <-ctx.Done():
	}
	stop, cancelStop := context.WithTimeout(rpc, stopTimeout)
	defer cancelStop()
	if _, err := pluginrpc.Invoke[pluginrpc.Nothing](stop, c.conn, service, "Stop", pluginrpc.Nothing(false)); err != nil {
		return err
	}
	select {
	case err := <-ended:
		return err
	case <-time.After(transport.DrainTime + time.Second):
		return errs.New(errs.Timeout, "", "The transport did not finish its calls within %v.", transport.DrainTime)
	}
}
