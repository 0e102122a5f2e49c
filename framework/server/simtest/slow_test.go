//go:build slow || soak

package simtest_test

import (
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestMoreHistories runs the seeds that follow those of TestHistories.
func TestMoreHistories(t *testing.T) {
	testenv.SkipIfRace(t)
	one(t)
	for seed := int64(kinds); seed < testenv.Size(3*int64(kinds), 10_000); seed++ {
		checkHistory(t, seed)
	}
}
