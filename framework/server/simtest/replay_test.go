//go:build (slow || soak) && !race

package simtest_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// A seed replays exactly, except under the race detector, which randomizes the order of goroutines.
func TestReplay(t *testing.T) {
	one(t)
	for seed := range testenv.Size[int64](2, 200) {
		if a, b := simulate(t, seed, ""), simulate(t, seed, ""); a.failure != b.failure || sorted(a.story) != sorted(b.story) {
			t.Errorf("seed %d has two stories:\n%s%s\n%s%s", seed, a.failure, a.story, b.failure, b.story)
		}
	}
}

// sorted gives the lines of a story in any order: what happens at the same moment has none.
func sorted(story string) string { return strings.Join(slices.Sorted(strings.Lines(story)), "") }
