//go:build (slow || soak) && !race

package simtest_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestReplay checks that a seed replays exactly. It cannot run under the race detector, which randomizes the order of goroutines.
func TestReplay(t *testing.T) {
	useOneCPU(t)
	for seed := range testenv.Size[int64](2, 200) {
		if a, b := simulate(t, seed, ""), simulate(t, seed, ""); a.failure != b.failure || sorted(a.trace) != sorted(b.trace) {
			t.Errorf("seed %d produced two different traces:\n%s%s\n%s%s", seed, a.failure, a.trace, b.failure, b.trace)
		}
	}
}

// sorted sorts the lines of a trace, because simultaneous events have no defined order.
func sorted(trace string) string { return strings.Join(slices.Sorted(strings.Lines(trace)), "") }
