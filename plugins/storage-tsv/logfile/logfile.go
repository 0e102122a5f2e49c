// Package logfile generates and parses log file names. Each name encodes the time at which the file starts.
package logfile

import (
	"cmp"
	"math"
	"strconv"
	"strings"
	"time"
)

// Name identifies a log file, whether closed or active. It consists of the effective time of the file's first entry and
// a counter that distinguishes files with the same time. The zero Name denotes a file without entries.
type Name struct {
	Time int64 // microseconds since 1970
	N    int   // counter, starting at 1

	// Trimmed is the number of bytes of entries that were removed from the start of the file.
	// Trimmed is not part of the file's identity: Compare and String ignore it.
	Trimmed int64
}

// NoTime is earlier than the time of any entry.
const NoTime = math.MinInt64

// The earliest and latest times that a name can represent.
var (
	firstTime = time.Date(0, 1, 1, 0, 0, 0, 0, time.UTC).UnixMicro()
	lastTime  = time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC).UnixMicro() - 1
)

// Micro returns t in microseconds since 1970. It clamps times outside the years 0 to 9999, which hand-edited entries
// may contain.
func Micro(t time.Time) int64 {
	switch y := t.UTC().Year(); {
	case y < 0:
		return firstTime
	case y > 9999:
		return lastTime
	}
	return t.UnixMicro()
}

// After returns the name of the next file after the given closed files. t is the effective time of that file's first entry.
func After(closed []Name, t int64) Name {
	if len(closed) > 0 {
		if last := closed[len(closed)-1]; t <= last.Time {
			return Name{Time: last.Time, N: last.N + 1}
		}
	}
	return Name{Time: t, N: 1}
}

// Compare returns -1, 0 or +1 depending on whether n precedes, equals or follows m in the log.
func (n Name) Compare(m Name) int {
	return cmp.Or(cmp.Compare(n.Time, m.Time), cmp.Compare(n.N, m.N))
}

// layout is a time format whose lexical order is chronological.
const layout = "log-20060102T150405.000000Z"

// Base returns the name of the closed file, without its extension. Names with the same time sort lexically only while
// N is at most 9, so the store compares them numerically.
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

// Parse is the inverse of Name.Base. It reports whether base is a valid name.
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

// String returns the form of the name that is used in cursors.
func (n Name) String() string {
	return strconv.FormatInt(n.Time, 10) + "_" + strconv.Itoa(n.N)
}

// ParseCursor is the inverse of Name.String.
func ParseCursor(s string) (n Name, ok bool) {
	t, digits, ok := strings.Cut(s, "_")
	at, err1 := strconv.ParseInt(t, 10, 64)
	k, err2 := strconv.Atoi(digits)
	n = Name{Time: at, N: k}
	return n, ok && err1 == nil && err2 == nil && n.String() == s
}
