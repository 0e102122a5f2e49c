//go:build slow || soak

package lifecycle_test

import (
	"testing"
)

// TestTermUnderLoad stops a station under load. Every response must be complete and successful. Acknowledged calls must be stored, and
// calls without a response must have no effect.
func TestTermUnderLoad(t *testing.T) {
	for round := 1; round <= terms; round++ {
		termUnderLoad(t)
		if t.Failed() {
			t.Fatalf("in round %d", round)
		}
	}
}
