package luahost

import (
	"fmt"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// TestBuiltInEnvironments checks that scripts can neither change nor see the environment of a Go function, which all VMs share.
func TestBuiltInEnvironments(t *testing.T) {
	for _, fn := range []string{"print", "string.rep", "(pairs{})", "(ipairs{})", "('a'):gmatch('.')", "coroutine.wrap(GET)", "0"} {
		_ = wantError(t, newFake(), "setfenv("+fn+", {})", errs.Script, "cannot change the environment of a built-in function")
		want(t, newFake(), "return { getfenv("+fn+") == _G }", "[true]")
	}
	want(t, newFake(), "return { (pcall(setfenv, 1, {})), select(2, pcall(getfenv, 1)) == _G }", "[false,true]") // level 1 is pcall
	for _, body := range []string{
		"getfenv(-1)", "getfenv(2)", "setfenv(1e9, {})", "coroutine.wrap(function() setfenv(2, {}) end)()",
		"local function f() setfenv(2, {}) end local function g() return f() end g()",
	} {
		_ = wantError(t, newFake(), body, errs.Script, "invalid level")
	}
}

// TestEnvironmentsKeepTheRules checks that an environment is no way around read-only tables or shared keys.
func TestEnvironmentsKeepTheRules(t *testing.T) {
	for body, message := range map[string]string{
		"setfenv(1, string) x = 1":                                    "read-only",
		"setfenv(1, state) get = 1":                                   "read-only",
		"getfenv(1).x = 1":                                            "assigned after the script loaded",
		"setfenv(1, setmetatable({}, { __newindex = _G })) x = 1":     "assigned after the script loaded",
		"setfenv(1, setmetatable({}, { __index = 5 })) return x":      "attempt to index a number value",
		"setfenv(1, setmetatable({}, { __newindex = true })) x = nil": "attempt to index a boolean value",
	} {
		_ = wantError(t, newFake(), body, errs.Script, message)
	}
	want(t, newFake(), `local all = {} for i = 1, 50 do all[i] = { a = i, b = i } end
		setfenv(function() c = 1 end, all[40])()
		all[41].d, all[42].c = 1, 1
		local counts = {}
		for i = 39, 42 do local n = 0 for _ in pairs(all[i]) do n = n + 1 end counts[#counts + 1] = n end
		return counts`, "[2,3,3,3]")
}

// TestDebugGetmetatable checks that debug.getmetatable does not reveal a protected metatable.
func TestDebugGetmetatable(t *testing.T) {
	for _, v := range []string{"''", "_G", "string", "state", "json.null", "json.array()", "call", "call.headers", "print"} {
		want(t, newFake(), "return { not debug.getmetatable("+v+") }", "[true]")
	}
	want(t, newFake(), "local m = {} return { debug.getmetatable(setmetatable({}, m)) == m }", "[true]")
}

// TestAdditions checks what a script can add to the shared tables, and that no other VM sees it.
func TestAdditions(t *testing.T) {
	const probe = `function GET() return { tostring(string.a), tostring(("").b), tostring(table.a), tostring(rawget(_G, "g")),
		(pcall(rawset, string, "c", 1)), (pcall(rawset, _G, "g", 2)), (pcall(function() string.a = 2 end)) } end`
	before := load(t, probe)
	adding := load(t, "string.a = 1 rawset(string, 'b', 2) rawset(_G, 'g', 3) "+probe)
	const unchanged = `["nil","nil","nil","nil",false,false,false]`
	for vm, want := range map[*VM]string{adding: `["1","2","nil","3",false,false,false]`, before: unchanged, load(t, probe): unchanged} {
		for range 2 {
			if r, err := vm.Call(t.Context(), newFake(), request("GET")); err != nil || string(r.Body) != want {
				t.Errorf("got %s, %v; want %s", r.Body, err, want)
			}
		}
	}
	for _, source := range []string{
		"string.rep = print", "string.rep = nil", "rawset(table, 'insert', print)", "math.pi = 3", "string[1] = 1",
		"table.insert(string, 1)", "state.x = 1", "rawset(os, 'execute', print)", "package.config = ''", "rawset(string, nil, 1)",
	} {
		p, err := Compile([]byte(source))
		if err == nil {
			_, err = p.NewVM(testLimits(), nil)
		}
		if err == nil || !strings.Contains(err.Error(), "read-only") {
			t.Errorf("%s: got %v, want a read-only error", source, err)
		}
	}
}

// TestRareGlobals checks that the globals that VMs share through a metatable behave like the others.
func TestRareGlobals(t *testing.T) {
	vm := load(t, "os, package = 1, 2 rawset(_G, 'io', 3) function GET() return { os, package, io, rawget(_G, 'setfenv') == setfenv } end")
	if r, err := vm.Call(t.Context(), newFake(), request("GET")); err != nil || string(r.Body) != "[1,2,3,true]" {
		t.Errorf("got %s, %v", r.Body, err)
	}
	want(t, newFake(), "return { type(os), type(io), (pcall(function() os = 1 end)), rawget(_G, nil) }", `["table","table",false]`)
}

// TestLibraryFeaturesAreMetered checks that environments, added members and os.date count toward the limits.
func TestLibraryFeaturesAreMetered(t *testing.T) {
	var assignments strings.Builder
	for i := range 200 {
		fmt.Fprintf(&assignments, "g%d = true ", i)
	}
	limits := testLimits()
	limits.Memory, limits.Steps = 2<<20, 500_000
	for _, c := range []struct{ top, body, code string }{
		{"", "local all = {} for i = 1, 100 do all[i] = setfenv(function() end, { ('x'):rep(1e5) .. i }) end", "memory_limit"},
		{"for i = 1, 100 do string['m' .. i] = {} end", "for i = 1, 100 do string['m' .. i][1] = ('x'):rep(1e5) .. i end", "memory_limit"},
		{"rawset(_G, 'all', {})", "for i = 1, 100 do all[i] = ('x'):rep(1e5) .. i end", "memory_limit"},
		{"local function f() " + assignments.String() + "end",
			"local all = {} for i = 1, 500 do all[i] = {} setfenv(f, all[i])() end", "memory_limit"},
		{"", "os.date(('%c'):rep(1e5))", "memory_limit"},
		{"", "local layout = ('%c'):rep(1000) for i = 1, 1000 do os.date(layout) end", "step_limit"},
	} {
		vm := loadWith(t, c.top+" function GET() "+c.body+" end", limits)
		if _, err := vm.Call(t.Context(), newFake(), request("GET")); err == nil || errs.From(err).CodeOf() != c.code {
			t.Errorf("%s: got %v, want %s", c.body, err, c.code)
		}
	}
}

func TestOSErrors(t *testing.T) {
	for body, message := range map[string]string{
		"os.time{ year = 2024, month = 1 }":           "field 'day' missing",
		"os.time{ year = 1e300, month = 1, day = 1 }": "field 'year' is out of range",
		"os.date('%Y', 0/0)":                          "outside the years 0 to 9999",
	} {
		_ = wantError(t, newFake(), body, errs.Script, message)
	}
}
