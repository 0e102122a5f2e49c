//go:build slow || soak

package luahost

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestHostileScripts runs each attack in its own VM, and checks that it ends quickly with the expected limit error.
// Attacks that target a limit other than time get a generous time limit, so that they do not time out on a busy machine.
func TestHostileScripts(t *testing.T) {
	limits := DefaultLimits()
	limits.Steps, limits.Time = 10_000_000, testenv.Patience
	names := map[string]bool{}
	all, _ := hostileScripts(t)
	for _, s := range all {
		if names[s.Name] || len(s.Codes) == 0 {
			t.Errorf("%s is a duplicate or has no expected error codes", s.Name)
		}
		names[s.Name] = true
	}
	stride := testenv.Size(4, 1) // running all scripts takes about 40 s of CPU time
	for i := 0; i < len(all); i += stride {
		s := all[i]
		t.Run(s.Name, func(t *testing.T) {
			limits := limits
			if s.wants("time_limit") {
				limits.Time = time.Second
			}
			began := time.Now()
			var code string
			var err error
			if strings.HasPrefix(s.Name, "load_") && !s.wants("time_limit") {
				// LoadTime is a constant and cannot be raised. Use a fake clock, which stands still while the script computes,
				// so that the load does not time out on a busy machine.
				synctest.Test(t, func(*testing.T) { code, err = attack(s, limits) })
			} else {
				code, err = attack(s, limits)
			}
			took := time.Since(began)
			if !s.wants(code) {
				t.Errorf("ended with %q (%.200v), want %s", code, err, strings.Join(s.Codes, " or "))
			}
			if took > limits.Time+10*time.Second { // far longer than any attack should take
				t.Errorf("took %v", took)
			}
			t.Logf("%v %s", took.Round(time.Millisecond), code)
		})
	}
	if len(names) < 100 {
		t.Errorf("got %d attacks, want at least 100", len(names))
	}
}

// TestNearScripts checks that scripts that stay just below a default limit succeed. Only the time limit is raised.
func TestNearScripts(t *testing.T) {
	testenv.SkipIfRace(t)
	limits := DefaultLimits()
	limits.Time = testenv.Patience
	_, near := hostileScripts(t)
	for _, s := range near {
		t.Run(s.Name, func(t *testing.T) {
			began := time.Now()
			if _, err := attack(s, limits); err != nil {
				t.Errorf("ended with %v", err)
			}
			t.Logf("%v", time.Since(began).Round(time.Millisecond))
		})
	}
}

