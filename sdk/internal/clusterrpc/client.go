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

// Client is the kernel's side of a cluster plugin, as long as its process lives.
type Client struct {
	pluginrpc.Base
	Calls
	conn *grpc.ClientConn
	dir  string
}

// Calls are the methods of cluster.Store and cluster.Voters. They ask the process of SetProcess, and
// give errs.Unavailable while there is none.
type Calls struct{ process atomic.Pointer[Client] }

var _ votingStore = (*Calls)(nil)

// SetProcess has a process asked from now on, or none.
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
	return pluginrpc.Ask[cluster.Changed](ctx, c.conn(), service, "Change", change)
}

// Watch implements cluster.Store. Its error is also that of a connection that broke.
func (c *Calls) Watch(ctx context.Context, after uint64) (cluster.News, error) {
	return pluginrpc.Ask[cluster.News](ctx, c.conn(), service, "Watch", after)
}

// Open implements cluster.Voters. The plugin gets connections until o.Network is closed. A plugin that
// has ended takes one more, and then leaves them to the next.
func (c *Calls) Open(ctx context.Context, o cluster.Open) error {
	p := c.process.Load()
	if p == nil {
		return down.Error("Open")
	}
	dir, err := os.MkdirTemp(p.dir, "cluster-")
	if err != nil {
		return err
	}
	opens := opening{ID: o.ID, Found: o.Found, Recover: o.Recover, Dial: filepath.Join(dir, "dial"), Accept: filepath.Join(dir, "accept")}
	dials, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: opens.Dial})
	if err == nil {
		go serveDials(dials, o.Network)
		_, err = pluginrpc.Ask[pluginrpc.Nothing](ctx, p.conn, service, "Open", opens)
	}
	end := func() {
		if dials != nil {
			_ = dials.Close() // always nil
		}
		_ = os.RemoveAll(dir) // else the folder goes with the one that it is in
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
	return pluginrpc.Ask[cluster.Status](ctx, c.conn(), service, "Status", pluginrpc.Nothing(false))
}

// SetMember implements cluster.Voters.
func (c *Calls) SetMember(ctx context.Context, s cluster.Member) error {
	_, err := pluginrpc.Ask[pluginrpc.Nothing](ctx, c.conn(), service, "SetMember", s)
	return err
}
