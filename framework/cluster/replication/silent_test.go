package replication_test

import (
	"context"
	"slices"
	"testing"

	"github.com/dbbasic/station/sdk/id"
)

// A station that another one does not tell what it has, such as an older build, says for whom it waits.
func TestWaitsForOther(t *testing.T) {
	n := newNetwork(t, "s1")
	s1 := n.stations["s1"]
	n.mu.Lock()
	response := s1.handlers["/replication/positions"]
	s1.handlers["/replication/positions"] = func(context.Context, id.Station, []byte) (any, error) { return struct{}{}, nil }
	n.mu.Unlock()
	s2 := n.join("s2")
	n.until("s2 says that it waits for s1", func() bool { return slices.Equal(s2.SyncProgress().Waits, []id.Station{"s1"}) })
	if s2.SyncProgress().Done {
		t.Error("s2 says that it has all")
	}
	n.mu.Lock()
	s1.handlers["/replication/positions"] = response
	n.mu.Unlock()
	n.until("s2 has all", func() bool { c := s2.SyncProgress(); return c.Done && len(c.Waits) == 0 })
}
