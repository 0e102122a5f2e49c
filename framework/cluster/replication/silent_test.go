package replication_test

import (
	"slices"
	"testing"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestWaitsForPeer checks that the sync progress names a peer that does not report its positions.
func TestWaitsForPeer(t *testing.T) { testenv.Bubble(t, testWaitsForPeer) }

func testWaitsForPeer(t *testing.T) {
	n := newNetwork(t, "s1")
	n.lose(func(_ id.Station, path string) bool { return path == "/replication/positions" })
	s2 := n.join("s2")
	testenv.Until(n.t, "s2 is waiting for s1", func() bool { return slices.Equal(s2.SyncProgress().WaitingFor, []id.Station{"s1"}) })
	if s2.SyncProgress().Done {
		t.Error("s2 reports that the sync is done")
	}
	n.lose(nil)
	testenv.Until(n.t, "s2 is synced", func() bool { c := s2.SyncProgress(); return c.Done && len(c.WaitingFor) == 0 })
}
