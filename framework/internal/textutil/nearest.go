package textutil

import (
	"slices"
	"strings"

	"github.com/agext/levenshtein"
)

// Nearest returns the name that is the most likely correct spelling of written, or "" if no name is similar. It ignores case. If several
// names are equally similar, it returns the first.
func Nearest(written string, names []string) string {
	if len(written) > 64 { // bounds the work; no valid name is this long
		return ""
	}
	written = strings.ToLower(written)
	best, least := "", min(2, (len(written)-1)/2)+1
	for _, name := range names {
		if len(name) >= len(written)+least { // too long to be nearer, and costly to compare
			continue
		}
		lower := strings.ToLower(name)
		d := levenshtein.Distance(written, lower, nil)
		if d == 2 && slices.Equal(sorted(written), sorted(lower)) { // swapping two letters is a single mistake
			d = 1
		}
		if d < least {
			best, least = name, d
		}
	}
	return best
}

func sorted(s string) []byte { return slices.Sorted(slices.Values([]byte(s))) }
