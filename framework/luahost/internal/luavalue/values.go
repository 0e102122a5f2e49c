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

// Null is json.null, the same in all VMs.
var Null = &lua.LUserData{Metatable: Protected(map[string]lua.LGFunction{"__tostring": func(L *lua.LState) int {
	L.Push(lua.LString("null"))
	return 1
}})}

// ArrayMark is the metatable that makes a table an array even when it is empty. Scripts never get hold of it.
var ArrayMark = Protected(nil)

// IsArray reports whether a table is marked as an array.
func IsArray(t *lua.LTable) bool { return t.Metatable == ArrayMark }

// NewArray makes an empty array with room for n items.
func NewArray(L *lua.LState, n int) *lua.LTable {
	t := L.CreateTable(n, 0)
	t.Metatable = ArrayMark
	return t
}

// Protected makes a metatable that getmetatable hides and setmetatable keeps.
func Protected(events map[string]lua.LGFunction) *lua.LTable {
	t := (&lua.LState{}).CreateTable(0, 4)
	for event, fn := range events {
		t.RawSetString(event, &lua.LFunction{IsG: true, Env: t, GFunction: fn})
	}
	t.RawSetString("__metatable", lua.LFalse)
	return t
}

// Lua turns numbers into texts and texts into numbers where a function or an operator wants the
// other. The library does so by Go's rules, these functions by those of Lua 5.1.

// Text is v.String(), with the text that Lua has for a number.
func Text(v lua.LValue) string {
	if n, ok := v.(lua.LNumber); ok {
		return NumberText(float64(n))
	}
	return v.String()
}

// NumberText is the text of a number: all digits of a whole one, which Lua 5.1 shortens, and what
// C's %.14g gives of others.
func NumberText(f float64) string {
	if IsWhole(f) {
		return strconv.FormatInt(int64(f), 10)
	}
	return FormatFloat(".14", 'g', f)
}

// IsWhole tells the numbers whose text is their digits.
func IsWhole(f float64) bool { return math.Abs(f) <= MaxWhole && f == math.Trunc(f) }

// FormatFloat is C's: %g has six digits unless told, infinities have no capitals.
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

// Number reads a value as arithmetic does.
func Number(v lua.LValue) (float64, bool) {
	switch v := v.(type) {
	case lua.LNumber:
		return float64(v), true
	case lua.LString:
		return ParseNumber(string(v), 10)
	}
	return 0, false
}

// ParseNumber reads a text as tonumber does.
func ParseNumber(s string, base int) (float64, bool) {
	s = strings.Trim(s, " \t\n\v\f\r")
	digits, negative := strings.CutPrefix(s, "-")
	if !negative {
		digits = strings.TrimPrefix(s, "+")
	}
	if len(digits) > 2 && strings.EqualFold(digits[:2], "0x") && (base == 10 || base == 16) {
		digits, base = digits[2:], 16
	} else if base == 10 {
		if strings.Trim(s, "0123456789+-.eE") != "" { // keeps out inf, nan, 0x1p4 and 1_000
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

// Secret gives the text of a value that stands for a secret, or that was joined from one. No script can read it.
func Secret(v lua.LValue) (t outgoing.Text, ok bool) {
	if u, is := v.(*lua.LUserData); is {
		t, ok = u.Value.(outgoing.Text)
	}
	return t, ok
}

// TypeName is the type of a value for messages.
func TypeName(v lua.LValue) string {
	if v == Null {
		return "null"
	}
	if _, ok := Secret(v); ok {
		return "secret"
	}
	return v.Type().String()
}

// Shown gives a wrong value for a message, which must tell "404" from 404: a number or boolean as
// it is, a string with its type, others by their type.
func Shown(v lua.LValue) string {
	switch v := v.(type) {
	case lua.LNumber, lua.LBool:
		return Text(v)
	case lua.LString:
		return "the string " + strconv.Quote(textutil.Clip(string(v), 64))
	}
	return "a " + TypeName(v)
}
