package jobs

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// expression is a parsed cron expression. Each field is a bit set of the allowed values.
type expression struct {
	minute, hour, day, month, weekday uint64
	bothDays                          bool // both day and weekday must match, rather than either
}

// The bit sets for the day-of-month and day-of-week fields have extra bits for days whose date varies from month to month.
const (
	lastDay  = 0 // the bit in expression.day for "L"
	lastWeek = 6 // the occurrence that stands for "the last one", as in "FRIL"
)

// nthWeekday returns the bit in expression.weekday for the nth occurrence of a weekday in a month, as in "MON#1".
func nthWeekday(weekday, n int) int { return 7*n + weekday%7 }

// macros maps the shorthands of crontab(5) to their expressions.
var macros = map[string]string{
	"@hourly":   "0 * * * *",
	"@daily":    "0 0 * * *",
	"@midnight": "0 0 * * *",
	"@weekly":   "0 0 * * 0",
	"@monthly":  "0 0 1 * *",
	"@yearly":   "0 0 1 1 *",
	"@annually": "0 0 1 1 *",
}

// field describes the valid values of a cron field.
type field struct {
	name        string
	first, last int
	size        int      // number of distinct values; for weekdays, 0 and 7 are both Sunday
	names       []string // names of the values, starting at first
	example     string   // a sample list of values, shown in error messages
}

// The positions of the day fields.
const dayField, weekdayField = 2, 4

var fields = []field{
	{"minute", 0, 59, 60, nil, `"0,30", "10-20" or "*/15"`},
	{"hour", 0, 23, 24, nil, `"8,20", "9-17" or "*/2"`},
	{"day of the month", 1, 31, 31, nil, `"1,15", "1-7" or "L"`},
	{"month", 1, 12, 12, strings.Fields("JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC"), `"JAN,JUL" or "6-8"`},
	{"weekday", 0, 7, 7, strings.Fields("SUN MON TUE WED THU FRI SAT"), `"SAT,SUN", "MON-FRI" or "MON#1"`},
}

// parseCron parses a cron expression. The error text completes a sentence that starts with "the schedule".
func parseCron(text string) (*expression, error) {
	parts := strings.Fields(text)
	if len(parts) > 0 && parts[0][0] == '@' {
		expanded, ok := macros[strings.ToLower(strings.Join(parts, " "))]
		if !ok {
			return nil, fmt.Errorf("has cron = %q, which is not one of @hourly, @daily, @weekly, @monthly and @yearly; "+
				"for an interval, use every = 60 (in seconds)", text)
		}
		parts = strings.Fields(expanded)
	}
	if len(parts) != len(fields) {
		return nil, fmt.Errorf(`has cron = %q, but needs five fields: minute, hour, day of the month, month and weekday, `+
			`as in "15 3 * * *" for daily at 3:15`, text)
	}
	var sets [5]uint64
	for i, f := range fields {
		if parts[i] == "?" && (i == dayField || i == weekdayField) {
			parts[i] = "*"
		}
		for item := range strings.SplitSeq(parts[i], ",") {
			set, ok := parseItem(i, item)
			if !ok {
				return nil, fmt.Errorf(
					"has cron = %q, where %q is not a valid %s; use a number from %d to %d, or several values as in %s",
					text, item, f.name, f.first, f.last, f.example)
			}
			sets[i] |= set
		}
	}
	return &expression{
		minute:   sets[0],
		hour:     sets[1],
		day:      sets[2],
		month:    sets[3],
		weekday:  sets[4],
		bothDays: parts[dayField][0] == '*' || parts[weekdayField][0] == '*', // as in standard cron
	}, nil
}

// parseItem parses one element of the comma-separated list in the field at the given position.
func parseItem(position int, item string) (set uint64, ok bool) {
	f, item := &fields[position], strings.ToUpper(item)
	if position == dayField && item == "L" {
		return 1 << lastDay, true
	}
	if name, isLast := strings.CutSuffix(item, "L"); position == weekdayField && isLast {
		weekday, ok := f.value(name)
		return 1 << nthWeekday(weekday, lastWeek), ok
	}
	if name, occurrence, isNth := strings.Cut(item, "#"); position == weekdayField && isNth {
		weekday, ok := f.value(name)
		n, err := strconv.ParseUint(occurrence, 10, 8)
		return 1 << nthWeekday(weekday, int(n)), ok && err == nil && n >= 1 && n < lastWeek
	}
	return f.parse(item)
}

