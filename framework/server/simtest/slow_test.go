//go:build slow || soak

package simtest_test

import (
	"flag"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

var histories = flag.Int64("histories", testenv.Size(2*int64(kinds), 1500), "the number of histories that TestMoreHistories runs")

// TestMoreHistories runs additional seeds. It continues from the last seed of TestHistories or, in a soak test, starts at a fresh seed.
func TestMoreHistories(t *testing.T) {
	testenv.SkipIfRace(t)
	useOneCPU(t)
	first := firstSeed(t)
	for n := range *histories {
		checkHistory(t, first+n)
	}
}

// TestMoreInstanceHistories is TestMoreHistories for TestInstanceHistories.
func TestMoreInstanceHistories(t *testing.T) {
	testenv.SkipIfRace(t)
	useOneCPU(t)
	first := firstSeed(t)
	for n := range *histories {
		checkInstanceHistory(t, first+n)
	}
}

// TestMoreMaintenanceHistories is TestMoreHistories for TestMaintenanceHistories.
func TestMoreMaintenanceHistories(t *testing.T) {
	testenv.SkipIfRace(t)
	useOneCPU(t)
	first := firstSeed(t)
	for n := range *histories {
		checkMaintenanceHistory(t, first+n)
	}
}

// TestMoreBacklogHistories is TestMoreHistories for TestBacklogHistories.
func TestMoreBacklogHistories(t *testing.T) {
	testenv.SkipIfRace(t)
	useOneCPU(t)
	first := firstSeed(t)
	for n := range *histories {
		checkBacklogHistory(t, first+n)
	}
}

func firstSeed(t *testing.T) int64 {
	if testenv.Soak {
		return int64(testenv.Seed(t))
	}
	return int64(kinds)
}
