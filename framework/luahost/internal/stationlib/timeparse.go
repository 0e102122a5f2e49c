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

// emailLayouts are the layouts of RFC 5322, without their zones.
var emailLayouts = []string{"Mon, 2 Jan 2006 15:04:05", "Mon, 2 Jan 2006 15:04", "2 Jan 2006 15:04:05", "2 Jan 2006 15:04"}

// layouts are those of RFC 3339, RFC 850, C's asctime, JavaScript and email, without their zones.
var layouts = append([]string{
	time.DateOnly, "2006-01-02T15:04:05", time.DateTime, "2006-01-02T15:04", "2006-01-02 15:04",
	"Monday, 02-Jan-06 15:04:05", time.ANSIC, "Mon Jan 2 2006 15:04:05",
}, emailLayouts...)

// zoned matches a time followed by a zone abbreviation or an offset. An offset may be followed by an abbreviation,
// and either by a comment and, as date(1) writes it, the year.
var zoned = regexp.MustCompile(`^(.+:\d\d(?:\.\d+)?) ?` +
	`(?:(Z|UT|[A-Z][A-Za-z]{2,4})|(?:GMT|UTC)?([+-](?:[01]\d|2[0-3]))(?::?([0-5]\d))?(?: [A-Z][A-Za-z]{2,4}| [+-]\d\d(?:\d\d)?)?)` +
	`(?: \(.*\))?( \d{4})?$`)

var (
	utcAbbreviations = []string{"Z", "UT", "UTC", "GMT"}

	// usOffsets maps the abbreviations that RFC 5322 defines to hours east of UTC.
	usOffsets = map[string]int{"EST": -5, "EDT": -4, "CST": -6, "CDT": -5, "MST": -7, "MDT": -6, "PST": -8, "PDT": -7}

	// ambiguousAbbreviations are also used in China, Cuba or the Philippines, with other offsets.
	ambiguousAbbreviations = []string{"CST", "CDT", "PST"}
)

var errTimeSyntax = errors.New("is no time like 2006-01-02T15:04:05Z or 2006-01-02")

// parseTime parses a date or a time. The zone applies to a text without an offset, and resolves abbreviations.
// The error message completes a sentence that starts with the text.
func parseTime(s string, zone *time.Location) (time.Time, error) {
	if len(s) > 128 {
		return time.Time{}, errTimeSyntax
	}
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
	t := clocksShow(wall, zone)
	if abbreviation != "" {
		t, err = resolveAbbreviation(wall, abbreviation, zone, slices.Contains(emailLayouts, layout))
	}
	if err == nil && !inRange(t) {
		err = errTimeSyntax
	}
	return t, err
}

// parseWallClock parses a text without a zone as UTC, and returns the layout that matched.
func parseWallClock(s string) (time.Time, string, error) {
	for _, layout := range layouts {
		wall, err := time.Parse(layout, s)
		if err != nil {
			continue
		}
		// time.Parse ignores the weekday. A mismatch also reveals the wrong century for a two-digit year.
		if strings.HasPrefix(layout, "Mon") && !strings.EqualFold(s[:3], wall.Format("Mon")) {
			return time.Time{}, "", fmt.Errorf("has the wrong weekday: %s is a %s", wall.Format(time.DateOnly), wall.Weekday())
		}
		return wall, layout, nil
	}
	return time.Time{}, "", errTimeSyntax
}

// resolveAbbreviation returns the instant of a wall clock time that is labeled with a zone abbreviation.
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
		return time.Time{}, fmt.Errorf("occurs twice in %s: use an offset such as +01:00", zone)
	case us && !usedByZone && (email || unambiguous):
		return wall.Add(-time.Duration(hours) * time.Hour), nil
	case zone == time.UTC:
		return time.Time{}, fmt.Errorf("has the unknown or ambiguous zone abbreviation %s: pass its zone to time.parse", abbreviation)
	}
	return time.Time{}, fmt.Errorf("has the zone abbreviation %s, which %s does not use at that time", abbreviation, zone)
}