// parse parses a value, a range such as 9-17, or *. Each may have a step, as in */15 or 5/15 (every 15th value, starting at 5). A range may
// wrap around, as in 22-6 for hours.
func (f *field) parse(item string) (set uint64, ok bool) {
	values, every, hasStep := strings.Cut(item, "/")
	from, to, isRange := strings.Cut(values, "-")
	first, last, step := f.first, f.first+f.size-1, 1
	if values != "*" {
		if first, ok = f.value(from); !ok {
			return 0, false
		}
		if isRange {
			if last, ok = f.value(to); !ok {
				return 0, false
			}
		} else if !hasStep || first > last {
			last = first
		}
		if last < first {
			last += f.size
		}
	}
	if hasStep {
		n, err := strconv.ParseUint(every, 10, 8)
		if err != nil || n == 0 || int(n) > f.size || first == last {
			return 0, false
		}
		step = int(n)
	}
	for v := first; v <= last; v += step {
		set |= 1 << ((v-f.first)%f.size + f.first)
	}
	return set, true
}

// value parses a number or an uppercase name.
func (f *field) value(text string) (int, bool) {
	if i := slices.Index(f.names, text); i >= 0 {
		return f.first + i, true
	}
	n, err := strconv.ParseUint(text, 10, 8)
	return int(n), err == nil && int(n) >= f.first && int(n) <= f.last
}

func has(set uint64, value int) bool { return set&(1<<value) != 0 }

func (e *expression) hasDay(t time.Time) bool {
	daysLeft := time.Date(t.Year(), t.Month()+1, 0, 0, 0, 0, 0, time.UTC).Day() - t.Day()
	day := has(e.day, t.Day()) || daysLeft == 0 && has(e.day, lastDay)
	w := int(t.Weekday())
	weekday := has(e.weekday, w) || has(e.weekday, nthWeekday(w, (t.Day()+6)/7)) || daysLeft < 7 && has(e.weekday, nthWeekday(w, lastWeek))
	if e.bothDays {
		return day && weekday
	}
	return day || weekday
}

// horizon is how many years ahead expression.next searches. February 29 falls on every weekday within 40 years.
const horizon = 41

// next returns the first minute after the given time that matches the expression in zone, or the zero time.
//
// A time that is skipped when the clocks go forward is delayed by the length of the gap. A time that occurs twice
// matches only the first time, unless the expression allows every hour.
func (e *expression) next(after time.Time, zone *time.Location) time.Time {
	t := after.In(zone).Truncate(time.Minute).Add(time.Minute)
	for last := t.AddDate(horizon, 0, 0); t.Before(last); {
		changed, end := t.ZoneBounds() // the offset is constant between these two times
		switch {
		case end.IsZero():
			end = last
		case !end.After(t): // ZoneBounds reports the end of a leap year one day too early
			end = t.Add(24 * time.Hour)
		}
		_, offset := t.Zone()
		_, before := changed.Add(-1).Zone()
		forward := time.Duration(offset-before) * time.Second
		var skipped time.Time
		if forward > 0 { // the skipped times exist only in the previous offset
			skipped = e.first(t, changed.Add(forward), before)
		} else if again := changed.Add(-forward); e.hour != 1<<24-1 && t.Before(again) {
			t = again
		}
		next := e.first(t, end, offset)
		if next.IsZero() || !skipped.IsZero() && skipped.Before(next) {
			next = skipped
		}
		if !next.IsZero() {
			return next
		}
		t = end
	}
	return time.Time{}
}

// first returns the first minute in [t, end) that matches the expression at a fixed UTC offset in seconds, or the zero
// time.
func (e *expression) first(t, end time.Time, offset int) time.Time {
	zone := time.FixedZone("", offset)
	for t = t.In(zone); t.Before(end); {
		year, month, day := t.Date()
		switch {
		case !has(e.month, int(month)):
			t = time.Date(year, month+1, 1, 0, 0, 0, 0, zone)
		case !e.hasDay(t):
			t = time.Date(year, month, day+1, 0, 0, 0, 0, zone)
		case !has(e.hour, t.Hour()):
			t = time.Date(year, month, day, t.Hour()+1, 0, 0, 0, zone)
		case !has(e.minute, t.Minute()):
			t = t.Add(time.Minute)
		default:
			return t.UTC()
		}
	}
	return time.Time{}
}
