package luahost

import (
	"slices"
	"strings"
	"testing"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/internal/engine"
)

// each calls visit for every global and every library field.
func each(visit func(name string, v lua.LValue)) {
	vm := engine.New(environment(), DefaultLimits().Limits)
	defer vm.Close()
	global := func(key, v lua.LValue) {
		visit(key.String(), v)
		if front, ok := v.(*lua.LTable); ok && key.String() != "_G" {
			front.Metatable.(*lua.LTable).RawGetString("__index").(*lua.LTable).ForEach(func(field, v lua.LValue) {
				visit(key.String()+"."+field.String(), v)
			})
		}
	}
	vm.Globals.ForEach(global)
	vm.Globals.Metatable.(*lua.LTable).RawGetString("__index").(*lua.LTable).ForEach(global) // see engine.Library.Rare
}

// functions returns the sorted names of all functions available to scripts, such as "fail" and "state.get".
func functions() (names []string) {
	each(func(name string, v lua.LValue) {
		if v.Type() == lua.LTFunction {
			names = append(names, name)
		}
	})
	slices.Sort(names)
	return names
}

// TestFunctions checks that the function list covers the libraries, and that each listed name evaluates to a function in Lua.
func TestFunctions(t *testing.T) {
	names := functions()
	if !slices.IsSorted(names) || len(slices.Compact(slices.Clone(names))) != len(names) {
		t.Errorf("the names are unsorted or contain duplicates: %v", names)
	}
	for _, want := range []string{"fail", "json.array", "log.info", "pcall", "state.get", "string.format", "time.now"} {
		if !slices.Contains(names, want) {
			t.Errorf("%s is missing", want)
		}
	}
	for _, value := range []string{"json.null", "math.pi", "_G", "_VERSION"} {
		if slices.Contains(names, value) {
			t.Errorf("%s is listed but is not a function", value)
		}
	}
	var source strings.Builder
	for _, name := range names {
		source.WriteString("assert(type(_G." + name + ") == 'function', '" + name + "')\n")
	}
	load(t, source.String())
}
