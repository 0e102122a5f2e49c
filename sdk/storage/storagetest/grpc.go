package storagetest

import (
	"net"
	"testing"

	goplugin "github.com/hashicorp/go-plugin"

	"github.com/dbbasic/station/sdk/internal/plugintest"
	"github.com/dbbasic/station/sdk/internal/storagerpc"
	"github.com/dbbasic/station/sdk/storage"
)

// ThroughGRPC wraps a Maker so that its stores are accessed through the RPC layer, the same way the kernel accesses a plugin.
func ThroughGRPC(fresh Maker) Maker {
	return func(t *testing.T) storage.Storage {
		t.Helper()
		return Connect(t, fresh(t))
	}
}

// Connect returns a client that accesses s through the RPC layer, as the kernel does. The connection is closed when the
// test ends.
func Connect(t testing.TB, s storage.Storage) storage.Storage {
	t.Helper()
	client, disconnect := connect(t, s)
	t.Cleanup(disconnect)
	return client
}

func connect(t testing.TB, s storage.Storage) (client *storagerpc.Client, disconnect func()) {
	t.Helper()
	raw, disconnect := plugintest.Connect(t, func(link *net.UnixConn) goplugin.GRPCPlugin {
		return &storagerpc.Plugin{Impl: s, Link: link}
	})
	client, ok := raw.(*storagerpc.Client)
	if !ok {
		t.Fatal("the plugin's client is not a *storagerpc.Client")
	}
	return client, disconnect
}
