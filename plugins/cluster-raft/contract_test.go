package clusterraft_test

import (
	"log/slog"
	"testing"

	clusterraft "github.com/dbbasic/station/plugins/cluster-raft"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
)

func TestContract(t *testing.T) {
	t.Parallel()
	clustertest.Test(t, func(*testing.T) cluster.Cluster { return clusterraft.New(slog.New(slog.DiscardHandler), "test") })
}
