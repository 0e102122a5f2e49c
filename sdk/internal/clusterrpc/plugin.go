// Package clusterrpc implements the cluster plugin interface over gRPC. The kernel makes the connections between
// stations and proxies them to the plugin over Unix sockets.
package clusterrpc

import (
	"context"

	goplugin "github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/internal/pluginrpc"
)

// PluginName is the name under which a cluster plugin is registered with go-plugin.
const PluginName = "cluster"

// Plugin adapts cluster.Cluster to go-plugin. The plugin's side sets Impl, and the kernel's side sets Dir.
type Plugin struct {
	goplugin.NetRPCUnsupportedPlugin
	Impl cluster.Cluster
	Dir  string // a private folder for sockets
}

var _ goplugin.GRPCPlugin = (*Plugin)(nil)

// GRPCServer serves Impl.
func (p *Plugin) GRPCServer(_ *goplugin.GRPCBroker, s *grpc.Server) error {
	pluginrpc.RegisterBase(s, p.Impl)
	s.RegisterService(service, p.Impl)
	return nil
}

// GRPCClient returns a *Client.
func (p *Plugin) GRPCClient(_ context.Context, _ *goplugin.GRPCBroker, conn *grpc.ClientConn) (any, error) {
	c := &Client{Base: pluginrpc.NewBase(conn), conn: conn, dir: p.Dir}
	c.SetProcess(c)
	return c, nil
}

// opening is the wire form of cluster.Open. Two Unix socket paths replace the network.
type opening struct {
	ID             string
	Found, Recover bool
	Dial           string // the kernel's socket: the plugin sends a station ID and a newline, and reads a byte once connected
	Accept         string // the plugin's socket, for connections from other stations
}

// service is the gRPC service for cluster.Store and cluster.Voters.
var service = pluginrpc.Service(
	"station.Cluster",
	pluginrpc.Handle("Change", cluster.Cluster.Change),
	pluginrpc.Handle("Watch", cluster.Cluster.Watch),
	pluginrpc.Handle("Open", open),
	pluginrpc.Handle("Status", func(s cluster.Cluster, ctx context.Context, _ pluginrpc.Nothing) (cluster.Status, error) {
		return s.Status(ctx)
	}),
	pluginrpc.Handle("SetMember", func(s cluster.Cluster, ctx context.Context, member cluster.Member) (pluginrpc.Nothing, error) {
		return false, s.SetMember(ctx, member)
	}),
)

func open(s cluster.Cluster, ctx context.Context, o opening) (pluginrpc.Nothing, error) {
	network, err := newNetwork(o.Dial, o.Accept)
	if err != nil {
		return false, err
	}
	if err := s.Open(ctx, cluster.Open{ID: o.ID, Bootstrap: o.Found, Recover: o.Recover, Network: network}); err != nil {
		_ = network.Close() // it was never used
		return false, err
	}
	return false, nil
}
