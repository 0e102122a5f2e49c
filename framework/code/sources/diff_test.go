//go:build slow || soak

package sources

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/storage"
)

// worstCases returns pairs of 256 KiB sources that are hard to diff.
func worstCases() map[string][2]string {
	const size = 256 << 10
	random := rand.New(rand.NewPCG(1, 2))
	lines := func(of string) string {
		var b strings.Builder
		for b.Len() < size-1 {
			b.WriteByte(of[random.IntN(len(of))])
			b.WriteByte('\n')
		}
		return b.String()
	}
	every := func(n int, text, other string) string {
		all := strings.SplitAfter(text, "\n")
		for i := range all {
			if i%n == 0 {
				all[i] = other
			}
		}
		return strings.Join(all, "")
	}
	few, same := lines("ab"), strings.Repeat("a\n", size/2)
	return map[string][2]string{
		"two letters":          {few, lines("ab")},
		"no line in common":    {lines("ab"), lines("cd")},
		"empty lines":          {strings.Repeat("\n", size), strings.Repeat("x\n", size/2)},
		"every second line":    {same, every(2, same, "b\n")},
		"every 20th line":      {same, every(20, same, "b\n")},
		"all letters":          {lines("abcdefghijklmnopqrstuvwxyz"), lines("abcdefghijklmnopqrstuvwxyz")},
		"halves swapped":       {few, few[size/2:] + few[:size/2]},
		"one line":             {strings.Repeat("a", size), strings.Repeat("b", size)},
		"nothing to something": {"", few},
		"backwards":            {"x\n" + few, few + "x\n"},
	}
}

// TestDiffIsBounded checks that no pair of sources takes long to diff.
func TestDiffIsBounded(t *testing.T) {
	for name, texts := range worstCases() {
		began := time.Now()
		from, to := storage.Version{Number: 1, Text: []byte(texts[0])}, storage.Version{Number: 2, Text: []byte(texts[1])}
		diff, err := unified("a.lua", from, to)
		took := time.Since(began)
		t.Logf("%s: %v, %d bytes", name, took.Round(time.Millisecond), len(diff))
		if err != nil || took > time.Minute || len(diff) == 0 {
			t.Errorf("%s: %d bytes after %v, %v", name, len(diff), took, err)
		}
	}
}
