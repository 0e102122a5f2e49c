package stationlib

import (
	"math"
	"slices"
	"time"
	_ "time/tzdata" // zones, for machines that have none

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/ncruces/go-strftime"
	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
)

// Seconds gives a time as scripts have it: seconds since 1970, to the microsecond.
func Seconds(t time.Time) float64 { return float64(t.Unix()) + float64(t.Nanosecond()/1000)/1e6 }

func timeNow(L *lua.LState) int {
	return engine.Return(L, lua.LNumber(Seconds(of(L).now())))
}

// timeISO gives the text of a time, of now without one: RFC 3339 in UTC with milliseconds, so that all
// texts have one length and sort as times.
func timeISO(L *lua.LState) int {
	return engine.Return(L, lua.LString(timeArg(L).UTC().Format("2006-01-02T15:04:05.000Z")))
}

// timeArg returns the first argument as a time, or the current time if there are no arguments.
func timeArg(L *lua.LState) time.Time {
	if L.GetTop() == 0 {
		return of(L).now()
	}
	engine.RejectNil(L, 1, "a time such as time.now()")
	t, ok := timeOf(engine.Float(L, 1))
	if !ok {
		L.ArgError(1, "the time is outside the years 0 to 9999")
	}
	return t
}

// timeOf gives the time of seconds since 1970, to the microsecond. Before 1833 and from 2106 on a
// float64 does not tell microseconds apart: there it is to the millisecond.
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

// inRange reports whether timeOf takes the time.
func inRange(t time.Time) bool { return t.UTC().Year() >= 0 && t.UTC().Year() <= 9999 }

// zones has those that were asked for last, since reading one takes long.
var zones, _ = lru.New[string, *time.Location](256) // which fails for no positive size

// zoneOf gives the zone of this name, UTC for nil and json.null.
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
	if err != nil || name == "" || name == "Local" { // which would be the machine's own
		L.RaiseError("%s: there is no zone '%s'; use a name such as Europe/Berlin", function, textutil.Clip(name, 64))
	}
	zones.Add(name, zone)
	return zone
}

// timeFormat is format(t, layout, zone), whose layout is one of strftime.
func timeFormat(L *lua.LState) int {
	t, layout, zone := timeArg(L), engine.String(L, 2), zoneOf(L, "time.format", L.Get(3))
	engine.Reserve(L, 16*len(layout)) // %+ gives 28 bytes
	engine.Charge(L, 16+2*len(layout))
	return engine.Return(L, lua.LString(strftime.Format(layout, t.In(zone))))
}

// timeParts is parts(t, zone): what a clock and a calendar show there, with the names of Lua's os.date.
func timeParts(L *lua.LState) int {
	t := timeArg(L).In(zoneOf(L, "time.parts", L.Get(2)))
	return engine.Return(L, engine.Record(L, map[string]lua.LValue{
		"year": lua.LNumber(t.Year()), "month": lua.LNumber(t.Month()), "day": lua.LNumber(t.Day()),
		"hour": lua.LNumber(t.Hour()), "min": lua.LNumber(t.Minute()), "sec": lua.LNumber(t.Second()),
		"wday": lua.LNumber(t.Weekday() + 1), "yday": lua.LNumber(t.YearDay()), "zone": lua.LString(t.Location().String()),
	}))
}

// timeFrom is from(parts). What is too large goes over into the next part, as in Lua's os.time: the 32nd of May is
// the 1st of June.
func timeFrom(L *lua.LState) int {
	parts, given := L.CheckTable(1), map[string]int{}
	parts.ForEach(func(key, v lua.LValue) {
		name := luavalue.Text(key)
		switch {
		case slices.Contains([]string{"zone", "wday", "yday"}, name):
			return
		case !slices.Contains([]string{"year", "month", "day", "hour", "min", "sec"}, name):
			L.RaiseError("time.from: there is no part '%s': use year, month, day, hour, min, sec and zone", textutil.Clip(name, 64))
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
		t = clocksShow(wall, zoneOf(L, "time.from", parts.RawGetString("zone")))
	}
	if !inRange(t) {
		L.RaiseError("time.from: the time is outside the years 0 to 9999")
	}
	return engine.Return(L, lua.LNumber(Seconds(t)))
}

// clocksShow gives the time at which the clocks of a zone show what wall shows in UTC. If they show it twice, it is
// the first time. If they skip it, it is as much later as they are put forward.
func clocksShow(wall time.Time, zone *time.Location) time.Time {
	offset := func(t time.Time) time.Duration {
		_, seconds := t.In(zone).Zone()
		return time.Duration(seconds) * time.Second
	}
	const day = 24 * time.Hour
	before, after := offset(wall.Add(-day)), offset(wall.Add(day)) // of a change near that time
	first, second := wall.Add(-before), wall.Add(-after)
	if offset(first) != before && offset(second) == after {
		return second
	}
	return first
}

func timeParse(L *lua.LState) int {
	s, zone := engine.String(L, 1), zoneOf(L, "time.parse", L.Get(2))
	engine.Charge(L, 64+len(s)/16)
	t, err := parseTime(s, zone)
	if err != nil {
		return engine.Nothing(L, "time.parse", "'"+textutil.Clip(s, 64)+"' "+err.Error())
	}
	return engine.Return(L, lua.LNumber(Seconds(t)))
}
