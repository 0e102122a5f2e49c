// Package simtest_test runs whole stations in one process, with the decisions of the product and a
// network, clocks and disks that fail as a seed says. Begin with history_test.go.
package simtest_test

import (
	"flag"
	"runtime"
	"testing"
)

var onlyHistory = flag.Int64("history", -1, "make TestHistories run only the history with this seed and print its story")

// one processor makes a history replay exactly: goroutines run in the same order then.
func one(t *testing.T) {
	before := runtime.GOMAXPROCS(1)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
}

// No commit is torn, nothing that was answered is missing, and all copies become equal.
func TestHistories(t *testing.T) {
	one(t)
	if *onlyHistory >= 0 {
		t.Log(checkHistory(t, *onlyHistory))
		return
	}
	for seed := range int64(kinds) { // one history of each kind; TestMoreHistories continues from there
		checkHistory(t, seed)
	}
}

// checkHistory runs a history, fails the test if the judge objects, and returns the history's story.
func checkHistory(t *testing.T, seed int64) string {
	t.Helper()
	o := simulate(t, seed, "")
	if o.failure != "" {
		t.Errorf("%s (rerun with -run TestHistories -history %d)", o.failure, seed)
	}
	return o.story
}
