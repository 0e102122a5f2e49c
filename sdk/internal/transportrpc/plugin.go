package transportrpc

import (
	"context"
	"errors"
	"net"

	goplugin "github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"

	"github.com/dbbasic/station/sdk/internal/pluginrpc"
	"github.com/dbbasic/station/sdk/transport"
)

// PluginName is the name under which a transport plugin is registered with go-plugin.
const PluginName = "transport"

// Plugin adapts transport.Transport to go-plugin. Only the plugin's side sets Impl and Listener. Each side sets Link to
// its own end.
type Plugin struct {
	goplugin.NetRPCUnsupportedPlugin
	Impl     transport.Transport
	Listener net.Listener  // inherited from the kernel
	Link     *net.UnixConn // carries the requests
}

var _ goplugin.GRPCPlugin = (*Plugin)(nil)

// GRPCServer serves Impl.
func (p *Plugin) GRPCServer(_ *goplugin.GRPCBroker, s *grpc.Server) error {
	if p.Link == nil {
		return errors.New("transport plugin has no link to the kernel")
	}
	pluginrpc.RegisterBase(s, p.Impl)
	stopped, stop := context.WithCancel(context.Background())
	s.RegisterService(service, &server{Plugin: p, stopped: stopped, stop: stop})
	return nil
}

// GRPCClient returns a *Client.
func (p *Plugin) GRPCClient(_ context.Context, _ *goplugin.GRPCBroker, conn *grpc.ClientConn) (any, error) {
	return &Client{Base: pluginrpc.NewBase(conn), conn: conn, link: p.Link}, nil
}

// server serves the methods that transport.Transport adds to plugin.Plugin.
type server struct {
	*Plugin
	stopped context.Context //nolint:containedctx // canceled by stop to end Serve
	stop    context.CancelFunc
}

var service = pluginrpc.Service(
	"station.Transport",
	pluginrpc.Handle("Serve", (*server).serve),
	pluginrpc.Handle("Stop", func(s *server, _ context.Context, _ pluginrpc.Nothing) (pluginrpc.Nothing, error) {
		s.stop()
		return false, nil
	}),
)

// serve runs the transport until the transport stops. The streams argument is the path to the Unix socket on which the
// kernel accepts bodies that are too large for the link.
func (s *server) serve(ctx context.Context, streams string) (pluginrpc.Nothing, error) {
	ctx, cancel := context.WithCancel(ctx) // also canceled if the kernel disconnects
	defer cancel()
	defer context.AfterFunc(s.stopped, cancel)()
	dial := func(ctx context.Context) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", streams)
	}
	h := NewHandler(s.Link, dial)
	h.local = true
	return false, s.Impl.Serve(ctx, s.Listener, h)
}
