package clusterrpc

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"

	goplugin "github.com/hashicorp/go-plugin"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/internal/plugintest"
	"github.com/dbbasic/station/sdk/plugin"
)

// opened is a cluster plugin that does nothing but vote.
type opened struct {
	cluster.Store
	network cluster.Network
}

func (*opened) Info() plugin.Info                              { return plugin.Info{Name: "opened", Kind: plugin.Cluster} }
func (*opened) Configure(context.Context, plugin.Config) error { return nil }
func (*opened) Health(context.Context) plugin.Health           { return plugin.Health{OK: true} }
func (*opened) Metrics(context.Context) []plugin.Metric        { return nil }
func (*opened) Close(context.Context) error                    { return nil }

func (o *opened) Open(_ context.Context, open cluster.Open) error {
	o.network = open.Network
	return nil
}

func (*opened) Status(context.Context) (cluster.Status, error) {
	return cluster.Status{Leader: "a", Members: map[string]bool{"a": true, "b": false}}, nil
}

func (*opened) SetMember(_ context.Context, s cluster.Member) error {
	return errs.New(errs.Unavailable, cluster.NotLeader, "%+v", s)
}

func connect(t *testing.T, impl cluster.Cluster) *Client {
	t.Helper()
	dir := t.TempDir()
	raw, disconnect := plugintest.Connect(t, func(*net.UnixConn) goplugin.GRPCPlugin { return &Plugin{Impl: impl, Dir: dir} })
	t.Cleanup(disconnect)
	return raw.(*Client)
}

// The kernel connects the plugins of two stations, and what one of them sends arrives.
func TestNetwork(t *testing.T) {
	stations := clustertest.NewNetwork()
	plugins := map[string]*opened{"a": {}, "b": {}}
	for id, p := range plugins {
		at := stations.Join(id)
		t.Cleanup(func() { _ = at.Close() })
		if err := connect(t, p).Open(t.Context(), cluster.Open{ID: id, Network: at}); err != nil {
			t.Fatal(err)
		}
	}
	if c, err := plugins["a"].network.Dial(t.Context(), "nobody"); err == nil {
		t.Errorf("a station that there is not is reached: %v", c)
	}
	a, err := plugins["a"].network.Dial(t.Context(), "b")
	if err != nil {
		t.Fatal(err)
	}
	b, err := plugins["b"].network.Accept()
	if err != nil {
		t.Fatal(err)
	}
	const text = "a line\nand another"
	go func() {
		if _, err := a.Write([]byte(text)); err != nil {
			t.Error(err)
		}
		_ = a.Close() // the other side sees it
	}()
	if got, err := io.ReadAll(b); err != nil || string(got) != text {
		t.Errorf("%q arrived, and %v", got, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := plugins["b"].network.Dial(ctx, "a"); !errors.Is(err, context.Canceled) {
		t.Errorf("a dial whose context has ended gives %v", err)
	}
}

func TestErrorsKeepTheirCode(t *testing.T) {
	err := connect(t, &opened{}).SetMember(t.Context(), cluster.Member{ID: "a"})
	if e := errs.From(err); !errs.Is(err, errs.Unavailable) || e.Code != cluster.NotLeader {
		t.Errorf("SetMember gives %v", err)
	}
}
