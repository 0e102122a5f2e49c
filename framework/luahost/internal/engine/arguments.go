package engine

import (
	"strings"
	"unsafe"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
)

// These helpers replace gopher-lua's argument checks, which convert values by Go's rules instead of Lua's. For example,
// L.CheckInt rejects all strings.

// String returns argument n as a string. It raises an error unless the argument is a string or a number.
func String(L *lua.LState, n int) string {
	v := L.Get(n)
	if !lua.LVCanConvToString(v) {
		L.TypeError(n, lua.LTString)
	}
	return luavalue.Text(v)
}

// OptString is like String, but returns the default value, absent, if the argument is nil.
func OptString(L *lua.LState, n int, absent string) string {
	if L.Get(n) == lua.LNil {
		return absent
	}
	return String(L, n)
}

// Number converts v to a number as Lua arithmetic does, and charges for parsing a string.
func Number(L *lua.LState, v lua.LValue) (float64, bool) {
	if s, ok := v.(lua.LString); ok {
		Charge(L, len(s)/16)
	}
	return luavalue.Number(v)
}

// Float returns argument n as a number. It raises an error unless the argument is a number or a numeric string.
func Float(L *lua.LState, n int) float64 {
	f, ok := Number(L, L.Get(n))
	if !ok {
		L.TypeError(n, lua.LTNumber)
	}
	return f
}

// OptFloat is like Float, but returns the default value, absent, if the argument is nil.
func OptFloat(L *lua.LState, n int, absent float64) float64 {
	if L.Get(n) == lua.LNil {
		return absent
	}
	return Float(L, n)
}

// RejectNil raises an error if argument n is an explicit nil, which is usually the result of a function that failed.
// The error includes the most recent Note. An omitted argument is accepted.
func RejectNil(L *lua.LState, n int, expected string) {
	if n > L.GetTop() || L.Get(n) != lua.LNil {
		return
	}
	message := expected + " expected, got nil"
	note := Of(L).note
	if note != "" {
		message += ". Earlier, " + note
	}
	L.ArgError(n, message)
}

// Int is like Float, but truncates the result.
func Int(L *lua.LState, n int) int { return int(Float(L, n)) }

// OptInt is like Int, but returns the default value, absent, if the argument is nil.
func OptInt(L *lua.LState, n, absent int) int { return int(OptFloat(L, n, float64(absent))) }

// Return pushes the results of a library function and returns their count.
func Return(L *lua.LState, results ...lua.LValue) int {
	for _, v := range results {
		L.Push(v)
	}
	return len(results)
}

// Nothing returns nil and an error message to the script. If the script discards the message, Nothing saves the message with
// Note, so that a later error can include it.
func Nothing(L *lua.LState, function, why string) int {
	if internals(L).CurrentFrame.NRet < 2 {
		Note(L, function+" returned nil: "+why)
	}
	return Return(L, lua.LNil, lua.LString(why))
}

// Note records a likely cause of a nil value. If a nil causes an error later in the call, explain adds the note to the message.
func Note(L *lua.LState, text string) { Of(L).note = textutil.Clip(text, 512) }

// Record creates a table with the given fields and charges for it.
func Record(L *lua.LState, fields map[string]lua.LValue) *lua.LTable {
	t, n := L.CreateTable(0, len(fields)), TableBytes
	for name, v := range fields {
		t.RawSetString(name, v)
		n += KeyBytes
		if s, ok := v.(lua.LString); ok {
			n += len(s)
		}
	}
	ReserveMemory(L, n)
	return t
}

// Array returns the array part of a table, which may end in nils. The caller must not modify it.
func Array(t *lua.LTable) []lua.LValue { return luavalue.Internals(t).Array }

// Len returns the length of a list. It charges steps for any trailing nils, because gopher-lua has to scan past them.
func Len(L *lua.LState, t *lua.LTable) int {
	n := t.Len()
	Charge(L, (len(luavalue.Internals(t).Array)-n)/16)
	return n
}

// Next returns the key and value that follow key, or LNil at the end of the table. It charges steps for skipping array holes
// and deleted keys, both of which gopher-lua retains.
func Next(L *lua.LState, t *lua.LTable, key lua.LValue) (next, value lua.LValue) {
	in := luavalue.Internals(t)
	size, from, ok := len(in.Array), 0, key == lua.LNil
	if n, isNumber := key.(lua.LNumber); isNumber && n >= 1 && n <= lua.LNumber(size) && n == lua.LNumber(int(n)) {
		from, ok = int(n), true
	} else if !ok {
		from, ok = in.K2i[key]
		from += size + 1
	}
	if !ok {
		L.RaiseError("invalid key to 'next'")
	}
	for ; from < size; from++ {
		if v := in.Array[from]; v != lua.LNil {
			return lua.LNumber(from + 1), v
		}
		Charge(L, 1)
	}
	for _, k := range in.Keys[from-size:] {
		if v := t.RawGetH(k); v != lua.LNil {
			return k, v
		}
		Charge(L, 1)
	}
	return lua.LNil, lua.LNil
}

// Output builds a string incrementally. It reserves memory before growing its buffer.
type Output struct {
	L   *lua.LState
	buf []byte
}

// Write appends s. When the buffer is full, its capacity doubles, up to the memory limit.
func (o *Output) Write(s string) {
	if need := len(o.buf) + len(s); need > cap(o.buf) {
		room := max(need, min(max(2*cap(o.buf), 24), Of(o.L).limits.Memory))
		Reserve(o.L, room)
		o.buf = append(make([]byte, 0, room), o.buf...)
	}
	o.buf = append(o.buf, s...)
}

// Len returns the number of bytes written.
func (o *Output) Len() int { return len(o.buf) }

// Value returns the string. The caller must not call Write afterward, because the string shares the buffer unless more
// than half of the buffer is unused.
func (o *Output) Value() lua.LValue {
	if len(o.buf) < cap(o.buf)/2 {
		Reserve(o.L, len(o.buf))
		return lua.LString(o.buf)
	}
	return lua.LString(unsafe.String(unsafe.SliceData(o.buf), len(o.buf)))
}

// Escape returns replace(s) and charges for the result. If s contains none of the bytes in special, Escape returns s unchanged.
// The more parameter is the maximum number of bytes that replace adds for each special byte.
func Escape(L *lua.LState, s string, replace func(string) string, special string, more int) string {
	Charge(L, 1+len(s)/16)
	n := 0
	for i := range len(special) {
		n += strings.Count(s, special[i:i+1])
	}
	if n == 0 {
		return s
	}
	Reserve(L, len(s)+more*n)
	return replace(s)
}
