//go:build soak

package simtest_test

import (
	"fmt"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestPlantedFaults checks that the checker detects deliberately planted faults.
func TestPlantedFaults(t *testing.T) {
	testenv.SkipIfRace(t)
	useOneCPU(t)
	for _, fault := range []string{plantGap, plantNoYield, plantShort, plantDrop} {
		t.Run(fault, func(t *testing.T) { wantDetected(t, fault, 0, 1) })
	}
	t.Run(plantAlone, func(t *testing.T) { wantDetected(t, plantAlone, int64(conflicts), int64(kinds)) })
	for _, k := range []kind{forgetful, restored, powerless, cloned} {
		t.Run(fmt.Sprint(plantRuns, ", ", k), func(t *testing.T) { wantDetected(t, plantRuns, int64(k), int64(kinds)) })
	}
}

// wantDetected runs histories with a planted fault until a history fails.
func wantDetected(t *testing.T, fault string, first, every int64) {
	for n := range int64(200) {
		if o := simulate(t, first+n*every, fault); o.failure != "" {
			t.Logf("seed %d: %s", first+n*every, o.failure)
			return
		}
	}
	t.Error("the fault was not detected")
}
