// Package simtest_test runs whole stations in one process, with the decisions of the product and a
// network, clocks and disks that fail as a seed says. Begin with history_test.go.
package simtest_test

import (
	"flag"
	"fmt"
	"runtime"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

var (
	histories = testenv.Count("histories", int(kinds), usual, "how many histories the simulation runs")
	first     = flag.Int64("first-history", 0, "the seed of the first history; with -histories 1 its story is told")
)

// one processor makes a history replay exactly: goroutines run in the same order then.
func one(t *testing.T) {
	before := runtime.GOMAXPROCS(1)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
}

// No commit is torn, nothing that was answered is missing, and all copies become equal.
func TestHistories(t *testing.T) {
	one(t)
	for seed := *first; seed < *first+int64(histories()); seed++ {
		o := simulate(t, seed, "")
		if o.failure != "" {
			t.Errorf("seed %d: %s", seed, o.failure)
		}
		if histories() == 1 {
			t.Log(o.story)
		}
	}
}

// The judge finds faults that are planted.
func TestPlantedFaults(t *testing.T) {
	testenv.SkipIfRace(t)
	testenv.Long(t)
	one(t)
	for _, fault := range []string{plantGap, plantAsk, plantShort, plantDrop} {
		t.Run(fault, func(t *testing.T) { noticed(t, fault, 0, 1) })
	}
	t.Run(plantAlone, func(t *testing.T) { noticed(t, plantAlone, int64(conflicts), int64(kinds)) })
	for _, k := range []kind{forgetful, restored, powerless, cloned} {
		t.Run(fmt.Sprint(plantRuns, ", ", k), func(t *testing.T) { noticed(t, plantRuns, int64(k), int64(kinds)) })
	}
}

// noticed runs histories with a planted fault until one of them fails.
func noticed(t *testing.T, fault string, first, every int64) {
	for n := range int64(200) {
		if o := simulate(t, first+n*every, fault); o.failure != "" {
			t.Logf("seed %d: %s", first+n*every, o.failure)
			return
		}
	}
	t.Error("nobody noticed")
}
