// Package rfc3339 parses the timestamps that clients send.
package rfc3339

import (
	"regexp"
	"strings"
	"time"
)

var form = regexp.MustCompile(`^(\d{4}-\d\d-\d\d)[Tt ](\d\d:\d\d:)(\d\d)(\.\d+)?([Zz]|[+-](?:[01]\d|2[0-3]):[0-5]\d)$`)

// Parse parses a date-time as defined in RFC 3339, section 5.6, and reports whether s is valid. Unlike time.Parse, it
// accepts a lowercase T or Z, a space instead of the T, and a leap second. A leap second becomes the first instant of
// the next day, as in Unix time. Fractional seconds are truncated to nine digits. The year must also have four digits in UTC, so
// that the time can be formatted again.
func Parse(s string) (time.Time, bool) {
	part := form.FindStringSubmatch(s)
	if part == nil {
		return time.Time{}, false
	}
	second, leap := part[3], time.Duration(0)
	if second == "60" {
		second, leap = "59", time.Second
	}
	t, err := time.Parse(time.RFC3339, part[1]+"T"+part[2]+second+part[4]+strings.ToUpper(part[5]))
	if err != nil {
		return time.Time{}, false
	}
	t = t.Add(leap)
	if utc := t.UTC(); leap > 0 && !(utc.Day() == 1 && utc.Hour() == 0 && utc.Minute() == 0 && utc.Second() == 0) {
		return time.Time{}, false // leap seconds occur only at the end of a month
	}
	year := t.UTC().Year()
	return t, year >= 0 && year <= 9999
}
