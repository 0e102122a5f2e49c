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

// Client is the kernel's side of a transport plugin. It is no transport.Transport: the
// listener went with the process when that was started.
type Client struct {
	pluginrpc.Base
	conn *grpc.ClientConn
	link *net.UnixConn
}

// stopTimeout bounds the call that tells a plugin to stop serving.
const stopTimeout = 5 * time.Second

// Serve lets the plugin serve, with station for what it asks, until ctx ends and it
// has drained. streams is a unix socket on which nobody else listens, for large bodies.
// Its error is the plugin's own, errs.Unavailable where the plugin died or the link to it
// broke, or errs.Timeout where it did not drain within transport.DrainTime. It closes link and
// streams, so that it is called once.
func (c *Client) Serve(ctx context.Context, streams *net.UnixListener, station http.Handler) error {
	taken, broken := NewStreams(), make(chan error, 1)
	go taken.accept(streams)
	defer streams.Close() //nolint:errcheck // it ends accept, and nobody else uses it
	go func() { broken <- Serve(c.link, taken, station) }()
	defer c.link.Close() //nolint:errcheck // it ends what Serve does for calls that nobody waits for

	rpc, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		_, err := pluginrpc.Ask[pluginrpc.Nothing](rpc, c.conn, service, "Serve", streams.Addr().String())
		ended <- err
	}()
	select {
	case err := <-ended:
		return err
	case err := <-broken:
		return errs.Wrap(errs.Unavailable, "transport.Serve", err, "The transport cannot reach its kernel any more.")
	case <-ctx.Done():
	}
	stop, cancelStop := context.WithTimeout(rpc, stopTimeout)
	defer cancelStop()
	if _, err := pluginrpc.Ask[pluginrpc.Nothing](stop, c.conn, service, "Stop", pluginrpc.Nothing(false)); err != nil {
		return err
	}
	select {
	case err := <-ended:
		return err
	case <-time.After(transport.DrainTime + time.Second):
		return errs.New(errs.Timeout, "", "The transport did not finish its calls within %v.", transport.DrainTime)
	}
}
