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

// fakeVoter is a cluster plugin that implements only cluster.Voters.
type fakeVoter struct {
	cluster.Store
	network cluster.Network
}

func (*fakeVoter) Info() plugin.Info                              { return plugin.Info{Name: "fake", Kind: plugin.Cluster} }
func (*fakeVoter) Configure(context.Context, plugin.Config) error { return nil }
func (*fakeVoter) Health(context.Context) plugin.Health           { return plugin.Health{OK: true} }
func (*fakeVoter) Metrics(context.Context) []plugin.Metric        { return nil }
func (*fakeVoter) Close(context.Context) error                    { return nil }

func (o *fakeVoter) Open(_ context.Context, open cluster.Open) error {
	o.network = open.Network
	return nil
}

func (*fakeVoter) Status(context.Context) (cluster.Status, error) {
	return cluster.Status{Leader: "a", Members: map[string]bool{"a": true, "b": false}}, nil
}

func (*fakeVoter) SetMember(_ context.Context, s cluster.Member) error {
	return errs.New(errs.Unavailable, cluster.NotLeader, "%+v", s)
}

func connect(t *testing.T, impl cluster.Cluster) *Client {
	t.Helper()
	dir := t.TempDir()
	raw, disconnect := plugintest.Connect(t, func(*net.UnixConn) goplugin.GRPCPlugin { return &Plugin{Impl: impl, Dir: dir} })
	t.Cleanup(disconnect)
	return raw.(*Client)
}

// TestNetwork checks that the kernel relays a connection between the plugins of two stations.
func TestNetwork(t *testing.T) {
	stations := clustertest.NewNetwork()
	plugins := map[string]*fakeVoter{"a": {}, "b": {}}
	for id, p := range plugins {
		at := stations.Join(id)
		t.Cleanup(func() { _ = at.Close() })
		if err := connect(t, p).Open(t.Context(), cluster.Open{ID: id, Network: at}); err != nil {
			t.Fatal(err)
		}
	}
	if c, err := plugins["a"].network.Dial(t.Context(), "unknown"); err == nil {
		t.Errorf("Dial to an unknown station returned %v, want an error", c)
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
		_ = a.Close() // the reader sees EOF
	}()
	if got, err := io.ReadAll(b); err != nil || string(got) != text {
		t.Errorf("got %q, %v; want %q", got, err, text)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := plugins["b"].network.Dial(ctx, "a"); !errors.Is(err, context.Canceled) {
		t.Errorf("Dial with a canceled context: got %v, want context.Canceled", err)
	}
}

func TestErrorsKeepTheirCode(t *testing.T) {
	err := connect(t, &fakeVoter{}).SetMember(t.Context(), cluster.Member{ID: "a"})
	if e := errs.From(err); !errs.Is(err, errs.Unavailable) || e.Code != cluster.NotLeader {
		t.Errorf("SetMember: got %v, want errs.Unavailable with the code not_leader", err)
	}
}
