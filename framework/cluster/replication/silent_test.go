package replication_test

import (
	"context"
	"slices"
	"testing"

	"github.com/dbbasic/station/sdk/id"
)

// TestWaitsForPeer checks that the sync progress names a peer that does not report its positions, such as a peer with an older build.
func TestWaitsForPeer(t *testing.T) {
	n := newNetwork(t, "s1")
	s1 := n.stations["s1"]
	n.mu.Lock()
	handler := s1.handlers["/replication/positions"]
	s1.handlers["/replication/positions"] = func(context.Context, id.Station, []byte) (any, error) { return struct{}{}, nil }
	n.mu.Unlock()
	s2 := n.join("s2")
	n.until("s2 is waiting for s1", func() bool { return slices.Equal(s2.SyncProgress().WaitingFor, []id.Station{"s1"}) })
	if s2.SyncProgress().Done {
		t.Error("s2 reports that the sync is done")
	}
	n.mu.Lock()
	s1.handlers["/replication/positions"] = handler
	n.mu.Unlock()
	n.until("s2 is synced", func() bool { c := s2.SyncProgress(); return c.Done && len(c.WaitingFor) == 0 })
}
