package stationlib

import (
	"math"
	"strings"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/internal/engine"
)

// OS returns the part of Lua's os library that does not reach the operating system. It uses UTC and the same clock as time.now.
func OS() engine.Library {
	all := functions{
		"time": osTime, "date": osDate, "clock": timeNow, "getenv": osGetenv,
		"difftime": func(L *lua.LState) int { return engine.Return(L, lua.LNumber(engine.Float(L, 1)-engine.Float(L, 2))) },
	}
	for name, fn := range all {
		all[name] = restricting("os."+name, fn)
	}
	return engine.Library{Name: "os", Rare: true, Functions: all}
}

// osGetenv implements os.getenv(name), which finds no variables.
func osGetenv(L *lua.LState) int {
	engine.String(L, 1)
	return engine.Return(L, lua.LNil)
}

// osTime implements os.time(parts). Unlike time.from, it ignores unknown fields and defaults to noon.
func osTime(L *lua.LState) int {
	if L.Get(1) == lua.LNil {
		return engine.Return(L, lua.LNumber(of(L).now().Unix()))
	}
	const required = -1
	part := func(name string, otherwise int) int {
		n, ok := engine.Number(L, L.GetField(L.CheckTable(1), name))
		switch {
		case ok && math.Abs(n) < 1<<31:
			return int(n)
		case ok:
			L.RaiseError("field '%s' is out of range in date table", name)
		case otherwise == required:
			L.RaiseError("field '%s' missing in date table", name)
		}
		return otherwise
	}
	day, month, year := part("day", required), time.Month(part("month", required)), part("year", required)
	t := time.Date(year, month, day, part("hour", 12), part("min", 0), part("sec", 0), 0, time.UTC)
	return engine.Return(L, lua.LNumber(t.Unix()))
}

// osDate implements os.date(layout, t).
func osDate(L *lua.LState) int {
	layout := strings.TrimPrefix(engine.OptString(L, 1, "%c"), "!")
	var t time.Time
	if L.Get(2) == lua.LNil {
		t = of(L).now()
	} else {
		t = timeAt(L, 2)
	}
	if layout != "*t" {
		return formatTime(L, t.UTC(), layout)
	}
	parts := partsOf(t.UTC())
	parts["isdst"] = lua.LFalse
	return engine.Return(L, engine.Record(L, parts))
}
