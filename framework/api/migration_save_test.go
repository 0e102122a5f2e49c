package api

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/framework/cluster/membership"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// growingCluster moves all objects to a station that has just joined, once joined is set.
type growingCluster struct {
	membership.Cluster
	joined atomic.Bool
}

func (c *growingCluster) Elsewhere(id.Object) id.Station {
	if c.joined.Load() {
		return "newcomer"
	}
	return ""
}

// TestMigrationNeedsFreeze checks that a backup does not count if the object's home has not confirmed the freeze.
func TestMigrationNeedsFreeze(t *testing.T) {
	s := open(t, "a.lua", backedUpCounter)
	s.do("POST", "/objects/a", "")
	cluster := &growingCluster{Cluster: s.parts.Backups.Cluster}
	s.parts.Backups.Cluster, s.store.onExport = cluster, func() { cluster.joined.Store(true) }
	text := backedUpCounter + ` object.history, object.migrations = false, { "fill" } function fill() state.set("n", 1) end`
	_, err := s.parts.Sources.Publish(t.Context(), sources.Publication{Object: "a", Text: []byte(text)})
	if err == nil || errs.From(err).Code != "needs_discard" || !strings.Contains(err.Error(), "may have accepted writes") {
		t.Fatalf("got %v, want a refusal", err)
	}
	s.do("POST", "/objects/a", "").want(t, 200, "2")
}
