// Package rfc3339 reads the times that clients send.
package rfc3339

import (
	"regexp"
	"strings"
	"time"
)

var form = regexp.MustCompile(`^(\d{4}-\d\d-\d\d)[Tt ](\d\d:\d\d:)(\d\d)(\.\d+)?([Zz]|[+-](?:[01]\d|2[0-3]):[0-5]\d)$`)

// Parse reads a date-time as section 5.6 of RFC 3339 defines it, which time.Parse
// does not: T and Z may be small letters, a space may stand for the T, and a leap
// second is one. That is the first moment of the next day, as in Unix time. Of a
// fraction nine digits count. The year has four digits in UTC too, where others write the time again.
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
		return time.Time{}, false // leap seconds end a month
	}
	year := t.UTC().Year()
	return t, year >= 0 && year <= 9999
}
