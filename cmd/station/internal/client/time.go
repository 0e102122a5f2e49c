package client

import (
	"errors"
	"strings"
	"time"
)

// localLayout formats a time with its UTC offset, in a form that ParseTime accepts.
const localLayout = "2006-01-02T15:04:05.000Z07:00"

// ParseTime parses an age such as 90m, or a time of day with an optional date and an optional UTC offset. A missing date or time zone is
// taken from now. It rejects a local time that is skipped or repeated by a daylight saving time change.
func ParseTime(text string, now time.Time) (time.Time, error) {
	if age, ok := parseDuration(text); ok {
		return now.Add(-age), nil
	}
	text = strings.Replace(text, " ", "T", 1)
	for _, date := range []string{"2006-01-02T", ""} {
		for _, clock := range []string{"15:04", "15:04:05"} {
			if t, err := time.Parse(date+clock+"Z07:00", text); err == nil {
				return withDate(t, date == "", now.In(t.Location())), nil
			}
			if t, err := time.Parse(date+clock, text); err == nil {
				return inZone(withDate(t, date == "", now), now.Location())
			}
		}
	}
	return time.Time{}, errors.New("use a time such as 14:04, '2026-01-31 14:04' or 2026-01-31T13:04:00Z, or an age such as 90m or 7d")
}

// withDate returns t with its date set to today's date if missing is true. Otherwise, it returns t unchanged.
func withDate(t time.Time, missing bool, today time.Time) time.Time {
	if !missing {
		return t
	}
	return time.Date(today.Year(), today.Month(), today.Day(), t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), t.Location())
}

// inZone interprets the date and time of wall, which is given in UTC, as a local time in zone, and returns the resulting instant.
func inZone(wall time.Time, zone *time.Location) (found time.Time, err error) {
	for _, nearby := range []time.Time{wall.AddDate(0, 0, -1), wall.AddDate(0, 0, 1)} { // before and after a change of the offset
		_, offset := nearby.In(zone).Zone()
		t := wall.Add(-time.Duration(offset) * time.Second).In(zone)
		if _, actual := t.Zone(); actual != offset {
			continue
		}
		if !found.IsZero() && !found.Equal(t) {
			return time.Time{}, errors.New("this time occurs twice because of daylight saving time; add " +
				found.Format("Z07:00") + " or " + t.Format("Z07:00"))
		}
		found = t
	}
	if found.IsZero() {
		return found, errors.New("this time does not exist because of daylight saving time")
	}
	return found, nil
}
