//go:build !race

package simtest_test

import (
	"slices"
	"strings"
	"testing"
)

// usual is how many histories are run with STATION_TESTS=all.
const usual = 200

// A seed replays exactly.
func TestReplay(t *testing.T) {
	one(t)
	for seed := range int64(histories()) / 10 {
		if a, b := simulate(t, seed, ""), simulate(t, seed, ""); a.failure != b.failure || sorted(a.story) != sorted(b.story) {
			t.Errorf("seed %d has two stories:\n%s%s\n%s%s", seed, a.failure, a.story, b.failure, b.story)
		}
	}
}

// sorted gives the lines of a story in any order: what happens at the same moment has none.
func sorted(story string) string { return strings.Join(slices.Sorted(strings.Lines(story)), "") }