// TestHostileText checks that no string or table function escapes metering. Each Lua snippet must fail with the expected limit
// error soon after 50 ms or 1,000,000 steps, whether the snippet runs directly, in pcall or in a coroutine.
func TestHostileText(t *testing.T) {
	testenv.SkipIfRace(t)
	const a30 = `local a = ("a"):rep(30000) `
	type attack struct{ body, code string }
	for _, c := range []attack{
		// Patterns that backtrack.
		{a30 + `a:find(".-.-.-.-b")`, ""},
		{a30 + `a:find(".*.*.*.*b")`, ""},
		{a30 + `a:match("(a*)*(a*)(a*)(a*)b")`, ""},
		{a30 + `a:match("^(a+)(a+)(a+)(a+)%4b")`, ""},
		{a30 + `a:find(("a?"):rep(90) .. ("a"):rep(90) .. "b")`, ""},
		{a30 + `a:gsub("a-b", "")`, ""},
		{a30 + `a:gsub(".-.-.-$x", "")`, ""},
		{a30 + `for _ in a:gmatch("a*a*a*b") do end`, ""},
		{a30 + `a:gmatch(".-.-.-b")()`, ""},
		{a30 + `a:match("[^b]*[^c]*[^d]*b")`, ""},
		{a30 + `a:find("[%w%d%s]+[%w%d%s]+[%w%d%s]+!")`, ""},
		{a30 + `a:find("a+%f[b]a+%f[b]")`, ""},
		{`local s = ("x "):rep(30000) s:match(".-%s.-%s.-!")`, ""},
		{`local s = ("("):rep(30000) s:gsub("%b()", "")`, ""},
		{`local s = ("("):rep(30000) s:match(".-%b().-%b()")`, ""},
		{`local s = ("ab"):rep(30000) s:match("(.-)%1(.-)%2(.-)%3!")`, ""},
		{`local s = ("x"):rep(20000) s:match("(.*)%1!")`, ""},
		{`local s = ("x"):rep(3000) s:find("()()()(.-)()(.-)()(.-)!")`, ""},
		// Long patterns and sets.
		{a30 + `while true do a:find("[" .. ("b"):rep(100000) .. "]") end`, ""},
		{a30 + `a:match("[^" .. ("%d"):rep(50000) .. "]-!")`, ""},
		{a30 + `while true do a:gsub("%f[" .. ("b-c"):rep(30000) .. "]", "") end`, ""},
		{`local p = ("a"):rep(100000) while true do ("b"):find(p .. "%") end`, "script_failed"},
		{`local p = ("%a"):rep(100000) while true do ("b"):match(p) end`, ""},
		{`local p = ("[a]"):rep(30000) local s = ("a"):rep(30000) while true do s:match(p .. "b") end`, ""},
		{`local s, p = ("a"):rep(1000000), ("a"):rep(1000) .. "b" while true do s:find(p, 1, true) end`, ""},
		{`local s = ("ab"):rep(500000) while true do s:find("ba!", 1, true) end`, ""},
		// Growing strings.
		{`local s = ("x"):rep(6000) s:gsub("x", s)`, "memory_limit"},
		{`local s = ("x"):rep(3000) s:gsub(".*", ("%0"):rep(20000))`, "memory_limit"},
		{`local s = "x" while true do s = s:gsub(".", "%0%0%0%0") end`, "memory_limit"},
		{`local s = ("x"):rep(6000) s:gsub("", { [""] = s })`, "memory_limit"},
		{`local s = ("x"):rep(6000) s:gsub("x", function() return s end)`, "memory_limit"},
		{`local s = ("x"):rep(100000) string.format(("%s"):rep(400), unpack((function() local t = {} for i = 1, 400 do t[i] = s end ` +
			`return t end)()))`, "memory_limit"},
		{`local s = ("\0"):rep(12000000) string.format("%q", s)`, "memory_limit"},
		{`local s = ("é"):rep(2000000) while true do s:upper() end`, ""},
		{`local s = ("x"):rep(4000000) while true do s:reverse() end`, ""},
		{`local s = ("x"):rep(4000000) while true do s:sub(2) end`, ""},
		{`local s = ("x"):rep(4000000) while true do s:match(".*", 2) end`, ""},
		{`local f = ("%%"):rep(4000000) while true do f:format() end`, ""},
		{`local f = ("%99d"):rep(100000) while true do f:format(unpack({}, 1, 200)) end`, "script_failed"},
		// Functions that gsub calls.
		{`("aaa"):gsub("a", function() while true do end end)`, ""},
		{`local function f(s) return (s:gsub(".", f)) end f("x")`, "recursion_limit"},
		{`while true do pcall(string.gsub, "a", "a", error) end`, ""},
		{`("x"):rep(1000000):gsub("", function() end)`, ""},
		{`("x"):gsub("x", setmetatable({}, { __index = function() while true do end end }))`, ""},
		// Long numeric strings.
		{`local s = ("1"):rep(1000000) while true do tonumber(s) end`, ""},
		{`local s = ("0"):rep(1000000) while true do math.sin(s) end`, ""},
		{`local s = ("1"):rep(1000000) while true do pcall(error, s) end`, ""},
		// Tables.
		{`local t = {} for i = 1, 50000 do t[i] = 50000 - i end while true do table.sort(t, function(a, b) return a % 7 < b % 7 end) end`,
			""},
		{`local t = {} for i = 1, 5000 do t[i] = i end while true do table.sort(t, function() return true end) end`, ""},
		{`local s, t = ("x"):rep(100000), {} for i = 1, 100 do t[i] = s .. i end while true do table.sort(t) end`, ""},
		{`local t = {} for i = 1, 50000 do t[i] = i end while true do table.insert(t, 1, 0) table.remove(t, 1) end`, ""},
		{`local t = {} for i = 1, 50000 do t[i] = i end while true do unpack(t, 1, 60000) end`, ""},
		{`local t = {} for i = 1, 50000 do t["k" .. i] = i end for i = 1, 49999 do t["k" .. i] = nil end while true do next(t) end`, ""},
		{`local t = {} for i = 1, 50000 do t[i] = i end for i = 1, 49999 do t[i] = nil end while true do next(t) end`, ""},
		{`local t = {} for i = 1, 50000 do t[i] = i end for i = 50000, 2, -1 do t[i] = nil end while true do table.getn(t) end`, ""},
		{`local t = {} for i = 1, 50000 do t[i] = i end while true do select("#", unpack(t)) end`, ""},
		{`local t = {} for i = 1, 200 do t[i] = 65 end while true do string.char(unpack(t)) end`, ""},
	} {
		hostileText(t, c.body, c.code, 1_000_000, time.Minute)
		hostileText(t, c.body, c.code, 1<<60, 50*time.Millisecond)
		if c.code == "script_failed" { // pcall and resume would catch this error
			continue
		}
		hostileText(t, "pcall(function() "+c.body+" end) while true do end", c.code, 300_000, time.Minute)
		hostileText(t, "coroutine.resume(coroutine.create(function() "+c.body+" end)) while true do end", c.code, 300_000, time.Minute)
	}
}

// TestHostileSecrets checks that concatenated secrets count toward the limits just as strings do.
func TestHostileSecrets(t *testing.T) {
	for code, want := range map[string]string{
		`while true do s = s .. s end`:                                     "memory_limit",
		`while true do s = s .. "a" end`:                                   "step_limit",
		`s = s .. ("a"):rep(1e5) while true do all[#all + 1] = s .. 1 end`: "memory_limit",
		`for i = 1, 1e9 do all["k" .. i % 1e4] = s end while true do http.send{ url = "https://a.example", query = all } end`: "step_limit",
	} {
		vm := loadSecrets(t, `function GET() local s, all = env.secret("KEY"), {} `+code+` end`)
		if _, err := vm.Call(t.Context(), newFake(), request("GET")); err == nil || errs.From(err).CodeOf() != want {
			t.Errorf("%s: %v", code, err)
		}
	}
}

// attack runs a script's GET handler with the given limits, and returns the resulting error code and error.
func attack(s hostileScript, limits Limits) (code string, err error) {
	p, err := Compile([]byte(s.Source))
	if err == nil {
		var vm *VM
		if vm, err = p.NewVM(limits, nil); err == nil {
			defer vm.Close()
			_, err = vm.Call(context.Background(), &limitedObject{fakeObject: newFake()}, request("GET"))
		}
	}
	if err == nil {
		return "", nil
	}
	return errs.From(err).CodeOf(), err
}
