package membership

import (
	"testing"

	"github.com/dbbasic/station/framework/model/lineage"
)

// TestMissing: another run is at least one commit behind, however far it came.
func TestMissing(t *testing.T) {
	home := lineage.CommitID{Position: lineage.At(2, 20), Session: 7}
	for copied, want := range map[lineage.CommitID]uint64{
		{}: 20, {Position: lineage.At(1, 5), Session: 3}: 15, {Position: lineage.At(2, 20), Session: 7}: 0, {Position: lineage.At(2, 21), Session: 3}: 1,
	} {
		if got := missing(copied, home); got != want {
			t.Errorf("a copy at %v lacks %d commits, want %d", copied, got, want)
		}
	}
}
