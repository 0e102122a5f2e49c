// Package simtest_test is a deterministic simulation test. It runs the real cluster logic of several stations in one
// process, on a network, clocks and disks whose failures are derived from a seed. Start with history_test.go.
//
// A history is a plan of faults (history_test.go) and operations (operations_test.go) on one Lua object. The checker records every commit.
// The replication invariants are in checker_test.go, and the feature invariants are in promises_test.go. To add an operation, list it in
// features, perform it in world.operate, and verify its invariant with a planted fault (plant_test.go).
//
// The seed does not control the order of goroutines within one simulated instant, which depends on the Go scheduler. Events whose order
// matters must therefore happen at different instants; see station.jitter. TestReplay checks this.
package simtest_test

import (
	"flag"
	"runtime"
	"runtime/debug"
	"testing"
)

var onlyHistory = flag.Int64("history", -1, "make TestHistories run only the history with this seed and print its trace")

// useOneCPU sets GOMAXPROCS to 1 so that goroutines always run in the same order and a history replays exactly. Because the live heap is
// tiny, it also makes garbage collection less frequent.
func useOneCPU(t *testing.T) {
	procs, percent := runtime.GOMAXPROCS(1), debug.SetGCPercent(1000)
	t.Cleanup(func() {
		runtime.GOMAXPROCS(procs)
		debug.SetGCPercent(percent)
	})
}

// TestHistories checks that no commit is torn, no acknowledged call is lost, and all replicas converge.
func TestHistories(t *testing.T) {
	useOneCPU(t)
	if *onlyHistory >= 0 {
		t.Log(checkHistory(t, *onlyHistory))
		return
	}
	for seed := range int64(kinds) { // one history of each kind; TestMoreHistories continues from there
		checkHistory(t, seed)
	}
}

// checkHistory runs a history, fails the test if the checker finds a violation, and returns the history's trace.
func checkHistory(t *testing.T, seed int64) string {
	t.Helper()
	o := simulate(t, seed, "")
	if o.failure != "" {
		t.Errorf("%s (rerun with -run TestHistories -history %d)", o.failure, seed)
	}
	return o.trace
}
