package luahost

import (
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// errorCases lists failing function bodies and the error message that Lua 5.1 reports for each.
var errorCases = []struct{ body, message string }{
	{"nowhere('x')", "attempt to call global 'nowhere' (a nil value)"},
	{"local r = nil return r.x", "attempt to index local 'r' (a nil value)"},
	{"local r = {} return r.user.name", "attempt to index field 'user' (a nil value)"},
	{"local r = {} r:foo()", "attempt to call method 'foo' (a nil value)"},
	{"local r = {} r.foo()", "attempt to call field 'foo' (a nil value)"},
	{"local r r:foo()", "attempt to index local 'r' (a nil value)"},
	{"local r return (function() return r.x end)()", "attempt to index upvalue 'r' (a nil value)"},
	{"local r return (function() r() end)()", "attempt to call upvalue 'r' (a nil value)"},
	{"local r = {} return r[1].x", "attempt to index field '?' (a nil value)"},
	{"local r, i = {}, 1 return r[i].x", "attempt to index field '?' (a nil value)"},
	{"nowhere.x = 1", "attempt to index global 'nowhere' (a nil value)"},
	{"local t = {} t.a.b = 1", "attempt to index field 'a' (a nil value)"},
	{"local t = {} t.a.b, t.c = 1, 2", "attempt to index field 'a' (a nil value)"},
	{"local t, n = {}, {} t.c, n.b.x = 1, 2", "attempt to index field 'b' (a nil value)"},
	{"local t = {} t.a.b = t and 1", "attempt to index field 'a' (a nil value)"},
	{"local a, b a, b = b.x, a", "attempt to index local 'b' (a nil value)"},
	{"local a a = nowhere() or 1", "attempt to call global 'nowhere' (a nil value)"},
	{"function nowhere:f() end", "attempt to index global 'nowhere' (a nil value)"},
	{"local t = {} function t.sub:f() end", "attempt to index field 'sub' (a nil value)"},
	{"local t = {} function t.sub.f() end", "attempt to index field 'sub' (a nil value)"},
	{"local t = {} function t.sub.more:f() end", "attempt to index field 'sub' (a nil value)"},
	{"local o = {} function o:f() return self.x.y end o:f()", "attempt to index field 'x' (a nil value)"},
	{"local o = {} function o:f() return self() end o:f()", "attempt to call local 'self' (a table value)"},
	{"do local x = 1 end return nowhere.x", "attempt to index global 'nowhere' (a nil value)"},
	{"do local x = {} end local t = {} return t.y.z", "attempt to index field 'y' (a nil value)"},
	{"for i = 1, 2 do local k = i end local t return t.x", "attempt to index local 't' (a nil value)"},
	{"for i, v in ipairs{ 1 } do v.x = i end", "attempt to index local 'v' (a number value)"},
	{"while nowhere.x do end", "attempt to index global 'nowhere' (a nil value)"},
	{"local r while r.x do end", "attempt to index local 'r' (a nil value)"},
	{"return ('x').y.z", "attempt to index field 'y' (a nil value)"},
	{"return ('x'):shout()", "attempt to call method 'shout' (a nil value)"},
	{"return (function() end)().x", "attempt to index a nil value"},
	{"(nil)()", "attempt to call a nil value"},
	{"for k in nil do end", "attempt to call a nil value"},
	{"for k, v in { 1 } do end", "attempt to call a table value"},
	{"local t = setmetatable({}, { __index = 5 }) return t.x", "attempt to index a number value"},
	{"local t = { f = 5 } return t.f()", "attempt to call field 'f' (a number value)"},

	{"local n return n + 1", "attempt to perform arithmetic on local 'n' (a nil value)"},
	{"local n = 1 return n + n.x", "attempt to index local 'n' (a number value)"},
	{"local t = {} return 1 - t.x", "attempt to perform arithmetic on field 'x' (a nil value)"},
	{"return nowhere * 2", "attempt to perform arithmetic on global 'nowhere' (a nil value)"},
	{"local a, b = 1, {} return a / b", "attempt to perform arithmetic on local 'b' (a table value)"},
	{"local a, b = '5' return a / b", "attempt to perform arithmetic on local 'b' (a nil value)"},
	{"local a = 'five' return a % 2", "attempt to perform arithmetic on local 'a' (a string value)"},
	{"local a = {} return -a", "attempt to perform arithmetic on local 'a' (a table value)"},
	{"return -nowhere ^ 2", "attempt to perform arithmetic on global 'nowhere' (a nil value)"},
	{"return nil + 1", "attempt to perform arithmetic on a nil value"},

	{"return 'x' .. nowhere", "attempt to concatenate global 'nowhere' (a nil value)"},
	{"local t = {} return 'x' .. t.name .. 'y'", "attempt to concatenate field 'name' (a nil value)"},
	{"local a, b, c = 1 return a .. 'x' .. b .. 'y' .. c", "attempt to concatenate local 'c' (a nil value)"},
	{"local a, b, c = 1, nil, 2 return a .. 'x' .. b .. 'y' .. c", "attempt to concatenate local 'b' (a nil value)"},
	{"local a = {} return a .. 'x'", "attempt to concatenate local 'a' (a table value)"},
	{"local a, b = {}, {} return a .. b", "attempt to concatenate local 'a' (a table value)"},

	{"local t return #t", "attempt to get length of local 't' (a nil value)"},
	{"local t = {} return #t.list", "attempt to get length of field 'list' (a nil value)"},
	{"return 1 < nil", "attempt to compare number with nil"},
	{"return 1 > nil", "attempt to compare nil with number"},
	{"return {} < {}", "attempt to compare two table values"},
	{"local a, b return a <= b", "attempt to compare two nil values"},
	{"return 'a' < 1", "attempt to compare string with number"},
	{"for i = nil, 1 do end", "'for' initial value must be a number"},
	{"for i = 1, nil do end", "'for' limit must be a number"},
	{"for i = 1, 2, {} do end", "'for' step must be a number"},
	{"pcall(nil) error((select(2, pcall(nil))), 0)", "attempt to call a nil value"},
	{"local f = coroutine.create(function() local r return r.x end) error(select(2, coroutine.resume(f)), 0)",
		"attempt to index local 'r' (a nil value)"},
	{"local f = coroutine.wrap(function() coroutine.yield() nowhere() end) f() error((select(2, pcall(f)):gsub('^.*%d+: ', '')), 0)",
		"attempt to call global 'nowhere' (a nil value)"},
	{"return nowhere()", "attempt to call global 'nowhere' (a nil value)"},
	{"table.sort({ 1, 2 }, function(a, b) return a.x < b.x end)", "attempt to index local 'a' (a number value)"},
}

// TestErrorsNameTheVariable checks that an error names the offending variable, whether or not the script catches the error.
func TestErrorsNameTheVariable(t *testing.T) {
	for _, m := range errorCases {
		_ = wantError(t, newFake(), "\n"+m.body, errs.Script, m.message)
		body := "local ok, e = pcall(function() " + m.body + "\nend) return { ok, (e:gsub('^.*lua:%d+: ', '')) }"
		want(t, newFake(), body, `[false,"`+m.message+`"]`)
	}
}

// TestScriptErrorsAreNotRewritten checks that the message is left unchanged when a script raises an error explicitly.
func TestScriptErrorsAreNotRewritten(t *testing.T) {
	for _, text := range []string{"attempt to call a non-function object", "__len undefined", "attempt to compare nil with nil"} {
		_ = wantError(t, newFake(), "error('"+text+"')", errs.Script, "script.lua:1: "+text)
	}
}
