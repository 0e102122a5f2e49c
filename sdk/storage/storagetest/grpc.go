package storagetest

import (
	"net"
	"testing"

	goplugin "github.com/hashicorp/go-plugin"

	"github.com/dbbasic/station/sdk/internal/plugintest"
	"github.com/dbbasic/station/sdk/internal/storagerpc"
	"github.com/dbbasic/station/sdk/storage"
)

// ThroughGRPC gives a Maker whose stores are reached as the kernel reaches a
// plugin: through the RPC layer and gRPC.
func ThroughGRPC(fresh Maker) Maker {
	return func(t *testing.T) storage.Storage {
		t.Helper()
		return Connect(t, fresh(t))
	}
}

// Connect gives a store as the kernel sees it: through the RPC layer and gRPC, until
// the test ends.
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
		t.Fatal("the plugin gives no *storagerpc.Client")
	}
	return client, disconnect
}
