//go:build external

package luahost

import (
	"fmt"
	"slices"
	"strings"
)

// This file holds the grammar for TestLikeLua, with one map per topic. lua51Rules combines the maps.

// basicRules generate programs whose results Lua 5.1 fully defines, except for error messages, which the try and show
// helpers omit.
// All loops terminate, and # is applied only to tables without gaps.
var basicRules = map[byte]rule{
	'V': {plain: []string{"a", "b", "c", "p", "q", "s", "u", "t.x", "t.y", "t.z"}},
	'A': { // a value
		plain: []string{
			"a", "b", "c", "p", "q", "s", "u", "i", "1", "2", "3", "nil", "true", "false", "'x'", "'ab'", "''", "0.5", "#t", "t[1]",
			"t[i]", "t.x", "t.y", "...",
		},
		nested: []string{
			"($A and $A)", "($A or $A)", "($A and $A or $A)", "($A == $A)", "($A ~= $A)", "not $A", "not ($A and $A)",
			"(num($A) + num($A))", "(num($A) - num($A))", "(num($A) * 3)", "(num($A) % 7)", "(num($A) < num($A))",
			"(num($A) >= num($A))", "-num($A)", "(str($A) .. str($A))", "(str($A) <= str($A))", "#str($A)", "str($A):rep(2)",
			"str($A):sub(-1)", "str($A):find('b')", "str($A):gsub('x', 'y')", "id($A)", "id($A, $A)", "id()", "(id($A, $A))",
			"first{ $A, $A }", "first{ $A, id($A, $A) }", "select('#', $A, $A)", "o.foo", "o.none", "o:get($A)", "o:two($A)",
			"(function(a, q, ...) $B return $A, $A end)($A, $A)", "(function(...) $B return $A end)($A)",
			"try(function(...) $B return $A end, $A)", "(vec($A) + num($A))", "(num($A) % vec($A))", "(vec($A) .. str($A))",
			"(str($A) .. vec($A))", "(vec($A) == vec($A))", "(vec($A) ~= o)", "(vec($A) < vec($A))", "(vec($A) <= vec($A))",
			"-vec($A)", "vec($A)($A, $A)", "vec($A).n", "vec($A).k",
		},
	},
	'Y': { // a statement of a coroutine
		plain: []string{"coroutine.yield()"},
		nested: []string{
			"$V = coroutine.yield($A)", "$V, $V = coroutine.yield($A)", "local a, q, u = coroutine.yield($A)",
			"put(coroutine.yield($A))", "t.x = { coroutine.yield() }", "if coroutine.yield($A) then $Y end",
			"for i = 1, 2 do $Y $E $L", "do return coroutine.yield($A) end", "do return $A, coroutine.yield($A, $A) end",
			"do return (coroutine.yield()) end",
		},
	},
	'L': {plain: []string{"end"}},                                                               // closes a loop that contains $E
	'B': {plain: []string{"$Z", ""}, nested: []string{"$Z", "$Z; $Z", "$Z; $Z; $Z"}},            // a block
	'E': {plain: []string{""}, nested: []string{"", "if $A then break end", "do break end $Z"}}, // may exit a loop
	'Z': { // a statement
		plain: []string{"$V = $A", "put($V)"},
		nested: []string{
			"$V = $A", "$V = $A", "$V = $A", "$V, $V = $A, $A", "$V, $V, $V = $A, $A", "$V, $V = $V, $V", "$V = $A, $A",
			"t[1] = num($A)", "local a = $A", "local b, q = $A", "local p, c, c = $A, $A", "put($A, $A)", "table.insert(t, num($A))",
			"table.insert(t, 1, 5)", "if #t > 1 then $V = table.remove(t) end", "fs[#fs + 1] = function(...) $V = $A return $V end",
			"put(last(fs, $A))", "do local f = function(...) $B return $A end fs[#fs + 1], $V = f, f($A) end", "if $A then $B end",
			"if $A then $B elseif $A then $B else $B end", "do $B end",
			"do local v = vec($A) v.n, v.z = $A, $A put(v.n, rawget(v, 'z')) end", "for i = 1, 3 do $B $E $L",
			"for i = 3, 1, -1 do $B $E $L", "for i = 1, 2, 0.5 do $B $E $L", "for _, p in ipairs{ $A, $A, $A } do $B $E $L",
			"for p, q in count, 3, 0 do $B $E $L", "do local n = 0 while n < 3 and $A do n = n + 1 $B $E $L end",
			"do local n = 0 repeat n = n + 1 local z = $A $B until n > 2 or z or $A end",
			"do local f = coroutine.wrap(function(...) $B $Y $B $Y return $A end) put(f($A)) put(try(f)) put(try(f, $A, $A)) end",
		},
	},
}

