package textutil

import (
	"fmt"
	"strings"
)

// Count formats a number followed by a noun with a regular plural, as in "1 key" or "2 keys".
func Count[N ~int | ~int64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Some lists the first ten names, separated by commas, and counts the others.
func Some[S ~string](names []S) string {
	const limit = 10
	var first []string
	for _, name := range names[:min(len(names), limit)] {
		first = append(first, string(name))
	}
	if len(names) > limit {
		return fmt.Sprintf("%s and %d more", strings.Join(first, ", "), len(names)-limit)
	}
	return strings.Join(first, ", ")
}
