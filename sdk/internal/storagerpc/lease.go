package storagerpc

import (
	"context"

	"github.com/dbbasic/station/sdk/internal/pluginrpc"
	"github.com/dbbasic/station/sdk/storage"
)

// acquireQuery holds the arguments of Acquire.
type acquireQuery struct {
	Seen  storage.Lease
	Claim storage.Claim
}

// leaseService is the gRPC service for storage.Leaser. It is separate from the link that carries commits, so a renewal never queues behind
// them.
var leaseService = pluginrpc.Service(
	"station.Lease",
	pluginrpc.Handle("Lease", func(l storage.Leaser, ctx context.Context, _ pluginrpc.Nothing) (storage.Lease, error) {
		return l.Lease(ctx)
	}),
	pluginrpc.Handle("Acquire", func(l storage.Leaser, ctx context.Context, q acquireQuery) (pluginrpc.Nothing, error) {
		return false, l.Acquire(ctx, q.Seen, q.Claim)
	}),
	pluginrpc.Handle("Renew", func(l storage.Leaser, ctx context.Context, _ pluginrpc.Nothing) (pluginrpc.Nothing, error) {
		return false, l.Renew(ctx)
	}),
	pluginrpc.Handle("Release", func(l storage.Leaser, ctx context.Context, _ pluginrpc.Nothing) (pluginrpc.Nothing, error) {
		return false, l.Release(ctx)
	}),
)

var _ storage.Leaser = (*Calls)(nil)

// Lease implements storage.Leaser.
func (c *Calls) Lease(ctx context.Context) (storage.Lease, error) {
	return pluginrpc.Invoke[storage.Lease](ctx, c.conn(), leaseService, "Lease", pluginrpc.Nothing(false))
}

// Acquire implements storage.Leaser.
func (c *Calls) Acquire(ctx context.Context, seen storage.Lease, claim storage.Claim) error {
	_, err := pluginrpc.Invoke[pluginrpc.Nothing](ctx, c.conn(), leaseService, "Acquire", acquireQuery{seen, claim})
	return err
}

// Renew implements storage.Leaser.
func (c *Calls) Renew(ctx context.Context) error {
	_, err := pluginrpc.Invoke[pluginrpc.Nothing](ctx, c.conn(), leaseService, "Renew", pluginrpc.Nothing(false))
	return err
}

// Release implements storage.Leaser.
func (c *Calls) Release(ctx context.Context) error {
	_, err := pluginrpc.Invoke[pluginrpc.Nothing](ctx, c.conn(), leaseService, "Release", pluginrpc.Nothing(false))
	return err
}
