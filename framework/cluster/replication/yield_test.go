package replication

import (
	"testing"

	"github.com/dbbasic/station/framework/model/lineage"
)

// TestMissing checks that a replica in a different timeline is at least one commit behind, whatever its position.
func TestMissing(t *testing.T) {
	home := Head{CommitID: lineage.CommitID{Position: lineage.At(2, 20), Timeline: 7}, Synced: 2}
	for replica, want := range map[lineage.CommitID]uint64{
		{}: 20,
		{Position: lineage.At(1, 5), Timeline: 3}:  15,
		{Position: lineage.At(2, 20), Timeline: 7}: 0,
		{Position: lineage.At(2, 21), Timeline: 3}: 1,
	} {
		if got := (Head{CommitID: replica}).Missing(home); got != want {
			t.Errorf("%v lacks %d commits, want %d", replica, got, want)
		}
	}
}
