package stationlib

import (
	"math"
	"slices"
	"time"
	_ "time/tzdata" // for machines without a time zone database

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/ncruces/go-strftime"
	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
)

// Seconds returns t as scripts represent it: Unix seconds with microsecond precision.
func Seconds(t time.Time) float64 { return float64(t.Unix()) + float64(t.Nanosecond()/1000)/1e6 }

func timeNow(L *lua.LState) int {
	return engine.Return(L, lua.LNumber(Seconds(of(L).now())))
}

// timeISO implements time.iso(t), where t defaults to the current time. It returns an RFC 3339 timestamp in UTC with
// milliseconds, so that all results have the same length and sort chronologically.
func timeISO(L *lua.LState) int {
	return engine.Return(L, lua.LString(timeArg(L).UTC().Format("2006-01-02T15:04:05.000Z")))
}

// timeArg returns the first argument as a time, or the current time if there are no arguments.
func timeArg(L *lua.LState) time.Time {
	if L.GetTop() == 0 {
		return of(L).now()
	}
	engine.RejectNil(L, 1, "a time such as time.now()")
	return timeAt(L, 1)
}

// timeAt returns argument n as a time.
func timeAt(L *lua.LState, n int) time.Time {
	t, ok := timeOf(engine.Float(L, n))
	if !ok {
		L.ArgError(n, "the time is outside the years 0 to 9999")
	}
	return t
}

// timeOf converts Unix seconds to a time, rounded to microseconds. Times before 1833 or from 2106 on are rounded to
// milliseconds instead, because a float64 cannot resolve microseconds in those years. ok is false if s is out of range.
func timeOf(s float64) (t time.Time, ok bool) {
	if !(s >= -62167219200 && s <= 253402300799.999) { // the years 0 to 9999
		return t, false
	}
	unit := time.Microsecond
	if math.Abs(s) >= 1<<32 {
		unit = time.Millisecond
	}
	whole := math.Floor(s)
	fraction := math.Round((s - whole) * float64(time.Second/unit))
	return time.Unix(int64(whole), int64(fraction)*int64(unit)), true
}

// inRange reports whether t is in the range that timeOf accepts.
func inRange(t time.Time) bool { return t.UTC().Year() >= 0 && t.UTC().Year() <= 9999 }

// zones caches recently used time zones, because loading one is slow.
var zones, _ = lru.New[string, *time.Location](256) // fails only if the size is not positive

// zoneOf returns the time zone named by v, or UTC for nil and json.null.
func zoneOf(L *lua.LState, function string, v lua.LValue) *time.Location {
	if v == lua.LNil || v == luavalue.Null {
		return time.UTC
	}
	name := textOf(L, function, "zone", v)
	if zone, ok := zones.Get(name); ok {
		return zone
	}
	engine.Charge(L, 1000+len(name)/16)
	zone, err := time.LoadLocation(name)
	if err != nil || name == "" || name == "Local" { // "Local" would depend on the machine
		L.RaiseError("%s: there is no time zone '%s'; use a name such as Europe/Berlin", function, textutil.Clip(name, 64))
	}
	zones.Add(name, zone)
	return zone
}

// timeFormat implements time.format(t, layout, zone), where layout is a strftime format.
func timeFormat(L *lua.LState) int {
	t, layout, zone := timeArg(L), engine.String(L, 2), zoneOf(L, "time.format", L.Get(3))
	return formatTime(L, t.In(zone), layout)
}

func formatTime(L *lua.LState, t time.Time, layout string) int {
	engine.Reserve(L, 16*len(layout)) // %+ expands to 28 bytes
	engine.Charge(L, 16+2*len(layout))
	return engine.Return(L, lua.LString(strftime.Format(layout, t)))
}

// timeParts implements time.parts(t, zone), which returns the local date and time with the field names of Lua's
// os.date.
func timeParts(L *lua.LState) int {
	t := timeArg(L).In(zoneOf(L, "time.parts", L.Get(2)))
	parts := partsOf(t)
	parts["zone"] = lua.LString(t.Location().String())
	return engine.Return(L, engine.Record(L, parts))
}

func partsOf(t time.Time) map[string]lua.LValue {
	return map[string]lua.LValue{
		"year": lua.LNumber(t.Year()), "month": lua.LNumber(t.Month()), "day": lua.LNumber(t.Day()),
		"hour": lua.LNumber(t.Hour()), "min": lua.LNumber(t.Minute()), "sec": lua.LNumber(t.Second()),
		"wday": lua.LNumber(t.Weekday() + 1), "yday": lua.LNumber(t.YearDay()),
	}
}

// timeFrom implements time.from(parts). Out-of-range parts are normalized as in Lua's os.time: May 32 becomes June 1.
func timeFrom(L *lua.LState) int {
	parts, given := L.CheckTable(1), map[string]int{}
	onlyOptions(L, "time.from", parts, "year", "month", "day", "hour", "min", "sec", "zone", "wday", "yday")
	parts.ForEach(func(key, v lua.LValue) {
		name := luavalue.Text(key)
		if slices.Contains([]string{"zone", "wday", "yday"}, name) { // wday and yday come from time.parts, and are ignored
			return
		}
		n, ok := engine.Number(L, v)
		if !ok || n != math.Trunc(n) || math.Abs(n) > 1<<31 {
			L.RaiseError("time.from: %s must be a whole number, not %s", name, luavalue.Shown(v))
		}
		given[name] = int(n)
	})
	for _, name := range []string{"year", "month", "day"} {
		if _, ok := given[name]; !ok {
			L.RaiseError("time.from: %s is missing", name)
		}
	}
	wall := time.Date(given["year"], time.Month(given["month"]), given["day"], given["hour"], given["min"], given["sec"], 0, time.UTC)
	t := wall
	if inRange(wall) {
		t = fromWallClock(wall, zoneOf(L, "time.from", parts.RawGetString("zone")))
	}
	if !inRange(t) {
		L.RaiseError("time.from: the time is outside the years 0 to 9999")
	}
	return engine.Return(L, lua.LNumber(Seconds(t)))
}

// fromWallClock returns the instant at which clocks in zone show the date and time of wall, whose location must be UTC. A repeated
// local time resolves to its first occurrence. A time that a clock change skips is moved forward by the length of the gap.
func fromWallClock(wall time.Time, zone *time.Location) time.Time {
	offset := func(t time.Time) time.Duration {
		_, seconds := t.In(zone).Zone()
		return time.Duration(seconds) * time.Second
	}
	const day = 24 * time.Hour
	before, after := offset(wall.Add(-day)), offset(wall.Add(day)) // the offsets before and after any nearby clock change
	first, second := wall.Add(-before), wall.Add(-after)
	if offset(first) != before && offset(second) == after {
		return second
	}
	return first
}

func timeParse(L *lua.LState) int {
	s, zone := engine.String(L, 1), zoneOf(L, "time.parse", L.Get(2))
	engine.Charge(L, 128+len(s)/16)
	t, err := parseTime(s, zone)
	if err != nil {
		return engine.Nothing(L, "time.parse", "'"+textutil.Clip(s, 64)+"' "+err.Error())
	}
	return engine.Return(L, lua.LNumber(Seconds(t)))
}
