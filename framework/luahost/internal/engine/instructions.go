package engine

import (
	"fmt"
	"math"
	"unsafe"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/sdk/errs"
)

// jumpTable has how the library runs each instruction, by opcode; the result is 1 where the main loop ends. The frame is
// the one that the loop began in. The instructions that can make much at once are charged before they run, by functions
// in front of the library's: all others cost what they did.
//
//go:linkname jumpTable github.com/yuin/gopher-lua.jumpTable
var jumpTable [lua.OP_NOP + 1]func(L *lua.LState, code uint32, frame unsafe.Pointer) int

// MaxItems is how many items a list has at most. The library keeps the values of smaller whole keys
// in an array that is as long as the largest of them, and those of others in a map.
const MaxItems = 1<<20 - 1

// before are the functions in front. Each gives the instruction to run.
var before = map[int]func(L *lua.LState, t *threadInside, i compile.Instruction) compile.Instruction{
	lua.OP_NEWTABLE: newTable, lua.OP_SETLIST: setList, lua.OP_CLOSURE: closure, lua.OP_FORPREP: forLoop,
	lua.OP_SETTABLE: setTable, lua.OP_SETTABLEKS: setTable, lua.OP_CONCAT: concat, lua.OP_TAILCALL: tailCall,
}

func init() {
	lua.MaxArrayIndex = MaxItems + 1
	library := jumpTable
	for op, charge := range before {
		jumpTable[op] = func(L *lua.LState, code uint32, frame unsafe.Pointer) int {
			t := inside(L)
			if _, ours := t.Ctx.(*VM); !ours {
				return library[op](L, code, frame)
			}
			i := charge(L, t, compile.Decode(code))
			return library[i.Op](L, i.Code(), frame)
		}
	}
}

// tailCall runs `return f()` of a library's function as a call whose results are returned by the next instruction,
// which the compiler puts there. The library would take the caller's frame away first, and with it where
// `return coroutine.yield()` goes on.
func tailCall(L *lua.LState, t *threadInside, i compile.Instruction) compile.Instruction {
	f, ok := t.register(i.A).(*lua.LFunction)
	if !ok {
		f, ok = L.GetMetaField(t.register(i.A), "__call").(*lua.LFunction)
	}
	if ok && f.IsG {
		i.Op, i.C = lua.OP_CALL, 0 // with all results
	}
	return i
}

// concat charges for the text that `a .. b .. c` makes, and writes numbers as Lua 5.1 does.
func concat(L *lua.LState, t *threadInside, i compile.Instruction) compile.Instruction {
	size, plain := 2*boxBytes, true
	for n := i.B; n <= i.C; n++ {
		switch v := t.register(n).(type) {
		case lua.LString:
			size += len(v)
		case lua.LNumber:
			size += 3 * boxBytes
		default:
			plain = false
		}
	}
	if !plain && i.C > i.B+1 { // from right to left, two at a time: a __concat gets a number as it is
		for n := i.C - 1; n >= i.B; n-- {
			jumpTable[i.Op](L, compile.Instruction{Op: i.Op, A: n, B: n, C: n + 1}.Code(), nil)
		}
		return compile.Instruction{Op: lua.OP_MOVE, A: i.A, B: i.B}
	}
	Reserve(L, size+boxBytes*(i.C-i.B)) // the library gathers the parts first
	for n := i.B; plain && n <= i.C; n++ {
		if f, ok := t.register(n).(lua.LNumber); ok && !luavalue.IsWhole(float64(f)) {
			t.Reg.Array[t.CurrentFrame.LocalBase+n] = lua.LString(luavalue.NumberText(float64(f)))
		}
	}
	return i
}

// forLoop reads the bounds of `for i = a, b, c`, of which the library takes no texts.
func forLoop(L *lua.LState, t *threadInside, i compile.Instruction) compile.Instruction {
	for n, name := range [...]string{"initial value", "limit", "step"} {
		bound := &t.Reg.Array[t.CurrentFrame.LocalBase+i.A+n]
		if _, ok := (*bound).(lua.LNumber); ok {
			continue
		}
		f, ok := Number(L, *bound)
		if !ok {
			L.RaiseError("'for' %s must be a number", name)
		}
		*bound = lua.LNumber(f)
	}
	return i
}

