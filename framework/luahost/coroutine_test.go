package luahost

import (
	"fmt"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// TestYields checks how a coroutine resumes after a yield, for different numbers of passed and expected values. The
// expected results come from Lua 5.1.
func TestYields(t *testing.T) {
	for _, c := range []struct{ body, want string }{
		{`return yield(...)`, "true 1 2 | true 3 4 5 |"},
		{`return yield(yield())`, "true | true 3 4 5 | true |"},
		{`local a, b = yield(yield()) return a, b`, "true | true 3 4 5 | true nil nil |"},
		{`local a, b, c, d = yield() return a, b, c, d`, "true | true 3 4 5 nil |"},
		{`return (yield())`, "true | true 3 |"},
		{`local x = 0 local a = yield() local y = 6 return x, a, y`, "true | true 0 3 6 |"},
		{`yield() return #{ yield(), yield(), 7 }`, "true | true | true | true 3 |"},
		{`yield() return 'a', yield(), 'b'`, "true | true | true a nil b |"},
		{`local function f(n) if n == 0 then return yield() end return f(n - 1) end return f(3)`, "true | true 3 4 5 |"},
		{`local function f(n) if n == 0 then return yield() end return f(n - 1) end local a, b, c, d = f(3) return a, b, c, d`,
			"true | true 3 4 5 nil |"},
		{`return setmetatable({}, { __call = yield, __tostring = function() return 'o' end })()`, "true o | true 3 4 5 |"},
		{`return setmetatable({}, { __call = function(_, ...) return yield(...) end })(8)`, "true 8 | true 3 4 5 |"},
		{`local n = 0 local function f() n = n + 1 return n end yield(f()) return yield(f(), n)`, "true 1 | true 2 2 | true |"},
		{`local g = coroutine.wrap(function() local a, b = yield() return a, b end) g() return g()`,
			"true nil nil | false cannot resume dead coroutine |"},
		{`while yield() do end return 'end'`, "true | true | true end |"},
		{`yield() return string.gsub('xax', 'a', 'b')`, "true | true xbx 1 |"},
		{`yield() return error('x', 0)`, "true | false x |"},
	} {
		want(t, newFake(), fmt.Sprintf(`local yield, out = coroutine.yield, {}
		local function note(...)
			for i = 1, select('#', ...) do out[#out + 1] = tostring((select(i, ...))) end
			out[#out + 1] = '|'
		end
		local c = coroutine.create(function(...) %s end)
		note(coroutine.resume(c, 1, 2)) note(coroutine.resume(c, 3, 4, 5))
		while coroutine.status(c) ~= 'dead' do note(coroutine.resume(c)) end
		return table.concat(out, ' ')`, c.body), c.want)
	}
	want(t, newFake(),
		"local c = coroutine.create(function() table.sort({ 1, {} }) end) coroutine.resume(c) local _, e = coroutine.resume(c, 1) return e",
		"cannot resume dead coroutine")
	_ = wantError(t, newFake(), "local f = coroutine.wrap(function() end) f() f()", errs.Script, "cannot resume dead coroutine")
}
