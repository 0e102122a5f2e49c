package stationlib

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/internal/rfc3339"
)

// emailLayouts lists the date formats of RFC 5322 and RSS, without the time zone part. It includes variants with two-digit years and with
// full day and month names, which feeds also use.
var emailLayouts = func() (all []string) {
	for _, weekday := range []string{"Mon, ", "", "Monday, "} {
		for _, date := range []string{"2 Jan 2006", "2 Jan 06", "2 January 2006", "2 January 06"} {
			all = append(all, weekday+date+" 15:04:05", weekday+date+" 15:04")
		}
	}
	return all
}()

// layouts lists the time formats of RFC 3339, iCalendar, RFC 850, C's asctime, JavaScript and email, without the time zone part.
var layouts = append([]string{
	time.DateOnly, "2006-01-02T15:04:05", time.DateTime, "2006-01-02T15:04", "2006-01-02 15:04", "20060102T150405", "20060102",
	"Monday, 02-Jan-06 15:04:05", time.ANSIC, "Mon Jan 2 2006 15:04:05",
}, emailLayouts...)

// zoned matches a time followed by a zone abbreviation or an offset. An offset may itself be followed by an abbreviation.
// The string may end with a parenthesized comment and a year, as in the output of date(1).
var zoned = regexp.MustCompile(`^((?:.+:\d\d|\d{8}T\d{6})(?:[.,]\d+)?) ?` +
	`(?:(Z|UT|[A-Z][A-Za-z]{2,4})|(?:GMT|UTC)?([+-](?:[01]\d|2[0-3]))(?::?([0-5]\d))?(?: [A-Z][A-Za-z]{2,4}| [+-]\d\d(?:\d\d)?)?)` +
	`(?: \(.*\))?( \d{4})?$`)

var (
	utcAbbreviations = []string{"Z", "UT", "UTC", "GMT"}

	// usOffsets maps the abbreviations that RFC 5322 defines to hours east of UTC.
	usOffsets = map[string]int{"EST": -5, "EDT": -4, "CST": -6, "CDT": -5, "MST": -7, "MDT": -6, "PST": -8, "PDT": -7}

	// ambiguousAbbreviations lists the US abbreviations that China, Cuba or the Philippines also use for different offsets.
	ambiguousAbbreviations = []string{"CST", "CDT", "PST"}
)

var errTimeSyntax = errors.New("is not a valid time; use a format such as 2006-01-02T15:04:05Z or 2006-01-02")

// parseTime parses a date or a time. The zone is used if the string has no UTC offset, and to resolve zone abbreviations.
// The error message is a sentence fragment; the caller prefixes it with the input string.
func parseTime(s string, zone *time.Location) (time.Time, error) {
	if len(s) > 128 {
		return time.Time{}, errTimeSyntax
	}
	s = strings.TrimSpace(s)
	if t, ok := rfc3339.Parse(s); ok {
		return t, nil
	}
	var abbreviation string
	if part := zoned.FindStringSubmatch(s); part != nil {
		s, abbreviation = part[1]+part[5], part[2]
		if part[3] != "" {
			offset, err := time.ParseDuration(part[3] + "h" + cmp.Or(part[4], "0") + "m")
			if err != nil {
				return time.Time{}, errTimeSyntax
			}
			zone = time.FixedZone("", int(offset.Seconds()))
		}
	}
	wall, layout, err := parseWallClock(s)
	if err != nil {
		return time.Time{}, err
	}
	t := fromWallClock(wall, zone)
	if abbreviation != "" {
		t, err = resolveAbbreviation(wall, abbreviation, zone, slices.Contains(emailLayouts, layout))
	}
	if err == nil && !inRange(t) {
		err = errTimeSyntax
	}
	return t, err
}

// parseWallClock parses a string that has no time zone, treating it as UTC. It also returns the layout that matched.
func parseWallClock(s string) (time.Time, string, error) {
	for _, layout := range layouts {
		wall, err := time.Parse(layout, s)
		if err != nil {
			continue
		}
		// time.Parse ignores the weekday, so check it here. A mismatch can also mean that a two-digit year was assigned to the
		// wrong century.
		if strings.HasPrefix(layout, "Mon") && !strings.EqualFold(s[:3], wall.Format("Mon")) {
			return time.Time{}, "", fmt.Errorf("has the wrong weekday: %s is a %s", wall.Format(time.DateOnly), wall.Weekday())
		}
		return wall, layout, nil
	}
	return time.Time{}, "", errTimeSyntax
}

// resolveAbbreviation returns the instant denoted by a wall clock time and a zone abbreviation.
// The zone's own abbreviations take precedence over those of RFC 5322.
func resolveAbbreviation(wall time.Time, abbreviation string, zone *time.Location, email bool) (time.Time, error) {
	if slices.Contains(utcAbbreviations, abbreviation) {
		return wall, nil
	}
	// Try the offsets from before and after a nearby clock change, and those of the other seasons.
	var matches []time.Time
	usedByZone := false
	for _, days := range []int{-1, 1, -91, 91, -182, 182} {
		name, offset := wall.AddDate(0, 0, days).In(zone).Zone()
		if name != abbreviation {
			continue
		}
		usedByZone = true
		t := wall.Add(-time.Duration(offset) * time.Second)
		actualName, actualOffset := t.In(zone).Zone()
		if actualName == name && actualOffset == offset && !slices.ContainsFunc(matches, t.Equal) {
			matches = append(matches, t)
		}
	}
	hours, us := usOffsets[abbreviation]
	unambiguous := zone == time.UTC && !slices.Contains(ambiguousAbbreviations, abbreviation)
	switch {
	case len(matches) == 1:
		return matches[0], nil
	case len(matches) > 1:
		return time.Time{}, fmt.Errorf("occurs twice in %s because of a clock change: use an offset such as +01:00", zone)
	case us && !usedByZone && (email || unambiguous):
		return wall.Add(-time.Duration(hours) * time.Hour), nil
	case zone == time.UTC:
		return time.Time{}, fmt.Errorf("has the unknown or ambiguous zone abbreviation %s: pass the time zone to time.parse", abbreviation)
	}
	return time.Time{}, fmt.Errorf("has the zone abbreviation %s, which %s does not use at that time", abbreviation, zone)
}
