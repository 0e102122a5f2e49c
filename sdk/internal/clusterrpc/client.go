package clusterrpc

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/internal/pluginrpc"
)

// Client is the kernel's side of a cluster plugin. It is valid for the lifetime of one plugin process.
type Client struct {
	pluginrpc.Base
	Calls
	conn *grpc.ClientConn
	dir  string
}

// Calls implements cluster.Store and cluster.Voters by forwarding calls to the process set with SetProcess. While there
// is no process, every method returns errs.Unavailable.
type Calls struct{ process atomic.Pointer[Client] }

var (
	_ cluster.Store  = (*Calls)(nil)
	_ cluster.Voters = (*Calls)(nil)
)

// SetProcess directs future calls to process, which may be nil.
func (c *Calls) SetProcess(process *Client) { c.process.Store(process) }

const down = pluginrpc.Down("cluster")

func (c *Calls) conn() grpc.ClientConnInterface {
	if p := c.process.Load(); p != nil {
		return p.conn
	}
	return down
}

// Change implements cluster.Store.
func (c *Calls) Change(ctx context.Context, change cluster.Change) (cluster.Changed, error) {
	return pluginrpc.Invoke[cluster.Changed](ctx, c.conn(), service, "Change", change)
}

// Watch implements cluster.Store. It also returns an error if the connection breaks.
func (c *Calls) Watch(ctx context.Context, after uint64) (cluster.Delta, error) {
	return pluginrpc.Invoke[cluster.Delta](ctx, c.conn(), service, "Watch", after)
}

// Open implements cluster.Voters. It forwards incoming connections to the plugin until o.Network is closed. After the
// plugin exits, one more connection is accepted and dropped; later ones are left for the next plugin process.
func (c *Calls) Open(ctx context.Context, o cluster.Open) error {
	p := c.process.Load()
	if p == nil {
		return down.Error("Open")
	}
	dir, err := os.MkdirTemp(p.dir, "cluster-")
	if err != nil {
		return err
	}
	opens := opening{
		ID: o.ID, Found: o.Bootstrap, Recover: o.Recover,
		Dial: filepath.Join(dir, "dial"), Accept: filepath.Join(dir, "accept"),
	}
	dials, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: opens.Dial})
	if err == nil {
		go serveDials(dials, o.Network)
		_, err = pluginrpc.Invoke[pluginrpc.Nothing](ctx, p.conn, service, "Open", opens)
	}
	end := func() {
		if dials != nil {
			_ = dials.Close() // always returns nil
		}
		_ = os.RemoveAll(dir) // on failure, the folder is removed later along with its parent
	}
	if err != nil {
		end()
		return err
	}
	go func() {
		defer end()
		handOver(o.Network, opens.Accept)
	}()
	return nil
}

// Status implements cluster.Voters.
func (c *Calls) Status(ctx context.Context) (cluster.Status, error) {
	return pluginrpc.Invoke[cluster.Status](ctx, c.conn(), service, "Status", pluginrpc.Nothing(false))
}

// SetMember implements cluster.Voters.
func (c *Calls) SetMember(ctx context.Context, s cluster.Member) error {
	_, err := pluginrpc.Invoke[pluginrpc.Nothing](ctx, c.conn(), service, "SetMember", s)
	return err
}
