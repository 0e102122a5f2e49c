package engine

import (
	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
)

// Library is what code finds in a global table, or, without a name, among the globals.
type Library struct {
	Name      string
	Functions map[string]lua.LGFunction
	Values    map[string]lua.LValue
}

// Environment is what all VMs share: the functions and tables of the libraries. Nothing in it changes
// after it was built, and functions find their VM through the thread that calls them, so VMs on any
// goroutine use it together.
type Environment struct {
	globals map[string]lua.LValue // what fresh code finds in _G
	texts   *lua.LTable
	sealed  *lua.LFunction // __newindex of _G after Seal
	closer  *lua.LFunction // error handler of Protected
	shared  map[*lua.LTable]bool
}

// NewEnvironment makes the libraries. The one called "string" is also that of `("x"):rep(3)`, and
// arithmetic has the metamethods of texts.
func NewEnvironment(arithmetic map[string]lua.LGFunction, libraries ...Library) *Environment {
	e := &Environment{globals: map[string]lua.LValue{}, shared: map[*lua.LTable]bool{luavalue.ArrayMark: true}}
	L := lua.NewState(lua.Options{SkipOpenLibs: true})
	defer L.Close()
	metatable := func(index *lua.LTable, events map[string]lua.LGFunction) *lua.LTable {
		t := luavalue.Protected(events)
		t.RawSetString("__index", index)
		e.shared[t] = true
		return t
	}
	for _, library := range libraries {
		t := L.CreateTable(0, len(library.Functions))
		for name, fn := range library.Functions {
			t.RawSetString(name, L.NewFunction(fn))
		}
		for name, v := range library.Values {
			t.RawSetString(name, v)
		}
		if library.Name == "" {
			t.ForEach(func(name, v lua.LValue) { e.globals[name.String()] = v })
			continue
		}
		// An empty table in front, so that every write meets __newindex. rawset, table.insert and the
		// like ask IsShared.
		front := L.CreateTable(0, 0)
		front.Metatable = metatable(t, map[string]lua.LGFunction{"__newindex": readOnly})
		e.shared[front] = true
		e.globals[library.Name] = front
		if library.Name == "string" {
			e.texts = metatable(t, arithmetic)
		}
	}
	e.sealed, e.closer = L.NewFunction(sealed), L.NewFunction(closeUpvalues)
	return e
}

// Original gives the functions of a library of gopher-lua.
func Original(open lua.LGFunction) map[string]lua.LGFunction {
	L, all := lua.NewState(lua.Options{SkipOpenLibs: true}), map[string]lua.LGFunction{}
	defer L.Close()
	L.Push(L.NewFunction(open))
	L.Call(0, 1)
	L.CheckTable(-1).ForEach(func(name, v lua.LValue) {
		if fn, ok := v.(*lua.LFunction); ok {
			all[name.String()] = fn.GFunction
		}
	})
	return all
}

// Shared has the tables of the libraries.
func (e *Environment) Shared() map[*lua.LTable]bool { return e.shared }

// install gives a fresh VM its globals. Two tables stand for _G: the code sees an empty one, whose
// metatable reads from the other and, until Seal, writes to it.
func (e *Environment) install(vm *VM) {
	L := vm.State
	vm.Globals = L.CreateTable(0, 2*len(e.globals))
	for name, v := range e.globals {
		vm.Globals.RawSetString(name, v)
	}
	meta := luavalue.Protected(nil)
	meta.RawSetString("__index", vm.Globals)
	meta.RawSetString("__newindex", vm.Globals)
	vm.front = L.CreateTable(0, 0)
	vm.front.Metatable = meta
	vm.Globals.RawSetString("_G", vm.front)
	L.Env = vm.front
	L.SetMetatable(lua.LString(""), e.texts)
}

// Seal has assignments to globals raise an error from now on.
func (vm *VM) Seal() {
	vm.front.Metatable.(*lua.LTable).RawSetString("__newindex", vm.env.sealed)
	vm.loadNote = vm.note
}

func sealed(L *lua.LState) int {
	L.RaiseError("global '%s' assigned after the load: what must last belongs in state, what need not is a `local`",
		textutil.Clip(luavalue.Text(L.Get(2)), 64))
	return 0
}

func readOnly(L *lua.LState) int {
	L.RaiseError("the station's tables are read-only (key '%s')", textutil.Clip(luavalue.Text(L.Get(2)), 64))
	return 0
}

// Writable gives argument 1 as a table that the code may change.
func Writable(L *lua.LState) *lua.LTable {
	t, vm := L.CheckTable(1), Of(L)
	if t.Metatable != lua.LNil && (t == vm.front || vm.env.shared[t]) {
		L.RaiseError("the station's tables are read-only")
	}
	return t
}
