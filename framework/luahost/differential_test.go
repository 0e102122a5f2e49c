package luahost

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"unsafe"

	lua "github.com/yuin/gopher-lua"
	"pgregory.net/rapid"
)

// prelude defines the values that both VMs start with, and traces metamethod calls.
const prelude = `
	local trace = {}
	local function show(v)
		if type(v) == "table" then return "T" elseif type(v) == "function" then return "F" end
		return type(v) .. ":" .. tostring(v)
	end
	local meta = {
		__concat = function(a, b) trace[#trace + 1] = "concat " .. show(a) .. " " .. show(b) return "<c>" end,
		__newindex = function(t, k, v) trace[#trace + 1] = "set " .. show(k) .. " " .. show(v) rawset(t, k, v) end,
	}
	local function say(n, v) trace[#trace + 1] = "say " .. n return v end
	local a, b, c = "x", 2, 3.5
	local t, u = {}, setmetatable({}, meta)
	local w = setmetatable({}, { __newindex = t })
	local refuse = setmetatable({}, { __concat = function() error("refused", 0) end, __newindex = function() error({ 1 }) end })
`

// postlude serializes all observable state into one string.
const postlude = `
	local function dump(v, depth)
		if type(v) ~= "table" or depth > 1 then return show(v) end
		local parts = { "#" .. #v }
		for k, x in next, v do parts[#parts + 1] = show(k) .. "=" .. dump(x, depth + 1) end
		return "{" .. table.concat(parts, ",") .. "}"
	end
	return table.concat({ dump(a, 0), dump(b, 0), dump(c, 0), dump(t, 0), dump(u, 0), dump(w, 0), dump(trace, 0) }, ";")
`

// program generates statements that use the metered instructions: concatenation, table writes, constructors, multiple
// assignment and closures.
func program(t *rapid.T) string {
	atom := rapid.SampledFrom([]string{
		"a", "b", "c", "t", "u", "w", "refuse", "nil", "true", "1", "2", "-0", "0", "1e15", "0/0", "3", "70", "2^40", "1.5", `""`,
		`"k"`, `"7"`, "say(1, a)", "say(2, b)", "say(3, u)", "t[1]", "t.k", "u[2]", "t[t]", "w.k",
	})
	value := rapid.Custom(func(t *rapid.T) string {
		switch rapid.IntRange(0, 6).Draw(t, "kind") {
		case 0, 1:
			return strings.Join(rapid.SliceOfN(atom, 2, 5).Draw(t, "chain"), " .. ")
		case 2:
			return "(" + atom.Draw(t, "l") + " .. " + atom.Draw(t, "m") + ") .. " + atom.Draw(t, "r")
		case 3:
			return fmt.Sprintf("{ [%s] = %s, %s, k = %s }", atom.Draw(t, "k"), atom.Draw(t, "v"), atom.Draw(t, "i"), atom.Draw(t, "f"))
		case 4:
			return "{ " + strings.Repeat(atom.Draw(t, "item")+", ", rapid.SampledFrom([]int{1, 49, 50, 51, 120}).Draw(t, "n")) + "}"
		}
		return atom.Draw(t, "atom")
	})
	place := rapid.Custom(func(t *rapid.T) string {
		if rapid.Bool().Draw(t, "local") {
			return rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "name")
		}
		return rapid.SampledFrom([]string{"t", "u", "w", "refuse", "a"}).Draw(t, "of") + "[" + atom.Draw(t, "key") + "]"
	})
	statement := rapid.Custom(func(t *rapid.T) string {
		l, v := place.Draw(t, "place"), value.Draw(t, "value")
		switch rapid.IntRange(0, 7).Draw(t, "statement") {
		case 0:
			return fmt.Sprintf("%s, %s = %s, %s", l, place.Draw(t, "second"), v, value.Draw(t, "other"))
		case 1:
			return fmt.Sprintf("for i = 1, 3 do %s = %s t[i .. ''] = i end", l, v)
		case 2:
			return fmt.Sprintf("do local x = %s %s = function() return x end end", v, l)
		case 3:
			return fmt.Sprintf("repeat local x = %s %s = x until x or true", v, l)
		case 4:
			return fmt.Sprintf("local function f(...) local p = { ... } return #p .. select('#', ...) end %s = f(%s, %s)", l, v,
				atom.Draw(t, "arg"))
		case 5:
			return fmt.Sprintf("t.k, t['l'] = %s, %s", v, atom.Draw(t, "l"))
		}
		return l + " = " + v
	})
	var body strings.Builder
	for _, s := range rapid.SliceOfN(statement, 1, 6).Draw(t, "statements") {
		// Each statement runs in pcall, so that the next statement still runs and errors can be compared.
		fmt.Fprintf(&body, "\tdo local ok, e = pcall(function()\n%s\nend) if not ok then trace[#trace + 1] = show(e) end end\n", s)
	}
	return body.String()
}

// library holds gopher-lua's original instruction handlers. The copy is made before the engine's init function wraps them.
var library = jumpTable

//go:linkname jumpTable github.com/yuin/gopher-lua.jumpTable
var jumpTable [lua.OP_NOP + 1]func(L *lua.LState, code uint32, frame unsafe.Pointer) int

// TestMeteredInstructions checks that the metered instructions produce the same results, evaluation order, errors and line
// numbers as the originals. The test swaps only the instruction handlers, because our pcall intentionally differs from gopher-lua's.
func TestMeteredInstructions(t *testing.T) {
	charged := jumpTable
	addresses := regexp.MustCompile("0x[0-9a-f]+")
	culprits := regexp.MustCompile(`(attempt to concatenate) [^;,}]* value\)?`) // gopher-lua sometimes names the wrong operand
	run := func(t *rapid.T, source string) string {
		p, err := Compile([]byte(source))
		if err != nil {
			t.Fatal(err)
		}
		vm, err := p.NewVM(DefaultLimits(), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer vm.Close()
		r, err := vm.Call(t.Context(), newFake(), request("GET"))
		if err != nil {
			t.Fatalf("%s\n %v", source, err)
		}
		text := culprits.ReplaceAllString(addresses.ReplaceAllString(string(r.Body), "0x"), "$1")
		return strings.ReplaceAll(text, "NaN", "nan") // gopher-lua writes NaN
	}
	rapid.Check(t, func(t *rapid.T) {
		source := "function GET()" + prelude + program(t) + postlude + "end"
		got := run(t, source)
		jumpTable = library
		wanted := func() string {
			defer func() { jumpTable = charged }()
			return run(t, source)
		}()
		if got != wanted {
			t.Fatalf("%s\n got %s\nwant %s", source, got, wanted)
		}
	})
}
