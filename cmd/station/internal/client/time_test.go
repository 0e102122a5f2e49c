package client

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

func TestParseTime(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, 11, 2, 0, 30, 0, 0, berlin) // it is still November 1 in UTC
	for text, want := range map[string]string{
		"00:04":                         "2026-11-01T23:04:00Z",
		"00:04:30.25":                   "2026-11-01T23:04:30.25Z",
		"14:04Z":                        "2026-11-01T14:04:00Z",
		"14:04-05:00":                   "2026-11-01T19:04:00Z",
		"2026-07-01 14:04":              "2026-07-01T12:04:00Z",
		"2026-07-01T14:04:05.123+01:00": "2026-07-01T13:04:05.123Z",
		"2026-10-25 02:30+02:00":        "2026-10-25T00:30:00Z",
		"2026-10-25 03:00":              "2026-10-25T02:00:00Z",
		"90m":                           "2026-11-01T22:00:00Z",
		"2026-10-25 02:30":              "occurs twice because of daylight saving time; add +02:00 or +01:00",
		"2026-03-29 02:30":              "does not exist",
		"2026-07-01":                    "use a time such as",
		"25:00":                         "use a time such as",
		"":                              "use a time such as",
	} {
		at, err := ParseTime(text, now)
		got := at.UTC().Format(time.RFC3339Nano)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("ParseTime(%q) = %s, want %s", text, got, want)
		}
	}
}
