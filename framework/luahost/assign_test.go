package luahost

import (
	"fmt"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// TestAssignments checks that an assignment evaluates all values before writing to any target. The expected results
// come from Lua 5.1.
func TestAssignments(t *testing.T) {
	for _, c := range []struct{ body, want string }{
		{"a, b = b, a return a, b, c", "2 1 3"},
		{"a, b, c = c, a, b return a, b, c", "3 1 2"},
		{"a, b = b, a + b return a, b, c", "2 3 3"},
		{"a, b = 5 return a, b, c", "5 nil 3"},
		{"a = b, f() return a, b, c", "2 2 3"},
		{"a, b = 7, f() return a, b, c", "7 101 3"},
		{"a, b, c = f() return a, b, c", "101 2 nil"},
		{"a, b = f(), a return a, b, c", "101 101 3"},
		{"a, a = 8, 9 return a, b, c", "8 2 3"},
		{"t.x, t.y = a, f() return t.x, t.y, a", "1 101 101"},
		{"a, t[a] = a + 1, 20 return a, t[1], t[2]", "2 20 12"},
		{"t[a], a = 20, a + 1 return a, t[1], t[2]", "2 20 12"},
		{"t, t.x = { x = 5 }, 6 return t.x, old.x, t == old", "5 6 false"},
		{"t.x, t = t, t.x return t, old.x == old", "13 true nil"},
		{"t[1], t[2] = t[2], t[1] return t[1], t[2]", "12 11 nil"},
		{"for i = 1, 3 do a, b = b, a + b end return a, b, c", "5 8 3"},
		{"while a < 9 do a, b = b, a + b end return a, b, c", "13 21 3"},
		{"pcall(function() a, b = 7, error() end) return a, b, c", "1 2 3"},
		{"a, b, c = ... return c, b, a", "nil nil 9"},
		{"G, a = a, G return G, a, b", "1 4 2"},
		{"a, G, t.x, b = 5, a, b, G return a, G, b", "5 1 4"},
		{"a = not b and 1 return a", "false nil nil"},
		{"a = not b or 1 return a", "1 nil nil"},
		{"a = t.y and 1 return a", "nil nil nil"},
		{"a = t.y or 1 return a", "1 nil nil"},
		{"a = g(nil) and 1 return a", "nil nil nil"},
		{"a = a and t.y return a", "nil nil nil"},
		{"a = t.y and 1 or nil return a", "nil nil nil"},
		{"p, q = q, p return p, q", "8 7 nil"},
		{"q = (g(p, 1)) return q, a, b", "7 1 2"},
		{"q = g(p) return q, a, b", "7 1 2"},
		{"q = q and (g(q, p)) return q, a, b", "8 1 2"},
		{"q = not q and p return q, a, b", "false 1 2"},
	} {
		want(t, newFake(), fmt.Sprintf(`local G = 4
		local function run(p, q, ...)
			local a, b, c, t = 1, 2, 3, { 11, 12, x = 13 }
			local old, g, f = t, function(...) return ... end, function() a = a + 100 return a, b end
			%s
		end
		local r = { run(7, 8, 9) }
		return tostring(r[1]) .. ' ' .. tostring(r[2]) .. ' ' .. tostring(r[3])`, c.body), c.want)
	}
	if err := wantError(t, newFake(), "local a, t = 1\na, t.x =\n2,\n3", errs.Script, "script.lua:2: "); err.Line != 2 {
		t.Errorf("got line %d, want 2", err.Line)
	}
	if err := wantError(t, newFake(), "local a, b, t\na, b =\n2,\nt.x", errs.Script, "script.lua:4: "); err.Line != 4 {
		t.Errorf("got line %d, want 4", err.Line)
	}
}

// TestForValues checks that a generic for loop takes three values from its expression list, regardless of the number of loop variables.
func TestForValues(t *testing.T) {
	for _, c := range []struct{ values, want string }{
		{"next, t", "1 2 3"},
		{"next, t, nil", "1 2 3"},
		{"next, t, 1", "2 3"},
		{"next, pass(t, 2)", "3"},
		{"next, pass(t), nil", "1 2 3"},
		{"next, t, pass(1, 5)", "2 3"},
		{"next, t, (pass(2, 5))", "3"},
		{"pass(next, t)", "1 2 3"},
		{"pass(next, t), t", "1 2 3"},
		{"count", "1 2 3"},
		{"(pass(count, 5))", "1 2 3"},
		{"pass(pass)(next, t, 1)", "2 3"},
		{"open().rows(t)", "1 2 3"},
		{"open():all()", "1 2 3"},
		{"({ pairs })[1](t)", "1 2 3"},
		{"...", "1 2 3"},
		{"..., t", "1 2 3"},
		{"setmetatable({}, { __call = function(_, state, i) return next(t, i) end })", "1 2 3"},
	} {
		for _, names := range []string{"k", "k, v", "k, v, w", "k, v, w, x"} {
			want(t, newFake(), fmt.Sprintf(`local t, seen, n = { 7, 8, 9 }, {}, 0
				local function pass(...) return ... end
				local function count(state, i) if state == nil and (i or 0) == n and n < 3 then n = n + 1 return n end end
				local function open() return { rows = pairs, all = function() return pairs(t) end } end
				local function run(...)
					for i = 4, 6 do seen[1] = i end -- leaves stale values in the registers
					seen[1] = nil
					for %s in %s do seen[#seen + 1] = k end
				end
				run(next, t)
				return table.concat(seen, ' ')`, names, c.values), c.want)
		}
	}
}

// TestLocalFunction checks that `local function f` can refer to itself, while `local f = function` sees the previous f.
func TestLocalFunction(t *testing.T) {
	want(t, newFake(), `local tostring = function(x) return '<' .. tostring(x) .. '>' end return tostring(5)`, "<5>")
	want(t, newFake(), `local f = function() return 1 end local f = function() return f() + 1 end return f()`, "2")
	want(t, newFake(), `local f = function() return 1 end local function f(n) return n > 0 and f(n - 1) or 7 end return f(3)`, "7")
}
