package pluginhost_test

import (
	"encoding/json"
	"fmt"
	"syscall"
	"testing"

	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/testenv"
)

// startCluster starts the cluster plugin of a new station.
func startCluster(t *testing.T, h *pluginhost.Host) (*pluginhost.Cluster, *pluginhost.Supervisor) {
	t.Helper()
	c, s := &pluginhost.Cluster{}, spec("raft")
	s.Kind = plugin.Cluster
	if _, err := c.Status(t.Context()); !errs.Is(err, errs.Unavailable) {
		t.Errorf("Status before the start: got %v, want Unavailable", err)
	}
	sup, err := h.Supervise(t.Context(), s, c.Use(plugin.Config{Station: "s1", DataDir: t.TempDir()}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(sup.Stop)
	return c, sup
}

// change sets the key k, retrying while there is no leader.
func change(t *testing.T, c cluster.Store, value string) {
	t.Helper()
	put := cluster.Change{ID: value, Put: map[string]json.RawMessage{"k": json.RawMessage(value)}}
	testenv.Until(t, "k is set to "+value, func() bool {
		out, err := c.Change(t.Context(), put)
		if err != nil && !errs.Is(err, errs.Unavailable) {
			t.Fatal(err)
		}
		return out.Applied
	})
}

// TestClusterOutlivesItsProcesses checks that two stations keep working after either station's cluster plugin is killed.
func TestClusterOutlivesItsProcesses(t *testing.T) {
	t.Parallel()
	h, network := newHost(t), clustertest.NewNetwork()
	a, ofA := startCluster(t, h)
	b, ofB := startCluster(t, h)
	for id, c := range map[string]*pluginhost.Cluster{"a": a, "b": b} {
		at := network.Join(id)
		t.Cleanup(func() { _ = at.Close() })
		if err := c.Open(t.Context(), cluster.Open{ID: id, Bootstrap: id == "a", Network: at}); err != nil {
			t.Fatal(err)
		}
	}
	change(t, a, "0")
	if err := a.SetMember(t.Context(), cluster.Member{ID: "b"}); err != nil {
		t.Fatal(err)
	}
	for i, killed := range []*pluginhost.Supervisor{ofB, ofA} {
		kill(t, killed.Status().PID, syscall.SIGKILL)
		value := fmt.Sprint(i + 1)
		heard := make(chan cluster.Delta)
		go func() {
			news, err := b.Watch(t.Context(), uint64(i)+1)
			if err != nil {
				t.Error(err)
			}
			heard <- news
		}()
		change(t, a, value)
		if news := <-heard; string(news.Items["k"].Value) != value {
			t.Errorf("the follower received %v", news)
		}
	}
	testenv.Until(t, "a is the leader and b follows it", func() bool {
		one, err := a.Status(t.Context())
		other, err2 := b.Status(t.Context())
		return err == nil && err2 == nil && one.Leads && other.Follows && other.Leader == "a" && len(other.Members) == 2
	})
}
