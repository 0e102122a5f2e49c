package stdlib

import (
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
)

// tableMaxn returns the largest positive numeric key, as in Lua 5.1.
func tableMaxn(L *lua.LState) int {
	greatest := lua.LNumber(0)
	L.CheckTable(1).ForEach(func(k, _ lua.LValue) {
		engine.Charge(L, 1)
		if n, ok := k.(lua.LNumber); ok && n > greatest {
			greatest = n
		}
	})
	return engine.Return(L, greatest)
}

func tableLength(L *lua.LState) int {
	return engine.Return(L, lua.LNumber(engine.Len(L, L.CheckTable(1))))
}

func tableInsert(L *lua.LState) int {
	t := engine.Writable(L)
	n := engine.Len(L, t)
	engine.Lengthen(L, t, n+1)
	switch L.GetTop() {
	case 2:
		t.Append(L.Get(2))
	case 3:
		pos := engine.Int(L, 2)
		if pos < 1 || pos > n+1 {
			L.ArgError(2, "position out of bounds")
		}
		engine.Charge(L, (n+1-pos)/16)
		t.Insert(pos, L.Get(3))
	default:
		L.RaiseError("wrong number of arguments to 'insert'")
	}
	return 0
}

// tableRemove removes and returns an item, by default the last. If the position is outside 1 to #t, it removes nothing
// and returns nil.
func tableRemove(L *lua.LState) int {
	t := engine.Writable(L)
	n := engine.Len(L, t)
	pos := engine.OptInt(L, 2, n)
	if pos < 1 || pos > n {
		return engine.Return(L, lua.LNil)
	}
	engine.Charge(L, (n-pos)/16)
	return engine.Return(L, t.Remove(pos))
}

func unpack(L *lua.LState) int {
	t := L.CheckTable(1)
	first, last := engine.OptInt(L, 2, 1), engine.OptInt(L, 3, engine.Len(L, t))
	base := L.GetTop()
	for i := first; i <= last; i++ {
		engine.Charge(L, 1)
		L.Push(t.RawGet(lua.LNumber(i))) // ends the call if the stack is full
	}
	return L.GetTop() - base
}

// tableConcat computes the size of the result and then builds the result in one allocation. The gopher-lua version pushes every
// part on the stack, which is limited to 65,536 values.
func tableConcat(L *lua.LState) int {
	t, sep := L.CheckTable(1), engine.OptString(L, 2, "")
	first, last := engine.OptInt(L, 3, 1), engine.OptInt(L, 4, engine.Len(L, t))
	n := 0
	for i := first; i <= last; i++ {
		engine.Charge(L, 1)
		v := t.RawGet(lua.LNumber(i))
		if !lua.LVCanConvToString(v) {
			L.RaiseError("invalid value (%s) at index %d in table for 'concat'", v.Type(), i)
		}
		n += len(luavalue.Text(v)) + len(sep)
	}
	engine.Reserve(L, n)
	var b strings.Builder
	b.Grow(n)
	for i := first; i <= last; i++ {
		engine.Charge(L, 1)
		b.WriteString(luavalue.Text(t.RawGet(lua.LNumber(i))))
		if i < last {
			b.WriteString(sep)
		}
	}
	return engine.Return(L, lua.LString(b.String()))
}

// tableSort sorts a copy of the list and then writes the result back, so a comparison function that fails or modifies the table
// cannot leave the table half sorted. An inconsistent comparison function yields an unspecified order.
func tableSort(L *lua.LState) int {
	t := engine.Writable(L)
	less := lessThan
	if L.Get(2) != lua.LNil {
		fn := L.CheckFunction(2)
		less = func(L *lua.LState, a, b lua.LValue) bool {
			L.Push(fn)
			L.Push(a)
			L.Push(b)
			L.Call(2, 1)
			is := lua.LVAsBool(L.Get(-1))
			L.Pop(1)
			return is
		}
	}
	n := engine.Len(L, t)
	engine.Reserve(L, 16*n)
	sorted := slices.Clone(engine.Array(t)[:n])
	slices.SortFunc(sorted, func(a, b lua.LValue) int {
		engine.Charge(L, 1)
		if less(L, a, b) {
			return -1
		}
		return 1 // SortFunc only checks whether the result is negative
	})
	for i, v := range sorted {
		t.RawSetInt(i+1, v)
	}
	return 0
}

// lessThan implements the < operator and charges for string comparisons.
func lessThan(L *lua.LState, a, b lua.LValue) bool {
	if a, ok := a.(lua.LString); ok {
		engine.Charge(L, len(a)/64)
	}
	return L.LessThan(a, b)
}
