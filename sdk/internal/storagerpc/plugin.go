// Package storagerpc lets the kernel use a storage that runs in a process of its own.
// Plugin ties both sides to go-plugin: Client is the kernel's, and service the plugin's.
//
// Commits go over the link between the two processes (commit.go), all else over gRPC.
package storagerpc

import (
	"context"
	"errors"
	"net"

	goplugin "github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"

	"github.com/dbbasic/station/sdk/internal/pluginrpc"
	"github.com/dbbasic/station/sdk/storage"
)

// PluginName is the name under which go-plugin knows a storage plugin.
const PluginName = "storage"

// Plugin ties the contract to go-plugin: Impl on the plugin's side alone, and Link, one end each.
type Plugin struct {
	goplugin.NetRPCUnsupportedPlugin
	Impl storage.Storage
	Link *net.UnixConn // over which Commit goes
}

var _ goplugin.GRPCPlugin = (*Plugin)(nil)

// GRPCServer serves Impl.
func (p *Plugin) GRPCServer(_ *goplugin.GRPCBroker, s *grpc.Server) error {
	if p.Link == nil {
		return errors.New("the kernel passed no link to this storage")
	}
	pluginrpc.RegisterBase(s, p.Impl)
	s.RegisterService(service, p.Impl)
	go answer(p.Link, p.Impl)
	return nil
}

// GRPCClient gives a *Client.
func (p *Plugin) GRPCClient(_ context.Context, _ *goplugin.GRPCBroker, conn *grpc.ClientConn) (any, error) {
	c := &Client{Base: pluginrpc.NewBase(conn), conn: conn, commit: pluginrpc.NewCaller(p.Link, &commit)}
	c.SetProcess(c)
	return c, nil
}
