package membership

import (
	"testing"

	"github.com/dbbasic/station/framework/model/lineage"
)

// TestMissing checks that a replica in a different write session is at least one commit behind, whatever its position.
func TestMissing(t *testing.T) {
	home := lineage.CommitID{Position: lineage.At(2, 20), Session: 7}
	for replica, want := range map[lineage.CommitID]uint64{
		{}:                                       20,
		{Position: lineage.At(1, 5), Session: 3}: 15,
		{Position: lineage.At(2, 20), Session: 7}: 0,
		{Position: lineage.At(2, 21), Session: 3}: 1,
	} {
		if got := missing(replica, home); got != want {
			t.Errorf("missing(%v) = %d, want %d", replica, got, want)
		}
	}
}
