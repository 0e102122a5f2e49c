package luahost

import (
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// TestTimeParse checks the formats used by clients, email, databases and log files.
func TestTimeParse(t *testing.T) {
	for text, iso := range map[string]string{
		"2017-07-27T12:45:10.123+0000":       "2017-07-27T12:45:10.123Z",
		"2018-11-11 13:23:52 UTC":            "2018-11-11T13:23:52.000Z", // Ruby
		"2018-11-11 13:23:52 +0100":          "2018-11-11T12:23:52.000Z", // git
		"2018-11-11 13:23:52.5-03":           "2018-11-11T16:23:52.500Z", // PostgreSQL
		"2018-11-11 13:23:52.25 +0530 IST":   "2018-11-11T07:53:52.250Z", // Go
		"2018-11-11T13:23Z":                  "2018-11-11T13:23:00.000Z",
		"2018-11-11 13:23:52":                "2018-11-11T13:23:52.000Z", // SQL
		"2018-11-11T13:23":                   "2018-11-11T13:23:00.000Z", // <input type="datetime-local">
		"Wed, 21 Oct 2015 07:28:00 GMT":      "2015-10-21T07:28:00.000Z", // HTTP
		"Sunday, 06-Nov-94 08:49:37 GMT":     "1994-11-06T08:49:37.000Z", // RFC 850
		"Sun Nov  6 08:49:37 1994":           "1994-11-06T08:49:37.000Z", // asctime
		"Sun Nov  6 08:49:37 UTC 1994":       "1994-11-06T08:49:37.000Z", // date(1)
		"Wed Oct 10 20:19:24 +0000 2018":     "2018-10-10T20:19:24.000Z", // X (Twitter)
		"Fri, 21 Nov 1997 09:55:06 -0600":    "1997-11-21T15:55:06.000Z", // RFC 5322
		"Sat, 1 Nov 1997 09:55 EST":          "1997-11-01T14:55:00.000Z",
		"2026-01-05T10:00:00,5+01:00":        "2026-01-05T09:00:00.500Z", // ISO 8601 allows a decimal comma
		"20260105T090000Z":                   "2026-01-05T09:00:00.000Z", // iCalendar
		"20260105T090000":                    "2026-01-05T09:00:00.000Z",
		"20260105T090000+0100":               "2026-01-05T08:00:00.000Z",
		"20260105":                           "2026-01-05T00:00:00.000Z",
		"Mon, 05 Jan 26 09:00:00 GMT":        "2026-01-05T09:00:00.000Z", // RSS
		"5 Jan 99 09:00 CST":                 "1999-01-05T15:00:00.000Z",
		"Mon, 5 January 2026 09:00:00 +0100": "2026-01-05T08:00:00.000Z",
		" Monday, 5 January 2026 09:00 EST ": "2026-01-05T14:00:00.000Z",
		"21 Nov 1997 09:55:06 PDT (comment)": "1997-11-21T16:55:06.000Z",
		"Wed Oct 21 2015 09:28:00 GMT+0200 (Central European Summer Time)": "2015-10-21T07:28:00.000Z", // JavaScript
	} {
		want(t, newFake(), "return time.iso((assert(time.parse('"+text+"'))))", iso)
	}
	for _, text := range []string{
		"", "13:23", "2018-11-11 13:23:52 AM", "2018-11-11 13:23:52 +05:", "2018-11-11 25:23:52 UTC",
		"2018-02-30 13:23:52 UTC", "2018-11-11 13:23:52 +2500",
		"20260230", "1767603600", "20260105T0900Z",
		"2018-11-11+0100", "2018-11", "11/12/2018", "0000-01-01 00:00:00 +0100", "9999-12-31 23:59:59 -0100",
	} {
		want(t, newFake(), "local t, why = time.parse('"+text+"') return { tostring(t), why }",
			`["nil","'`+text+`' is not a valid time; use a format such as 2006-01-02T15:04:05Z or 2006-01-02"]`)
	}
	want(t, newFake(), "return time.parse(('1'):rep(1e6) .. ':00 UTC') == nil", "true")
}

// TestTimeZones checks times around clock changes. A repeated time resolves to its first occurrence, and a skipped time
// moves forward by the length of the gap.
func TestTimeZones(t *testing.T) {
	for _, c := range []struct{ text, zone, iso string }{
		{"2026-01-05 10:00", "Europe/Berlin", "2026-01-05T09:00:00.000Z"},
		{"20260105T100000", "Europe/Berlin", "2026-01-05T09:00:00.000Z"},
		{"20260105T100000Z", "Europe/Berlin", "2026-01-05T10:00:00.000Z"},
		{"2026-07-05", "Europe/Berlin", "2026-07-04T22:00:00.000Z"},
		{"2026-01-05T10:00:00Z", "Europe/Berlin", "2026-01-05T10:00:00.000Z"}, // has its own offset
		{"2026-03-29 01:59", "Europe/Berlin", "2026-03-29T00:59:00.000Z"},
		{"2026-03-29 02:30", "Europe/Berlin", "2026-03-29T01:30:00.000Z"}, // skipped time; becomes 3:30
		{"2026-03-29 03:00", "Europe/Berlin", "2026-03-29T01:00:00.000Z"},
		{"2026-10-25 01:59", "Europe/Berlin", "2026-10-24T23:59:00.000Z"},
		{"2026-10-25 02:30", "Europe/Berlin", "2026-10-25T00:30:00.000Z"}, // occurs twice
		{"2026-10-25 03:00", "Europe/Berlin", "2026-10-25T02:00:00.000Z"},
		{"2026-03-08 02:30", "America/New_York", "2026-03-08T07:30:00.000Z"},
		{"2026-11-01 01:30", "America/New_York", "2026-11-01T05:30:00.000Z"},
		{"2018-11-04", "America/Sao_Paulo", "2018-11-04T03:00:00.000Z"},         // this day starts at 1:00
		{"2026-10-04 02:15", "Australia/Lord_Howe", "2026-10-03T15:45:00.000Z"}, // a half-hour change
		{"2011-12-30 12:00", "Pacific/Apia", "2011-12-30T22:00:00.000Z"},        // this day was skipped
		{"2011-12-31 09:00", "Pacific/Apia", "2011-12-30T19:00:00.000Z"},
		{"2011-12-29 20:00", "Pacific/Apia", "2011-12-30T06:00:00.000Z"},
	} {
		want(t, newFake(), "return time.iso((time.parse('"+c.text+"', '"+c.zone+"')))", c.iso)
	}
}

func TestTimeFormat(t *testing.T) {
	for _, c := range []struct{ body, want string }{
		{"return time.format(0, '%Y-%m-%d %H:%M:%S %z')", "1970-01-01 00:00:00 +0000"},
		{"return time.format(1767607200, '%A, %-d %B %Y, %H:%M %Z', 'Europe/Berlin')", "Monday, 5 January 2026, 11:00 CET"},
		{"return time.format(1767607200.25, 'é %%%a %b %e %I %p %j %u %V %L', json.null)", "é %Mon Jan  5 10 AM 005 1 02 250"},
		{"return #time.format(time.now(), '%F')", "10"},
		{"return time.format(0, ('%+'):rep(3)) == ('Thu Jan  1 00:00:00 UTC 1970'):rep(3)", "true"},
		{"return time.parts(1774746000, 'Europe/Berlin')",
			`{"day":29,"hour":3,"min":0,"month":3,"sec":0,"wday":1,"yday":88,"year":2026,"zone":"Europe/Berlin"}`},
		{"return time.parts(0).zone .. time.parts().year >= 'UTC2026'", "true"},
		{"return time.iso(time.from{ year = 2026, month = 5, day = 32 })", "2026-06-01T00:00:00.000Z"},
		{"return time.iso(time.from{ year = '2026', month = ' 5 ', day = 1, hour = 10, min = -1, sec = 5, zone = 'Asia/Tokyo' })",
			"2026-05-01T00:59:05.000Z"},
		{`local parts = time.parts(time.parse("2026-03-28T10:00:00+01:00"), "Europe/Berlin")
			parts.day = parts.day + 1
			return time.iso(time.from(parts))`, "2026-03-29T08:00:00.000Z"}, // 23 hours later
	} {
		want(t, newFake(), c.body, c.want)
	}
	for body, text := range map[string]string{
		"time.format('x', '%F')": "number expected",
		"time.format(0)":         "string expected",
		"time.format(0, '%F', 'Mars/Base')": "time.format: there is no time zone 'Mars/Base'; " +
			"use a name such as Europe/Berlin",
		"time.format(0, '%F', '')":                         "there is no time zone ''",
		"time.format(0, '%F', 'Local')":                    "there is no time zone 'Local'",
		"time.format(0, '%F', '../../etc/passwd')":         "there is no time zone",
		"time.format(0, '%F', {})":                         "time.format: zone must be a string, not a table",
		"time.parts(1e15)":                                 "outside the years 0 to 9999",
		"time.parse('2026-01-01', 'CEST')":                 "time.parse: there is no time zone 'CEST'",
		"time.from()":                                      "table expected",
		"time.from{ year = 2026, month = 5 }":              "time.from: day is missing",
		"time.from{ year = 2026, month = 5, day = 1.5 }":   "time.from: day must be a whole number, not 1.5",
		"time.from{ year = 2026, month = 'May', day = 1 }": `time.from: month must be a whole number, not the string "May"`,
		"time.from{ year = 2026, minute = 5 }": "time.from: there is no option 'minute': " +
			"use year, month, day, hour, min, sec, zone, wday or yday",
		"time.from{ year = 10000, month = 1, day = 1 }": "time.from: " +
			"the time is outside the years 0 to 9999",
		"time.from{ year = 2^31, month = 2^31, day = 2^31, hour = 2^31, min = 2^31, sec = 2^31 }": "outside the years 0 to 9999",
		"time.from{ year = 0, month = 1, day = 1, zone = 'Asia/Tokyo' }":                          "outside the years 0 to 9999",
	} {
		_ = wantError(t, newFake(), body, errs.Script, text)
	}
	_ = wantError(t, newFake(), "while true do pcall(time.format, 0, '%+', 'x/' .. math.random()) end", errs.Limit, "step_limit")
	_ = wantError(t, newFake(), "local s = ('%+'):rep(2^20) while true do pcall(time.format, 0, s) end", errs.Limit, "_limit")
}
