package pluginrpc_test

import (
	"context"
	"net"
	"testing"

	"github.com/google/go-cmp/cmp"
	goplugin "github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"

	"github.com/dbbasic/station/sdk/internal/pluginrpc"
	"github.com/dbbasic/station/sdk/internal/plugintest"
	"github.com/dbbasic/station/sdk/plugin"
)

// side implements both ends of a plugin that has only the base service.
type side struct {
	goplugin.NetRPCUnsupportedPlugin
	plugin.Plugin
}

func (s side) GRPCServer(_ *goplugin.GRPCBroker, g *grpc.Server) error {
	pluginrpc.RegisterBase(g, s.Plugin)
	return nil
}

func (side) GRPCClient(_ context.Context, _ *goplugin.GRPCBroker, conn *grpc.ClientConn) (any, error) {
	return pluginrpc.NewBase(conn), nil
}

// fakePlugin returns fixed info and metrics, and records its configuration.
type fakePlugin struct {
	plugin.Plugin
	info    plugin.Info
	config  plugin.Config
	metrics []plugin.Metric
}

func (f *fakePlugin) Info() plugin.Info                       { return f.info }
func (f *fakePlugin) Metrics(context.Context) []plugin.Metric { return f.metrics }

func (f *fakePlugin) Configure(_ context.Context, c plugin.Config) error {
	f.config = c
	return nil
}

// TestBase checks that the base service preserves every field, including strings that are not valid UTF-8.
func TestBase(t *testing.T) {
	f := &fakePlugin{info: plugin.Info{Name: "x", Kind: plugin.Transport, Version: "2", Options: plugin.Schema{
		{Name: "n", Type: plugin.Integer, Default: "7", Min: -1, Max: 9, Doc: "A number."},
		{Name: "s", Type: plugin.String, Default: "a", OneOf: []string{"a", "b"}, Doc: "A string."},
	}}, metrics: []plugin.Metric{{
		Name: "n", Help: "Help.", Type: plugin.Histogram, Label: "l", Bounds: []float64{0.5, 1},
		Samples: []plugin.Sample{{Label: "a", Value: 1.5, Counts: []uint64{1, 2, 3}}, {Label: "b", Counts: []uint64{0, 0, 0}}},
	}}}
	raw, disconnect := plugintest.Connect(t, func(*net.UnixConn) goplugin.GRPCPlugin { return side{Plugin: f} })
	defer disconnect()
	b := raw.(pluginrpc.Base)
	if i, err := b.FetchInfo(t.Context()); err != nil || !cmp.Equal(i, f.info) {
		t.Errorf("Info: error %v, diff (-want +got):\n%s", err, cmp.Diff(f.info, i))
	}
	c := plugin.Config{Station: "here", DataDir: "/data", Boot: 7, Options: map[string]string{"fsync": "never", "": "", "\xff": "a\xfe\n"}}
	if err := b.Configure(t.Context(), c); err != nil || !cmp.Equal(c, f.config) {
		t.Errorf("Configure: error %v, diff (-want +got):\n%s", err, cmp.Diff(c, f.config))
	}
	list, r, err := b.FetchMetrics(t.Context())
	if err != nil || !cmp.Equal(list, f.metrics) || r.Goroutines == 0 || r.Heap == 0 || r.Memory == 0 {
		t.Errorf("Metrics: error %v, runtime %+v, diff (-want +got):\n%s", err, r, cmp.Diff(f.metrics, list))
	}
}
