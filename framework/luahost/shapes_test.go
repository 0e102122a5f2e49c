package luahost

import (
	"testing"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
)

// TestSharedKeysAreIndependent checks that a change to one table is invisible in another table that shares its keys.
func TestSharedKeysAreIndependent(t *testing.T) {
	const keys = `local function keys(t) local all = {} for k in pairs(t) do all[#all + 1] = tostring(k) end return table.concat(all) end `
	for change, changed := range map[string]string{
		"a.z = 1":                   "xyz",
		"a[('z'):lower()] = 1":      "xyz",
		"a[true] = 1":               "xytrue",
		"a[-1] = 1":                 "xy-1",
		"rawset(a, 'z', 1)":         "xyz",
		"a.x = nil":                 "y",
		"a.x = nil a.x = 1":         "xy",
		"setmetatable(a, {}).z = 1": "xyz",
		"setmetatable({}, { __newindex = a }).z = 1": "xyz",
	} {
		for _, create := range []string{"{ x = 1, y = 2 }", "state.get('r')"} {
			want(t, newFake(), keys+"state.set('r', { x = 1, y = 2 }) local a, b = "+create+", "+create+" "+change+
				" b.w = 1 b.z = 1 return keys(a) .. ' ' .. keys(b) .. ' ' .. keys("+create+")", changed+" xywz xy")
		}
	}
}

// TestLibrariesKeepSharedKeys passes a record to every library function, in each position. A function that adds a key to its argument
// without engine.AddKey would also add it to the index of the other tables.
func TestLibrariesKeepSharedKeys(t *testing.T) {
	probe := load(t, "")
	var functions []string
	probe.Globals.ForEach(func(name, v lua.LValue) {
		if v.Type() == lua.LTFunction && name.String() != "embed" && name.String() != "require" { // these two are not values
			functions = append(functions, name.String())
		}
		if library, ok := v.(*lua.LTable); ok && environment().Shared()[library] {
			members := library.Metatable.(*lua.LTable).RawGetString("__index").(*lua.LTable)
			members.ForEach(func(member, _ lua.LValue) { functions = append(functions, name.String()+"['"+member.String()+"']") })
		}
	})
	if len(functions) < 100 {
		t.Fatalf("found only %d functions", len(functions))
	}
	for _, function := range functions {
		for _, arguments := range []string{"r", "r, 'k', 1", "r, -1, 1", "'k', r", "'k', 'k', r", "'k', { r }"} {
			vm := load(t, "kept = {} function GET() kept[1] = { x = 1 } local r = { x = 1 } pcall("+function+", "+arguments+") end")
			func() {
				defer func() { _ = recover() }() // the fake object does not support every library
				_, _ = vm.Call(t.Context(), newFake(), request("GET"))
			}()
			other := luavalue.Internals(engine.Array(vm.Globals.RawGetString("kept").(*lua.LTable))[0].(*lua.LTable))
			if other.Shape() == nil || len(other.K2i) != 1 {
				t.Errorf("%s(%s) changed the keys of another table to %v", function, arguments, other.K2i)
			}
			vm.Close()
		}
	}
}

// TestShapesAreBounded checks that records with ever new keys neither grow a VM nor keep later records from sharing their keys.
func TestShapesAreBounded(t *testing.T) {
	vm := load(t, `kept = {}
		function GET()
			for i = 1, 100 do
				local n = state.incr("n")
				state.set("r", { ["a" .. n] = 1, ["b" .. n] = 2, ["c" .. n] = 3 })
				state.get("r")
			end
		end
		function PUT() kept[1] = { x = 1 } end`)
	o, fresh := newFake(), vm.Size()
	for _, method := range []string{"GET", "GET", "GET", "GET", "PUT"} {
		if _, err := vm.Call(t.Context(), o, request(method)); err != nil {
			t.Fatal(err)
		}
	}
	record := vm.Globals.RawGetString("kept").(*lua.LTable).RawGetInt(1).(*lua.LTable)
	if luavalue.Internals(record).Shape() == nil || vm.Size() > fresh+8<<10 {
		t.Errorf("the VM grew from %d to %d bytes, and the record's shape is %v", fresh, vm.Size(), luavalue.Internals(record).Shape())
	}
}
