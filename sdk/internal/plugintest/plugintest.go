// Package plugintest runs a plugin inside the test process, with the full RPC layer between the plugin and its caller.
package plugintest

import (
	"context"
	"net"
	"testing"

	goplugin "github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/dbbasic/station/sdk/internal/pluginrpc"
)

// Connect serves a plugin and returns the kernel's client for that plugin, along with a function that closes both ends
// of the connection. Connect calls the side function twice, once with each end of the link.
func Connect(t testing.TB, side func(link *net.UnixConn) goplugin.GRPCPlugin) (raw any, disconnect func()) {
	t.Helper()
	kernel, plugin := Link(t)
	ln, server := bufconn.Listen(1<<20), pluginrpc.NewServer(nil)
	if err := side(plugin).GRPCServer(nil, server); err != nil {
		t.Fatal(err)
	}
	go server.Serve(ln) //nolint:errcheck // disconnect stops the server
	conn, err := grpc.NewClient("passthrough:plugin", append(pluginrpc.DialOptions(),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return ln.DialContext(ctx) }))...)
	if err != nil {
		t.Fatal(err)
	}
	if raw, err = side(kernel).GRPCClient(t.Context(), nil, conn); err != nil {
		t.Fatal(err)
	}
	return raw, func() {
		server.Stop()
		_ = conn.Close()
		_ = kernel.Close() // either end may already be closed
		_ = plugin.Close()
	}
}

// Link returns the two ends of a new link.
func Link(t testing.TB) (kernel, plugin *net.UnixConn) {
	t.Helper()
	kernel, f, err := pluginrpc.NewLink()
	if err != nil {
		t.Fatal(err)
	}
	if plugin, err = pluginrpc.OpenLink(f); err != nil {
		t.Fatal(err)
	}
	return kernel, plugin
}
