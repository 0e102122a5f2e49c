package luahost

import (
	"slices"
	"strings"
	"testing"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/internal/engine"
)

// each gives the name of each global, and of each field of a library.
func each(visit func(name string, v lua.LValue)) {
	vm := engine.New(environment(), DefaultLimits().Limits)
	defer vm.Close()
	vm.Globals.ForEach(func(key, v lua.LValue) {
		visit(key.String(), v)
		if front, ok := v.(*lua.LTable); ok && key.String() != "_G" {
			front.Metatable.(*lua.LTable).RawGetString("__index").(*lua.LTable).ForEach(func(field, v lua.LValue) {
				visit(key.String()+"."+field.String(), v)
			})
		}
	})
}

// functions names every function that the station gives to scripts, sorted: "fail", "state.get".
func functions() (names []string) {
	each(func(name string, v lua.LValue) {
		if v.Type() == lua.LTFunction {
			names = append(names, name)
		}
	})
	slices.Sort(names)
	return names
}

// TestFunctions holds the list against what a script finds: each name is a
// function there, and the libraries are all in it.
func TestFunctions(t *testing.T) {
	names := functions()
	if !slices.IsSorted(names) || len(slices.Compact(slices.Clone(names))) != len(names) {
		t.Errorf("not sorted, or a name stands twice: %v", names)
	}
	for _, want := range []string{"fail", "json.array", "log.info", "pcall", "state.get", "string.format", "time.now"} {
		if !slices.Contains(names, want) {
			t.Errorf("%s is missing", want)
		}
	}
	for _, value := range []string{"json.null", "math.pi", "_G", "_VERSION"} {
		if slices.Contains(names, value) {
			t.Errorf("%s is no function", value)
		}
	}
	var source strings.Builder
	for _, name := range names {
		source.WriteString("assert(type(_G." + name + ") == 'function', '" + name + "')\n")
	}
	load(t, source.String())
}
