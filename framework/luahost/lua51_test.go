//go:build external

package luahost

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// The prelude, template and epilogue of the generated programs.
const (
	lua51Prelude = `local out, runs, steps = {}, {}, 0
local function show(x)
	if type(x) == "number" then x = x + 0 end -- avoid -0, which the station writes as 0
	return (type(x) == "table" or type(x) == "function") and type(x) or tostring(x)
end
local function put(...)
	steps = steps + 1
	if steps > 200 then error("enough") end
	local r = {}
	for i = 1, select("#", ...) do r[i] = show((select(i, ...))) end
	out[#out + 1] = table.concat(r, " ")
end
local function results(ok, ...) if ok then return ... end return "failed" end
local function try(f, ...) return results(pcall(f, ...)) end
local function num(x) return type(x) == "number" and x < 1e6 and x > -1e6 and x or 1 end
local function str(x) return type(x) == "string" and #x < 100 and x or "s" end
local depth = 0
local function call(f, ...) -- limits recursion, because f may call other closures
	if depth > 2 then return end
	depth = depth + 1
	local r = try(f, ...)
	depth = depth - 1
	return r
end
local function last(fs, ...)
	if #fs == 0 then return end
	return call(fs[#fs], ...)
end
local function id(...) return ... end
local function first(t) return t[1], t[2] end
local function count(n, i) i = i or 0 if i < n then return i + 1, i * 2 end end
local function stepper(x) return setmetatable({}, { __call = function(self, n, i) if (i or 0) < 2 then return (i or 0) + 1, x end end }) end
local function ends(t) return t[1], t[3], t[49], t[50], t[51], t[52], t[101], t[102], t.k end
local arithmetic = function(a, b) return type(a) == "table" and num(a.n) or num(b.n) end
local vector = { __add = arithmetic, __mod = arithmetic, __unm = arithmetic, __concat = function(a, b) return str(a) .. "+" .. str(b) end,
	__eq = function(a, b) return a.n == b.n end, __lt = function(a, b) return num(a.n) < num(b.n) end,
	__le = function(a, b) return num(a.n) end,
	__call = function(self, ...) return self.n, ... end, __index = function(t, k) return k end,
	__newindex = function(t, k, v) rawset(t, k, show(v)) end }
local function vec(x) return setmetatable({ n = x }, vector) end
local methods = { get = function(self, x) return x end, two = function(self, x) return x, 2 end,
	each = function(self, n) n = n or self local i = 0 return function() i = i + 1 if i <= n then return i, i * 2 end end end }
local o = setmetatable({}, { __index = function(t, k) return k == "foo" and 9 or methods[k] end })
`
	lua51Program = `runs[#runs + 1] = function(p, q, ...)
	local a, b, c, i, s, u, t, fs = 1, 2, 3, 1, "s", 8, { 4, 5, 6, x = 7 }, {}
	$Z; $Z; $Z; $Z; $Z
	steps = 0
	put(a, b, c, i, s, u, p, q, #t, t.x, t.y, t.z)
	for n = 1, math.min(#fs, 30) do put(n, call(fs[n], n)) end
end
`
	lua51End = `local function all()
	for n, run in ipairs(runs) do
		steps = 0
		local ended = try(run, 10, "y", nil, 11)
		steps = 0
		put("ended with", ended)
		out[#out + 1] = "--"
	end
	return table.concat(out, "\n")
end
`
)

// TestLikeLua checks that random programs behave as in Lua 5.1.
func TestLikeLua(t *testing.T) { likeLua(t, "lua5.1", lua51Rules) }

// TestGotoLikeLua checks that random programs with goto behave as in Lua 5.2.
func TestGotoLikeLua(t *testing.T) { likeLua(t, "lua5.2", gotoRules) }

// likeLua runs random programs in both a VM and a reference interpreter, and reports the shortest program whose output
// differs between the two.
func likeLua(t *testing.T, interpreter string, rules map[byte]rule) {
	testenv.SkipIfRace(t)
	number := max(500, randomPrograms)
	random := testenv.Rand(t)
	differ, shortest, difference := 0, "", ""
	const together = 20
	for n := 0; n < number; n += together {
		var texts []string
		for range together {
			w := writer{gen: gen{Rand: rand.New(rand.NewPCG(random.Uint64(), 0))}, rules: rules, left: 200}
			texts = append(texts, w.fill(lua51Program, 5))
		}
		want, got := bothPrint(t, interpreter, lua51Prelude+strings.Join(texts, "")+lua51End)
		if len(want) != together+1 || len(got) != together+1 {
			t.Fatalf("%d programs finished in the VM and %d in %s:\n%s", len(got)-1, len(want)-1, interpreter, strings.Join(texts, ""))
		}
		for i, text := range texts {
			if want[i] == got[i] {
				continue
			}
			differ++
			if differ == 1 || len(text) < len(shortest) {
				shortest, difference = text, fmt.Sprintf(" got %s\nwant %s", got[i], want[i])
			}
		}
	}
	if differ > 0 {
		t.Errorf("%d programs differ, the shortest is\n%s\n%s", differ, shortest, difference)
	}
}

// runLua runs a program in the given interpreter and returns the program's output.
func runLua(t *testing.T, interpreter, program string) string {
	t.Helper()
	path := testenv.Program(t, interpreter)
	command := exec.CommandContext(t.Context(), path, "-")
	command.Stdin = strings.NewReader(program)
	printed, err := command.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s\n%s", err, printed, program)
	}
	return string(printed)
}

// bothPrint runs each program in text in both the reference interpreter and a VM, and returns both sets of output.
func bothPrint(t *testing.T, interpreter, text string) (theirs, ours []string) {
	t.Helper()
	printed := runLua(t, interpreter, text+"io.write(all())")
	r, failed := callSource(t, newFake(), text+"function GET() return all() end")
	if failed != nil {
		t.Fatalf("%v\n%s", failed, text)
	}
	return strings.Split(printed, "\n--"), strings.Split(string(r.Body), "\n--")
}
