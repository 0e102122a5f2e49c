package replication

import (
	"math"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/id"
)

// TestLongNames: the longest ids of an object and of a cluster's station fit into the name of a file.
func TestLongNames(t *testing.T) {
	b := Branch{id.Object(strings.Repeat("o", id.MaxLength)), id.Station(strings.Repeat("s", 64)), lineage.CommitID{Position: math.MaxUint64, Session: math.MaxUint64}}
	if n := len(b.Name() + pendingFile); n > 255 {
		t.Errorf("the name has %d bytes", n)
	}
	if got, ok := parseBranch(b.Name()); !ok || got != b {
		t.Errorf("it is read as %+v", got)
	}
}

// TestNamesWithoutSession checks the names of branches that were written before the station was in a cluster.
func TestNamesWithoutSession(t *testing.T) {
	for _, name := range []string{"visits.station1.3-120", "a.b.s-1.0-7"} {
		if b, ok := parseBranch(name); !ok || b.Name() != name {
			t.Errorf("%s is read as %+v, whose name is %s", name, b, b.Name())
		}
	}
	if b, ok := parseBranch("visits.3-120"); ok {
		t.Errorf("what is no name is read as %+v", b)
	}
}