// loopRules generate generic for loops with any number of variables and values, and loops that exit early.
var loopRules = map[byte]rule{
	'I': { // the expressions of a generic for
		plain: []string{"next, { $A, $A }", "count, 2", "count, 3, 0"},
		nested: []string{
			"next, { $A, $A }", "next, { $A, $A }, nil", "next, { 5, $A, $A }, 1", "count, 3", "count, id(3, 1)", "count, (id(3, 1))",
			"id(count, 2)", "id(count), 2", "(id(count)), 2, id(0, 1)", "id(id)(count, 3)", "o.each(2)", "o:each(2)",
			"first{ o }.each(2)", "id(o):each(2)", "(o or $A).each(3)", "stepper($A)", "pairs{ $A, $A }", "ipairs{ $A, id($A, $A) }",
			"id(pairs{ $A }), { 1, $A }",
		},
	},
	'E': {nested: []string{
		"if $A then local a = $A $K break end", "do local i = $A $K if $A then break end end", "if $A then $B break end",
		"while true do $B break end",
	}},
	'Z': {nested: []string{
		"for p in $I do $B $E $L", "for p, q in $I do $B $E $L", "for p, q, u in $I do $E $B $L",
		"for p, q, u, a in $I do put(p, q, u, a) $E $L", "for i = 1, 2 do $E $B $L",
		"do local n = 0 while n < 3 do n = n + 1 $E $B $L end", "do local n = 0 repeat do n = n + 1 $E $B $L until n > 2 end",
	}},
}

// captureRules generate closures that capture variables of loops, blocks and failed calls, and use them later.
var captureRules = map[byte]rule{
	'K': { // stores a closure
		plain: []string{"fs[#fs + 1] = function(x) i = num(i) + 1 return i end", "fs[#fs + 1] = function(x) a, p = p, a return a, p end"},
		nested: []string{
			"fs[#fs + 1] = function(p, ...) $V = $A return $V end", "fs[#fs + 1] = function(...) $B return $A end",
			"fs[#fs + 1] = function(x) a = num(a) + 1 return function() a = num(a) * 2 return a end end",
		},
	},
	'Z': {nested: []string{
		"$K", "$K", "do local a, b = $A $K end", "for i = 1, 3 do $K end", "for i = 1, 3 do local a = i $K $E $K $L",
		"for p, a in $I do $K end", "put(try(function(a, ...) $K $B error(a) end, $A))",
		"put(try(function(...) for i = 1, 3 do local a = i $K if $A then error() end end end))",
		"do local id = function(...) return id(...) end $V = id($A) end",
		"do local function down(n, ...) return n > 0 and down(n - 1) or $A end put(down(2)) end",
		"for n = 1, #fs do put(n, (call(fs[n], $A))) end",
	}},
}

// constructorRules generate table constructors that mix items and fields in any order, including constructors with more
// items than a single instruction can store.
var constructorRules = map[byte]rule{
	'F': {plain: []string{"$A", "k = $A"}, nested: []string{
		"$A", "k = $A", "k = id($A, $A)", "[3] = $A", "id($A, $A)", "id()", "(id($A, $A))", "...", "k = ...",
	}},
	'A': {nested: []string{
		"first{ $F }", "ends{ $F, $F, $F }", "ends{ $F, $F; }", "ends{ " + strings.Repeat("0, ", 48) + "$F, $F, $F, $F }",
		"ends{ " + strings.Repeat("0, ", 99) + "$F, $F, $F }",
	}},
}

