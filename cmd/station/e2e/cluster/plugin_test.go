//go:build slow || soak

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestExternalClusterPlugin runs a cluster on a separately built plugin, whose trace shows that it decides the changes before and after
// the leader is killed.
func TestExternalClusterPlugin(t *testing.T) {
	t.Parallel()
	program, err := stationtest.Build("./cmd/station/e2e/cluster/testdata/cluster-traced")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	config, trace := filepath.Join(dir, "station.hcl"), filepath.Join(dir, "trace")
	if err := stationtest.WriteNew(config, fmt.Sprintf("cluster \"traced\" {\nprogram = %q\ntrace = %q\n}\n", program, trace)); err != nil {
		t.Fatal(err)
	}
	c := stationtest.NewCluster(t, 3, "STATION_CONFIG="+config, "STATION_DATA=data", "STATION_SCRIPTS=scripts")
	create := func(object string) {
		home := c.Running()[1]
		c.AwaitServing(t, home, c.CreateCounterAt(t, home, object))
		if text, err := os.ReadFile(trace); !strings.Contains(string(text), object) {
			t.Errorf("the plugin's trace does not mention %s (error: %v)", object, err)
		}
	}
	create("before_failover")
	c.Leader(t).Kill()
	c.AwaitSeen(t)
	create("after_failover")
	c.AwaitAllVoting(t)
	c.AwaitSource(t, "after_failover", stationtest.CounterScript, 1)
}
