package pluginrpc

import (
	"context"

	"google.golang.org/grpc"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
)

// report holds a plugin's metrics and the plugin process's Go runtime statistics.
type report struct {
	Metrics []plugin.Metric
	Runtime plugin.Runtime
}

// base is the gRPC service for plugin.Plugin.
var base = Service(
	"station.Plugin",
	Handle("Info", func(p plugin.Plugin, _ context.Context, _ Nothing) (plugin.Info, error) { return p.Info(), nil }),
	Handle("Configure", func(p plugin.Plugin, ctx context.Context, c plugin.Config) (Nothing, error) {
		if _, err := id.ParseStation(string(c.Station)); err != nil {
			return false, errs.From(err)
		}
		return false, p.Configure(ctx, c)
	}),
	Handle("Health", func(p plugin.Plugin, ctx context.Context, _ Nothing) (plugin.Health, error) {
		return p.Health(ctx), nil
	}),
	Handle("Metrics", func(p plugin.Plugin, ctx context.Context, _ Nothing) (report, error) {
		return report{p.Metrics(ctx), plugin.ReadRuntime()}, nil
	}),
	Handle("Close", func(p plugin.Plugin, ctx context.Context, _ Nothing) (Nothing, error) { return false, p.Close(ctx) }),
)

// RegisterBase registers p as the plugin.Plugin service of s.
func RegisterBase(s grpc.ServiceRegistrar, p plugin.Plugin) { s.RegisterService(base, p) }

// Base is the client side of plugin.Plugin. It is embedded in the client for each kind of plugin.
type Base struct {
	conn *grpc.ClientConn
}

// NewBase returns a Base that uses conn.
func NewBase(conn *grpc.ClientConn) Base { return Base{conn} }

// FetchInfo is like plugin.Plugin's Info but also returns an error: a connection error, or errs.Invalid if the plugin's
// option schema is invalid.
func (b Base) FetchInfo(ctx context.Context) (plugin.Info, error) {
	i, err := Invoke[plugin.Info](ctx, b.conn, base, "Info", Nothing(false))
	if err != nil {
		return plugin.Info{}, err
	}
	return i, i.Options.Check()
}

// Configure implements plugin.Plugin.
func (b Base) Configure(ctx context.Context, c plugin.Config) error {
	_, err := Invoke[Nothing](ctx, b.conn, base, "Configure", c)
	return err
}

// Health implements plugin.Plugin. A plugin that does not respond is reported as unhealthy.
func (b Base) Health(ctx context.Context) plugin.Health {
	h, err := b.Ping(ctx)
	if err != nil {
		return plugin.Health{Problem: "The plugin is not responding: " + err.Error()}
	}
	return h
}

// Ping requests the plugin's health. Unlike Health, it returns an error if the plugin does not respond.
func (b Base) Ping(ctx context.Context) (plugin.Health, error) {
	return Invoke[plugin.Health](ctx, b.conn, base, "Health", Nothing(false))
}

// Metrics implements plugin.Plugin. It returns nil if FetchMetrics fails.
func (b Base) Metrics(ctx context.Context) []plugin.Metric {
	list, _, err := b.FetchMetrics(ctx)
	if err != nil {
		return nil
	}
	return list
}

// FetchMetrics returns the plugin's metrics and Go runtime statistics. The error is a connection error, or errs.Invalid
// if the metrics are invalid.
func (b Base) FetchMetrics(ctx context.Context) ([]plugin.Metric, plugin.Runtime, error) {
	r, err := Invoke[report](ctx, b.conn, base, "Metrics", Nothing(false))
	if err != nil {
		return nil, plugin.Runtime{}, err
	}
	return r.Metrics, r.Runtime, plugin.CheckMetrics(r.Metrics)
}

// Close implements plugin.Plugin.
func (b Base) Close(ctx context.Context) error {
	_, err := Invoke[Nothing](ctx, b.conn, base, "Close", Nothing(false))
	return err
}