// operatorRules generate expressions without parentheses, and functions with more constants than an instruction can address.
var operatorRules = map[byte]rule{
	'O': {plain: []string{"+", "-", "- -", "% 7 +", "* 2 -", "+ 3 *", "% 5 -"}},
	'R': {plain: []string{"==", "~="}},
	'A': {nested: []string{
		"(num($A) $O 3 $O 2 $O num($A))", "(-num($A) ^ 2)", "(2 ^ -1 ^ 2 + -num($A))", "(not $A $R $A)", "($A or $A and $A)",
		"($A and $A or not $A)", "(not $A or $A $R $A and $A)", "(str($A) .. str($A) .. str($A))",
		"(str($A) .. ($A and str($A) .. str($A) or 'x'))", "(str($A) .. num($A) % 3 .. str($A) $R $A)",
		"(str($A) .. str($A) < str($A) .. str($A))", "(#str($A) + 1 $R $A)", "(num($A) > 2 and num($A) <= 5 or $A)",
		"(num($A) < num($A) $R (num($A) > num($A)))", "- -num($A)", "(not not $A)", "str($A):rep(2):sub(2)", "({ $A, x = $A }).x",
		"({ $A, $A })[2]", "#{ 1, 2, k = $A }",
	}},
	'Z': {nested: []string{
		"put(#{ " + manyConstants + " })", "function t.f(...) $B return $A end put(call(t.f, $A)) t.f = nil",
		"function t:f(...) put(self == t) $V = $A end put(try(t.f, t, $A)) t.f = nil",
		"do local v = { w = { x = $A } } function v.w.f(...) return $A end function v.w:g(...) " +
			"return self.x, $A end put(try(v.w.f)) put(try(v.w.g, v.w, $A)) end",
		"do local f, g = $A f = f or $A put(f, g) end", "if not ($A and $A) then $B end",
		"if $A or $A and not $A then $B elseif num($A) > 2 then $B end",
		"do local n = 0 while not ($A and n > 1) and n < 4 do n = n + 1 $B end end",
		"do local n = 0 repeat local z = n n = n + 1 $K until (function(...) return z > 1 or $A end)() end",
		"for p, q in coroutine.wrap(function(...) $B $Y $B $Y end) do put(p, q) $E $L", "do return end", "do return $A, $A end",
		"do return id($A, $A) end", "do return (id($A, $A)) end", "if $A then return $V end",
	}},
}

var manyConstants = func() string {
	var s strings.Builder
	for i := range 300 {
		fmt.Fprintf(&s, "%d.5, ", i)
	}
	return s.String()
}()

var lua51Rules = allOf(basicRules, loopRules, captureRules, constructorRules, operatorRules)

// gotoRules add goto statements. Programs that use them are compared with Lua 5.2.
var gotoRules = allOf(lua51Rules, map[byte]rule{
	'E': {nested: []string{
		"if $A then goto continue end", "if $A then local a = $A $K goto continue end", "do $B if $A then goto continue end end",
		"for i = 1, 2 do $K $E goto continue $L",
	}},
	'Z': {nested: []string{
		"do local n = 0 ::again:: n = n + 1 $B if n < 3 then goto again end end",
		"do local n = 0 ::again:: local a = n $K n = n + 1 if n < 3 then $B goto again end $K end",
		"do local n = 0 ::again:: n = n + 1 for i = 1, 2 do $E $K if n < 3 then goto again end $L $B end",
		"do if $A then goto over end $B ::over:: end", "do do $K $B if $A then goto over end end $B ::over:: end",
		"do local n = 0 ::again:: local a = n ::more:: n = n + 1 if n == 3 then goto again end if n < 5 then $K goto more end end",
	}},
})

func init() { gotoRules['L'] = rule{plain: []string{"::continue:: end"}} }

// allOf merges several sets of rules.
func allOf(all ...map[byte]rule) map[byte]rule {
	together := map[byte]rule{}
	for _, rules := range all {
		for placeholder, r := range rules {
			t := together[placeholder]
			together[placeholder] = rule{slices.Concat(t.plain, r.plain), slices.Concat(t.nested, r.nested)}
		}
	}
	return together
}
