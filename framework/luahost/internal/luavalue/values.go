package luavalue

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/outgoing"
)

// Null is json.null. All VMs share it.
var Null = &lua.LUserData{Metatable: Protected(map[string]lua.LGFunction{"__tostring": func(L *lua.LState) int {
	L.Push(lua.LString("null"))
	return 1
}})}

// ArrayMark is the metatable that marks a table as an array, even if the table is empty. Scripts cannot access this metatable.
var ArrayMark = Protected(nil)

// IsArray reports whether a table is marked as an array.
func IsArray(t *lua.LTable) bool { return t.Metatable == ArrayMark }

// NewArray returns an empty array with capacity for n items.
func NewArray(L *lua.LState, n int) *lua.LTable {
	t := L.CreateTable(n, 0)
	t.Metatable = ArrayMark
	return t
}

// Protected returns a metatable that getmetatable does not reveal and setmetatable cannot replace.
func Protected(events map[string]lua.LGFunction) *lua.LTable {
	t := (&lua.LState{}).CreateTable(0, 4)
	for event, fn := range events {
		t.RawSetString(event, &lua.LFunction{IsG: true, Env: t, GFunction: fn})
	}
	t.RawSetString("__metatable", lua.LFalse)
	return t
}

// Lua converts between numbers and strings whenever a function or operator requires it. gopher-lua uses Go's conversion
// rules, whereas the functions below follow Lua 5.1.

// Text is like v.String, but formats numbers as Lua does.
func Text(v lua.LValue) string {
	if n, ok := v.(lua.LNumber); ok {
		return NumberText(float64(n))
	}
	return v.String()
}

// NumberText formats a number like C's %.14g, except that integers keep all their digits, unlike in Lua 5.1.
func NumberText(f float64) string {
	if IsWhole(f) {
		return strconv.FormatInt(int64(f), 10)
	}
	return FormatFloat(".14", 'g', f)
}

// IsWhole reports whether f is an integer whose magnitude is at most MaxWhole.
func IsWhole(f float64) bool { return math.Abs(f) <= MaxWhole && f == math.Trunc(f) }

// Whole returns n as a Lua value. Small numbers, which are the most common, need no allocation.
func Whole(n int64) lua.LValue {
	if n >= 0 && n < int64(len(small)) {
		return small[n]
	}
	return lua.LNumber(n)
}

var small = func() (all [256]lua.LValue) {
	for n := range all {
		all[n] = lua.LNumber(n)
	}
	return all
}()

// FormatFloat formats f like C's printf: %g defaults to six digits, and infinities are lowercase.
func FormatFloat(flags string, verb byte, f float64) string {
	if math.IsInf(f, 0) || math.IsNaN(f) {
		text := strings.TrimPrefix(strings.ToLower(fmt.Sprint(f)), "+")
		width, _, _ := strings.Cut(strings.ReplaceAll(flags, "0", ""), ".")
		return fmt.Sprintf("%"+strings.Trim(width, "+ #")+"s", text)
	}
	if verb|0x20 == 'g' && !strings.Contains(flags, ".") {
		flags += ".6"
	}
	return fmt.Sprintf("%"+flags+string(verb), f)
}

// Number converts v to a number as Lua arithmetic does.
func Number(v lua.LValue) (float64, bool) {
	switch v := v.(type) {
	case lua.LNumber:
		return float64(v), true
	case lua.LString:
		return ParseNumber(string(v), 10)
	}
	return 0, false
}

// ParseNumber parses s as tonumber does.
func ParseNumber(s string, base int) (float64, bool) {
	if base == 10 && s != "" && len(s) < 16 && !strings.ContainsFunc(s, func(r rune) bool { return r < '0' || r > '9' }) {
		n, err := strconv.Atoi(s) // several times faster than the general case
		return float64(n), err == nil
	}
	s = strings.Trim(s, " \t\n\v\f\r")
	digits, negative := strings.CutPrefix(s, "-")
	if !negative {
		digits = strings.TrimPrefix(s, "+")
	}
	if len(digits) > 2 && strings.EqualFold(digits[:2], "0x") && (base == 10 || base == 16) {
		digits, base = digits[2:], 16
	} else if base == 10 {
		if strings.Trim(s, "0123456789+-.eE") != "" { // rejects inf, nan, 0x1p4 and 1_000
			return 0, false
		}
		f, err := strconv.ParseFloat(s, 64)
		return f, err == nil || math.IsInf(f, 0)
	}
	n, err := strconv.ParseUint(digits, base, 64)
	f := float64(n)
	if negative {
		f = -f
	}
	return f, err == nil
}

// Secret returns the text of v if v is a secret or a concatenation that contains one. Scripts cannot read that text.
func Secret(v lua.LValue) (t outgoing.Text, ok bool) {
	if u, is := v.(*lua.LUserData); is {
		t, ok = u.Value.(outgoing.Text)
	}
	return t, ok
}

// TypeName returns the type of v for use in error messages.
func TypeName(v lua.LValue) string {
	if v == Null {
		return "null"
	}
	if _, ok := Secret(v); ok {
		return "secret"
	}
	return v.Type().String()
}

// TypePhrase returns the type of v with its article, such as "a table". For nil it returns "nil".
func TypePhrase(v lua.LValue) string {
	if v == lua.LNil {
		return "nil"
	}
	return "a " + TypeName(v)
}

// Shown formats an invalid value for an error message, so that "404" can be told apart from 404. The result is the value for a
// number or boolean, the type and value for a string, and only the type for anything else.
func Shown(v lua.LValue) string {
	switch v := v.(type) {
	case lua.LNumber, lua.LBool:
		return Text(v)
	case lua.LString:
		return "the string " + strconv.Quote(textutil.Clip(string(v), 64))
	}
	return TypePhrase(v)
}