// newTable charges for a table and its first array. The library makes room for all keys of a constructor, also
// for those that get no value; here for eight, so that a table is never larger than the keys it has had tell.
func newTable(L *lua.LState, _ *threadInside, i compile.Instruction) compile.Instruction {
	ReserveMemory(L, TableBytes+16*i.B)
	i.C = min(i.C, 8)
	return i
}

// setList charges for the items of a constructor, of `{...}` too.
func setList(L *lua.LState, t *threadInside, i compile.Instruction) compile.Instruction {
	n := i.B
	if n == 0 {
		n = t.Reg.Top - t.CurrentFrame.LocalBase - i.A - 1
	}
	if table, ok := t.register(i.A).(*lua.LTable); ok && n > 0 {
		Lengthen(L, table, (i.C-1)*lua.FieldsPerFlush+n)
	}
	Charge(L, n/16)
	return i
}

// closure charges for a function and the variables that it captures.
func closure(L *lua.LState, t *threadInside, i compile.Instruction) compile.Instruction {
	proto := t.CurrentFrame.Fn.Proto.FunctionPrototypes[i.Bx()]
	ReserveMemory(L, functionBytes+int(proto.NumUpvalues)*(8+upvalueBytes))
	return i
}

// setTable finds the table in which an assignment ends, as the library does, and charges for the key.
func setTable(L *lua.LState, t *threadInside, i compile.Instruction) compile.Instruction {
	object, key := t.register(i.A), t.operand(i.B)
	for range lua.MaxTableGetLoop {
		table, ok := object.(*lua.LTable)
		if !ok {
			break // a function for __newindex, or an error
		}
		next := lua.LNil
		if meta, ok := table.Metatable.(*lua.LTable); ok {
			next = meta.RawGetString("__newindex")
		}
		if next == lua.LNil || table.RawGet(key) != lua.LNil {
			AddKey(L, table, key)
			break
		}
		object = next
	}
	return i
}

// AddKey charges for what a key adds to a table. It also makes the table's map of texts, which the library
// would begin with room for 32: so most tables take a fifth, and none is larger than the keys it has had tell.
func AddKey(L *lua.LState, t *lua.LTable, key lua.LValue) {
	in := insideTable(t)
	switch k := key.(type) {
	case lua.LNumber:
		// The item behind a full list would go into the map, where # does not count it.
		f := float64(k)
		if f > 0 && f == math.Trunc(f) && (f <= MaxItems || f == MaxItems+1 && len(in.Array) == MaxItems) {
			if int(f) > len(in.Array) {
				Lengthen(L, t, int(f))
			}
			return
		}
	case lua.LString:
		if in.Strdict == nil {
			in.Strdict = map[string]lua.LValue{}
		}
	}
	n := KeyBytes
	if len(in.Keys) == 0 {
		n += 4 * KeyBytes // two maps of eight keys
	}
	ReserveMemory(L, n)
}

// Lengthen charges for an array that gets n items, with nils in the gap: the new one, which the old
// one lives beside for a moment.
func Lengthen(L *lua.LState, t *lua.LTable, n int) {
	in, vm := insideTable(t), Of(L)
	gap := n - len(in.Array)
	switch {
	case n > MaxItems:
		Abort(L, errs.New(errs.Limit, "memory_limit", "The script makes a list of more than %d items.", MaxItems))
	case n <= cap(in.Array):
		return
	}
	vm.reserveMemory(16 * max(32, n+n/4))
	if err := vm.meter.err; err != nil && err.Code == "memory_limit" && gap > max(n/2, 1000) {
		err.Message += fmt.Sprintf(" The number %d as a key takes room for all numbers below it; tostring(key) does not.", n)
	}
	vm.unwind(L)
	if gap > 64 {
		Charge(L, gap/16)
	}
}
