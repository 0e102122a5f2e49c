package luahost

import (
	"context"
	"strings"
	"testing"
	"time"
	"unsafe"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestPattern(t *testing.T) {
	for _, c := range []struct{ body, want string }{
		// Lua 5.1 features that gopher-lua lacks or implements differently.
		{`return { ("THE (quick) fox"):find("%f[%a]%a+%f[%A]") }`, "[1,3]"},
		{`return (("the fox"):gsub("%f[%w]%w+", string.upper))`, "THE FOX"},
		{`return { ("abc"):find("", 3) }`, "[3,2]"},
		{`return { ("abc"):find("", 4) }`, "[4,3]"},
		{`return { tostring(("abc"):find("", 5)), tostring(("abc"):find("c", 9, true)) }`, `["nil","nil"]`},
		{`return { tostring(("abc"):match("x")), select("#", ("abc"):match("x")) }`, `["nil",1]`},
		{`return { ("aaa"):gsub("a", "b", 0) }`, `["aaa",0]`},
		{`return { ("aaa"):gsub("a", "b", -1) }`, `["aaa",0]`},
		{`return { ("aaa"):gsub("a", 1) }`, `["111",3]`},
		{`return { ("a-b"):find("[%w-_]+") }`, "[1,3]"},
		{`return tostring(("aa"):find("()a%1"))`, "nil"},
		{`local next = ("a1b2"):gmatch("(%a)(%d)") local a, b = next() return { a, b, next() }`, `["a","1","b","2"]`},
		{`return (("\0x\0"):gsub("%z", "0"))`, "0x0"},
		{`return { ("abc"):byte(), ("abc"):byte(-1), ("abc"):byte(2, 3) }`, "[97,99,98,99]"},
		{`return { select("#", ("abc"):byte(4)), select("#", (""):byte()), select("#", ("abc"):byte(0)), ("abc"):byte(-9, 1) }`,
			"[0,0,0,97]"},
		{`return { ("abc"):sub(2), ("abc"):sub(-2, -2), ("abc"):sub(0, 9), ("abc"):sub(3, 2), ("abc"):sub(-9) }`,
			`["bc","b","abc","","abc"]`},
		{`return { ("abc"):sub(-math.huge), ("abc"):find("b", -math.huge) }`, `["abc",2,2]`},
		{`return { ("Größe"):upper(), ("ÉA"):lower(), ("ab"):reverse(), string.char(104, 105), string.char() }`,
			`["GRÖßE","éa","ba","hi",""]`},
		{`return ("\255É\195"):lower() == "\255é\195"`, "true"},
		{`return ("x"):format() .. ("%5c|%-3c|%c"):format(65, 66, 255):sub(1, 10)`, "x    A|B  |"},
		// Many matches, long strings.
		{`return { #("x"):rep(100000):gsub("x", "yz"), select(2, ("a b "):rep(1000):gsub("%s+", "")) }`, "[200000,2000]"},
		{`return #("x"):rep(100000):match("^(.-)$")`, "100000"},
		{`return ("("):rep(32) == ("("):rep(32):match(("("):rep(31) .. "(.)" .. (")"):rep(31) .. "?.*") and 1 or 0`, "0"},
		{`return select("#", ("x"):find(("()"):rep(32)))`, "34"},
		{`return #("a"):rep(90):match(("a?"):rep(90))`, "90"},
	} {
		want(t, newFake(), c.body, c.want)
	}
}

func TestPatternErrors(t *testing.T) {
	for pattern, text := range map[string]string{
		"%": "malformed pattern (ends with '%')", "a%": "malformed pattern (ends with '%')", "[a": "malformed pattern (missing ']')",
		"[": "malformed pattern (missing ']')", "[]": "malformed pattern (missing ']')", "[^]": "malformed pattern (missing ']')",
		"[a%": "malformed pattern (missing ']')", "[%]": "malformed pattern (missing ']')", "(a": "unfinished capture",
		"(": "unfinished capture", "a)": "invalid pattern capture", "(a))": "invalid pattern capture", "%1": "invalid capture index",
		"%0": "invalid capture index", "(a%1)": "invalid capture index", "(a)%2": "invalid capture index",
		"%b": "missing arguments to '%b'", "%bx": "missing arguments to '%b'", "%f": "missing '[' after '%f'",
		"%fa": "missing '[' after '%f'", "%f[a": "malformed pattern (missing ']')", strings.Repeat("()", 33): "too many captures",
	} {
		for _, f := range []string{
			"string.find('', %q)", "string.match('zzz', %q)", "string.gmatch('zzz', %q)", "string.gsub('', %q, '')",
		} {
			_ = wantError(t, newFake(), strings.Replace(f, "%q", literal(pattern), 1), errs.Script, "script.lua:1: ")
			_ = wantError(t, newFake(), strings.Replace(f, "%q", literal(pattern), 1), errs.Script, text)
		}
	}
	for body, text := range map[string]string{
		`("a"):gsub("a", "%1%2")`:                             "invalid capture index %2 in the replacement",
		`("a"):gsub("a", { a = {} })`:                         "invalid replacement value (a table)",
		`("a"):gsub("a", function() return true end)`:         "invalid replacement value (a boolean)",
		`("a"):gsub("a")`:                                     "string, number, table or function expected, got nil",
		`("a"):gsub("a", true)`:                               "string, number, table or function expected, got boolean",
		`("a"):gsub("a", function() error("mine") end)`:       "script.lua:1: mine",
		`string.find()`:                                       "bad argument #1 to find (string expected, got nil)",
		`("a"):rep(300):match(("a?"):rep(300))`:               "pattern too complex",
		`local s = ("a"):rep(50) s:gsub(("a-"):rep(300), "")`: "pattern too complex",
		`next({}, "x")`:                                       "invalid key to 'next'",
		`table.sort({ 1, "x" })`:                              "attempt to compare",
		`table.sort({ 1, 2 }, 5)`:                             "function expected, got number",
	} {
		_ = wantError(t, newFake(), body, errs.Script, text)
	}
}

// hostileText checks that body fails by hitting the given step or time limit, or with the given error code. A busy machine
// can delay any run, so the test fails only after three consecutive overruns.
func hostileText(t *testing.T, body, code string, steps int64, limit time.Duration) {
	t.Helper()
	late := testenv.Size(slack, 500*time.Millisecond) // only the soak run may assume an idle machine
	l, by := DefaultLimits(), "step_limit"
	l.Steps, l.Time = steps, limit
	if limit < time.Second {
		by = "time_limit"
	}
	for tries := 1; ; tries++ {
		vm := loadWith(t, "function GET() "+body+" end", l)
		began := time.Now()
		_, err := vm.Call(context.Background(), newFake(), request("GET"))
		took, e := time.Since(began), errs.From(err)
		switch {
		case e == nil:
			t.Errorf("%s: no error, want %s", body, by)
		case e.CodeOf() != by && e.CodeOf() != code:
			t.Errorf("%s: %v (%s), want %s %s", body, e, e.CodeOf(), by, code)
		case by == "time_limit" && took > limit+late:
			if tries < 3 {
				continue
			}
			t.Errorf("%s: ended after %s, the deadline was %s", body, took, limit)
		}
		return
	}
}

// TestSubstringsAreCopies checks that a substring does not keep the original string alive, and that memory accounting can see
// the strings that an iterator retains.
func TestSubstringsAreCopies(t *testing.T) {
	vm := load(t, "")
	vm.StartCall(t.Context(), nil)
	L, text := vm.State, strings.Repeat("some text ", 1000)
	run := func(fn lua.LValue, args ...lua.LValue) lua.LValue {
		if err := L.CallByParam(lua.P{Fn: fn, NRet: 1, Protect: true}, args...); err != nil {
			t.Fatal(err)
		}
		defer L.Pop(1)
		return L.Get(-1)
	}
	function := func(name string) lua.LValue { return L.GetField(vm.Globals.RawGetString("string"), name) }
	within := func(v lua.LValue) bool {
		s, start := uintptr(unsafe.Pointer(unsafe.StringData(v.String()))), uintptr(unsafe.Pointer(unsafe.StringData(text)))
		return s >= start && s < start+uintptr(len(text))
	}
	subject := lua.LString(text)
	iterator, ok := run(function("gmatch"), subject, lua.LString("%a+")).(*lua.LFunction)
	if !ok || len(iterator.Upvalues) != 2 || iterator.Upvalues[0].Value() != subject || iterator.Upvalues[1].Value() != lua.LString("%a+") {
		t.Fatalf("the iterator has the upvalues %v", iterator.Upvalues)
	}
	for name, v := range map[string]lua.LValue{
		"sub": run(function("sub"), subject, lua.LNumber(3), lua.LNumber(9)), "match": run(function("match"), subject, lua.LString("%a+")),
		"gmatch": run(iterator), "gsub": run(function("gsub"), subject, lua.LString(".*"), lua.LString("")),
		"one byte": run(function("sub"), subject, lua.LNumber(5), lua.LNumber(5)),
	} {
		if within(v) {
			t.Errorf("%s returned %q, which shares memory with its input", name, v)
		}
	}
	if !within(run(function("sub"), subject, lua.LNumber(1))) {
		t.Error("sub copied the entire string")
	}
}

// TestCancelDuringMatch checks that the kernel can cancel a call in the middle of a pattern match.
func TestCancelDuringMatch(t *testing.T) {
	vm := loadWith(t, `function GET() pcall(string.find, ("a"):rep(30000), ".-.-.-.-b") end`, noStepLimit())
	ctx, cancel := context.WithCancelCause(t.Context())
	r := request("GET")
	r.Yield = func() { cancel(errs.New(errs.Busy, "enough", "")) }
	if _, err := vm.Call(ctx, newFake(), r); errs.From(err) == nil || errs.From(err).Code != "enough" {
		t.Errorf("got %v", err)
	}
}

func TestTables(t *testing.T) {
	for _, c := range []struct{ body, want string }{
		{`local t = { 3, 1, 2 } table.sort(t) return t`, "[1,2,3]"},
		{`local t = { "b", "a", "B" } table.sort(t) return t`, `["B","a","b"]`},
		{`local t = { 3, 1, 2 } table.sort(t, function(a, b) return a > b end) return t`, "[3,2,1]"},
		{`local t = { 3, 1, 2 } t[3] = nil table.sort(t) return t`, "[1,3]"},
		{`local t = { 3, 1, 2 } pcall(table.sort, t, error) return t`, "[3,1,2]"},
		{`local t = { 3, 1, 2 } table.sort(t, function(a, b) table.remove(t) return a < b end) return t`, "[1,2,3]"},
		{`local t = { 3, 1, 2, 5, 4 } table.sort(t, function(a, b) table.remove(t, 1) return a < b end) return t`, "[1,2,3,4,5]"},
		{`local t, n = { 5, 4, 3, 2, 1 }, 0 pcall(table.sort, t, function(a, b) n = n + 1 if n > 3 then error("x") end ` +
			`return a < b end) return t`, "[5,4,3,2,1]"},
		{`local m = { __lt = function(a, b) return a.n < b.n end }
			local t = {} for i, n in ipairs{ 3, 1, 2 } do t[i] = setmetatable({ n = n }, m) end
			table.sort(t) return { t[1].n, t[2].n, t[3].n }`, "[1,2,3]"},
		{`local t = {} for i = 1, 1000 do t[i] = (i * 7919) % 1000 end table.sort(t, function() return true end) return #t`, "1000"},
		{`local t = { 1, 2, 3 } t[3] = nil return { table.remove(t), #t }`, "[2,1]"},
		{`local t = { 1, 2, 3 } return { table.remove(t, 1), t[1], t[2], #t, tostring(table.remove(t, 0)), ` +
			`tostring(table.remove(t, 3)), #t }`, `[1,2,3,2,"nil","nil",2]`},
		{`local t = { 1, 2, 3, 4 } t[4] = nil t[3] = nil table.insert(t, 9) return { #t, t[3] }`, "[3,9]"},
		{`local t = { 1, 2 } table.insert(t, 1, 0) table.insert(t, 4, 3) return t`, "[0,1,2,3]"},
		{`local t = { 1, 2, 3 } t[3] = nil return { table.getn(t), table.maxn(t), (unpack(t)), select("#", unpack(t)), select("#", ` +
			`unpack(t, 1, 5)) }`, "[2,2,1,2,5]"},
		{`local t, n = { 1, nil, 3, x = 4, y = 5 }, 0 t.x = nil for k, v in pairs(t) do n = n + v end return n`, "9"},
		{`local t = { 1, 2, 3, x = 4 } local seen = {} for k in pairs(t) do seen[#seen + 1] = tostring(k) t[k] = nil end ` +
			`return { #seen, tostring(next(t)) }`, `[4,"nil"]`},
		{`local t = { [0] = "a", [-1] = "b", [1.5] = "c" } local n = 0 for k, v in pairs(t) do n = n + 1 end return n`, "3"},
		{`return { select(-1, "a", "b"), select(2, "a", "b"), math.max(1, 5, 3), tostring(next({})) }`, `["b","b",5,"nil"]`},
	} {
		want(t, newFake(), c.body, c.want)
	}
}

// BenchmarkPattern compares typical pattern calls with those of plain gopher-lua.
func BenchmarkPattern(b *testing.B) {
	for _, c := range []struct{ name, body string }{
		{"find-plain", `return (string.find(text, "lazy", 1, true))`},
		{"find-class", `return (string.find(text, "%d+"))`},
		{"match-trim", `return (string.match("  trim me, please  ", "^%s*(.-)%s*$"))`},
		{"match-date", `return (string.match("2024-01-31T10:20:30Z", "^(%d+)-(%d+)-(%d+)"))`},
		{"gmatch-words", `local n = 0 for w in string.gmatch(text, "[%w_]+") do n = n + #w end return n`},
		{"gsub-string", `return (string.gsub(text, "o", "0"))`},
		{"gsub-escape", `return (string.gsub(text, "[<>&]", { ["<"] = "&lt;", [">"] = "&gt;", ["&"] = "&amp;" }))`},
		{"gsub-function", `return (string.gsub(text, "%a+", function(w) return w end))`},
		{"backtrack", `return (string.find(text, ".-.-!"))`},
		{"sub-bytes", `local n = 0 for i = 1, #text do if string.sub(text, i, i) == "o" then n = n + 1 end end return n`},
	} {
		benchmarkBoth(b, c.name, `local text = ("the quick brown fox <jumps> over the lazy dog & 1 cat\n"):rep(4)
			function GET() `+c.body+` end`)
	}
}
