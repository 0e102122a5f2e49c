package stationtest

import (
	"slices"
	"strconv"
	"time"
)

// FormatCount formats a number with thousands separators.
func FormatCount(n int) string {
	s := strconv.Itoa(n)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// Median sorts list and returns its lower median.
func Median[T time.Duration | float64](list []T) T {
	slices.Sort(list)
	return list[(len(list)-1)/2]
}
