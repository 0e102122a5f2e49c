//go:build slow || soak

package simtest_test

import (
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestMoreHistories runs more seeds, starting where TestHistories stops.
func TestMoreHistories(t *testing.T) {
	testenv.SkipIfRace(t)
	useOneCPU(t)
	for seed := int64(kinds); seed < testenv.Size(3*int64(kinds), 10_000); seed++ {
		checkHistory(t, seed)
	}
}
