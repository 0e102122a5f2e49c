package luahost

import "testing"

// TestCaptures checks that closures share captured locals with the enclosing block until control leaves the block, and
// retain those locals afterward. The expected results come from Lua 5.2.
func TestCaptures(t *testing.T) {
	for _, c := range []struct{ name, body, want string }{
		{"continue", "for _, n in ipairs{ 20, -1, 30, -5, -7 } do if n < 0 then count() goto continue end ::continue:: end return n", "3"},
		{"continue in while", "while n < 3 do count() if n > 1 then goto continue end say(n) ::continue:: end return n", "1 3"},
		{"continue in repeat", "repeat count() if n > 1 then goto continue end say(n) ::continue:: until n > 2 return n", "1 3"},
		{"continue of the outer loop",
			"for i = 1, 2 do for j = 1, 2 do keep(function() return i * j end) goto outer end ::outer:: end " +
				"local a, b, c, d, e, f = 0, 0, 0, 0, 0, 0 return all()", "1 2"},
		{"a jump back makes new variables",
			"do ::top:: local x = count() keep(function() x = x + 10 return x end) if n < 3 then goto top end end " +
				"local a, b, c, d, e, f = 0, 0, 0, 0, 0, 0 return all()", "11 12 13"},
		{"a jump back before the capture", `do ::top:: local x = n ::again:: if n == 2 then n = 3 goto top end
			if n < 2 then keep(function() x = x + 10 return x end) count() goto again end end return all()`, "10 20"},
		{"a jump forward",
			"do local x = 5 keep(function() return x end) goto over end ::over:: local a, b, c, d, e, f = 0, 0, 0, 0, 0, 0 return all()",
			"5"},
		{"break out of a block",
			"while true do do local x = count() keep(function() return x end) break end end local a, b, c, d, e, f = 0, 0, 0, 0, 0, 0 " +
				"return all()", "1"},
		{"break out of two loops",
			"for i = 1, 2 do for j = 1, 2 do if j == 2 then local x = i + j keep(function() return x end) break end end end " +
				"local a, b, c, d, e, f = 0, 0, 0, 0, 0, 0 return all()", "3 4"},
		{"break of a repeat",
			"repeat if n == 0 then local x = 7 keep(function() return x end) break end until false " +
				"local a, b, c, d, e, f = 0, 0, 0, 0, 0, 0 return all()", "7"},
		{"break keeps outer locals shared", "while true do keep(count) if n > 0 then count() break end count() end return n, all()",
			"3 4 2"},
		{"a loop within a function within a loop",
			"for i = 1, 2 do keep(function() for j = 1, 3 do if j > i then return j end end end) if i == 2 then break end end return all()",
			"2 3"},
	} {
		t.Run(c.name, func(t *testing.T) {
			want(t, newFake(), `local n, kept, said = 0, {}, {}
				local function count() n = n + 1 return n end
				local function say(x) said[#said + 1] = x end
				local function keep(f) kept[#kept + 1] = f end
				local function all() for _, f in ipairs(kept) do say(f()) end end
				local function run() `+c.body+` end
				say(run())
				return table.concat(said, ' ')`, c.want)
		})
	}
}
