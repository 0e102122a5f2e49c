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

// PluginName is the name under which go-plugin knows a transport plugin.
const PluginName = "transport"

// Plugin ties the contract to go-plugin: Impl and Listener on the plugin's
// side alone, and Link, one end each.
type Plugin struct {
	goplugin.NetRPCUnsupportedPlugin
	Impl     transport.Transport
	Listener net.Listener  // what the kernel passed to the process
	Link     *net.UnixConn // over which requests go
}

var _ goplugin.GRPCPlugin = (*Plugin)(nil)

// GRPCServer serves Impl.
func (p *Plugin) GRPCServer(_ *goplugin.GRPCBroker, s *grpc.Server) error {
	if p.Link == nil {
		return errors.New("the kernel passed no link to this transport")
	}
	pluginrpc.RegisterBase(s, p.Impl)
	stopped, stop := context.WithCancel(context.Background())
	s.RegisterService(service, &server{Plugin: p, stopped: stopped, stop: stop})
	return nil
}

// GRPCClient gives a *Client.
func (p *Plugin) GRPCClient(_ context.Context, _ *goplugin.GRPCBroker, conn *grpc.ClientConn) (any, error) {
	return &Client{Base: pluginrpc.NewBase(conn), conn: conn, link: p.Link}, nil
}

// server is transport.Transport beyond plugin.Plugin.
type server struct {
	*Plugin
	stopped context.Context //nolint:containedctx // Serve's, which stop ends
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

// serve lasts until the transport has ended. Streams is the path of a unix socket at which the kernel
// takes bodies that are too large for the link.
func (s *server) serve(ctx context.Context, streams string) (pluginrpc.Nothing, error) {
	ctx, cancel := context.WithCancel(ctx) // it ends too when the kernel goes away
	defer cancel()
	defer context.AfterFunc(s.stopped, cancel)()
	dial := func(ctx context.Context) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", streams)
	}
	return false, s.Impl.Serve(ctx, s.Listener, NewHandler(s.Link, dial))
}
