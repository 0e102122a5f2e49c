package engine_test

import (
	"math"
	"strings"
	"testing"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/model"
)

// load returns a VM with effectively no limits. The VM's memory is measured only when the test requests a measurement.
func load(t *testing.T, source string) *luahost.VM {
	t.Helper()
	p, err := luahost.Compile([]byte(source))
	if err != nil {
		t.Fatal(err)
	}
	limits := luahost.DefaultLimits()
	limits.Memory, limits.Steps, limits.Time = math.MaxInt64/4, 1<<60, time.Hour
	vm, err := p.NewVM(limits, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(vm.Close)
	return vm
}

// unusedObject is a model.Object for scripts that never access their object.
type unusedObject struct{ model.Object }

func call(t *testing.T, vm *luahost.VM) {
	t.Helper()
	if _, err := vm.Call(t.Context(), unusedObject{}, model.Request{Call: model.Call{Method: "GET"}}); err != nil {
		t.Fatal(err)
	}
}

// TestCharges checks that each kind of allocation is charged, on top of the fixed charge per instruction.
func TestCharges(t *testing.T) {
	const n = 10_000
	for body, each := range map[string]int64{
		"local r = {}":                      engine.TableBytes,
		"local r = { nil, nil, nil }":       engine.TableBytes + 3*16,
		"local f = function() return i end": engine.FunctionBytes + 8 + engine.UpvalueBytes,
		"kept[-i] = true":                   engine.KeyBytes,
		"rawset(kept, -i, true)":            engine.KeyBytes,
		"kept[i] = true":                    16,
		"table.insert(kept, true)":          16,
		"table.insert(kept, 1, true)":       16,
		"local s = i .. 'n'":                2 * engine.BoxBytes,
		"local s = ('x'):rep(100)":          100,
		"local s = text:sub(2)":             99,
		"local s = text:upper()":            100,
		"local s = ('%s'):format(text)":     100,
		"local s = ('%q'):format(text)":     102,
		"local s = ('%1s'):format(text)":    100,
		"local s = json.encode(text)":       100,
		"local s = json.decode(quoted)":     200,
		"pcall(error, text)":                100,
	} {
		vm := load(t,
			"local kept, text = {}, ('x'):rep(100) local quoted = '\"' .. text .. '\"' function GET() for i = 1, 10000 do "+body+" end end")
		vm.Forget()
		call(t, vm)
		if all, instructions := vm.Charged(); all-instructions < n*each {
			t.Errorf("%s: %d bytes each, want %d", body, (all-instructions)/n, each)
		}
	}
}

// TestReachable checks that a 1 MiB string is counted exactly once, wherever the script keeps it.
func TestReachable(t *testing.T) {
	for name, source := range map[string]string{
		"global":                "kept = S()",
		"item":                  "kept = { S() }",
		"named field":           "kept = { x = S() }",
		"field":                 "kept = { [true] = S() }",
		"key":                   "kept = { [S()] = 1 }",
		"deleted key":           "kept = { [S()] = 1 } for k in pairs(kept) do kept[k] = nil end",
		"metatable":             "kept = setmetatable({}, { S() })",
		"upvalue":               "local s = S() function kept() return s end",
		"upvalue of an upvalue": "local s = S() local function f() return s end function kept() return f end",
		"wrapped coroutine":     "kept = coroutine.wrap(function() local s = S() coroutine.yield() return s end) kept()",
		"unstarted coroutine":   "local s = S() kept = coroutine.create(function() return s end)",
		"stack of a coroutine": "local f coroutine.wrap(function() local s, x = S(), 1 f = function() return x end coroutine.yield() " +
			"return s end)() function kept() return f end",
		"twice":       "local s = S() kept = { s, s, { s }, [s] = s }",
		"table twice": "local s = { S() } kept = { s, s, { s }, [s] = s }",
	} {
		vm := load(t, "local function S() return ('x'):rep(2 ^ 20) end "+source)
		if n := vm.Measure(); n < 1<<20 || n > 1<<20+150<<10 {
			t.Errorf("%s: got %d bytes, want about 1 MiB", name, n)
		}
	}
	vm := load(t, "kept = {}")
	before := vm.Measure()
	userdata := &lua.LUserData{Value: lua.LString(strings.Repeat("x", 1<<20)), Metatable: lua.LNil}
	vm.Globals.RawGetString("kept").(*lua.LTable).RawSetInt(1, userdata)
	vm.Kept = append(vm.Kept, lua.LString(strings.Repeat("x", 1<<20)))
	if n := vm.Measure() - before; n < 2<<20 || n > 2<<20+4<<10 {
		t.Errorf("userdata and kept value of 1 MiB each: got %d bytes, want about 2 MiB", n)
	}
}

// TestSharedIsFree checks that values shared by all VMs do not count toward any VM's memory usage.
func TestSharedIsFree(t *testing.T) {
	empty := load(t, "").Measure()
	all := load(t, `kept = { string, table, math, state, log, json, time, print, json.null, pcall, string.rep }`).Measure()
	if all-empty > 1<<10 {
		t.Errorf("references to the libraries count %d bytes", all-empty)
	}
}
