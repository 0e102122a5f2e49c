// Package logfile names the files of a log: the names tell when each begins.
package logfile

import (
	"cmp"
	"math"
	"strconv"
	"strings"
	"time"
)

// Name names one file of a log, also the one that is still written. It is
// the effective time of the file's first entry, and which of the files of that
// time it is. The zero Name is that of a file without an entry.
type Name struct {
	Time int64 // microseconds since 1970
	N    int   // from 1

	// Trimmed is the number of bytes of entries that were removed from the start of the file.
	// It is not part of the file's identity: Compare and String ignore it.
	Trimmed int64
}

// NoTime is before the time of every entry.
const NoTime = math.MinInt64

// The first and the last time that a name can show.
var firstTime, lastTime = time.Date(0, 1, 1, 0, 0, 0, 0, time.UTC).UnixMicro(), time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC).UnixMicro() - 1

// Micro gives a time as a log counts it. What a person may write beyond the years
// 0 and 9999 counts as their end.
func Micro(t time.Time) int64 {
	switch y := t.UTC().Year(); {
	case y < 0:
		return firstTime
	case y > 9999:
		return lastTime
	}
	return t.UnixMicro()
}

// After gives the name of the file that follows the closed ones and whose first
// entry has the effective time t.
func After(closed []Name, t int64) Name {
	if len(closed) > 0 {
		if last := closed[len(closed)-1]; t <= last.Time {
			return Name{Time: last.Time, N: last.N + 1}
		}
	}
	return Name{Time: t, N: 1}
}

// Compare orders names as the files follow each other.
func (n Name) Compare(m Name) int {
	return cmp.Or(cmp.Compare(n.Time, m.Time), cmp.Compare(n.N, m.N))
}

// layout sorts as text as the times do.
const layout = "log-20060102T150405.000000Z"

// Base is the name of the closed file without its extension. The names of one
// time sort as text up to the ninth; the store sorts them as numbers.
func (n Name) Base() string {
	b := time.UnixMicro(n.Time).UTC().Format(layout)
	if n.N > 1 {
		b += "_" + strconv.Itoa(n.N)
	}
	if n.Trimmed > 0 {
		b += "+" + strconv.FormatInt(n.Trimmed, 10)
	}
	return b
}

// Parse reads the name of a closed file without its extension.
func Parse(base string) (Name, bool) {
	original, trimmed, isTrimmed := strings.Cut(base, "+")
	stamp, digits, more := strings.Cut(original, "_")
	t, err := time.Parse(layout, stamp)
	n := Name{Time: t.UnixMicro(), N: 1}
	if err == nil && more {
		n.N, err = strconv.Atoi(digits)
	}
	if err == nil && isTrimmed {
		n.Trimmed, err = strconv.ParseInt(trimmed, 10, 64)
	}
	return n, err == nil && n.Base() == base
}

// String is how a cursor names the file.
func (n Name) String() string {
	return strconv.FormatInt(n.Time, 10) + "_" + strconv.Itoa(n.N)
}

// ParseCursor reads what String gives.
func ParseCursor(s string) (n Name, ok bool) {
	t, digits, ok := strings.Cut(s, "_")
	at, err1 := strconv.ParseInt(t, 10, 64)
	k, err2 := strconv.Atoi(digits)
	n = Name{Time: at, N: k}
	return n, ok && err1 == nil && err2 == nil && n.String() == s
}
