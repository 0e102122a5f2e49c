//go:build slow || soak

package lifecycle_test

import (
	"testing"
)

// TestTermUnderLoad ends a station in the midst of calls. Whoever gets an answer
// gets all of it, and it is no refusal by the station; what was answered is
// stored, and what was not has not happened.
func TestTermUnderLoad(t *testing.T) {
	for round := 1; round <= terms; round++ {
		termUnderLoad(t)
		if t.Failed() {
			t.Fatalf("in round %d", round)
		}
	}
}
