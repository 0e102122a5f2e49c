package stationtest

import (
	"slices"
	"strconv"
	"time"
)

// FormatCount writes a number with commas.
func FormatCount(n int) string {
	s := strconv.Itoa(n)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// Median sorts a list and gives its middle, of two the lower.
func Median[T time.Duration | float64](list []T) T {
	slices.Sort(list)
	return list[(len(list)-1)/2]
}
