package clusterrpc_test

import (
	"testing"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/internal/plugintest"
)

func TestMessagesKeepEveryField(t *testing.T) {
	plugintest.MarshalRoundTrip[cluster.Change](t)
	plugintest.MarshalRoundTrip[cluster.Delta](t)
	plugintest.MarshalRoundTrip[cluster.Status](t)
}
