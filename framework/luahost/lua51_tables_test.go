//go:build external

package luahost

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

func pick(random *rand.Rand, choices ...string) string { return choices[random.IntN(len(choices))] }

// samePrint runs a program that defines all() in both Lua 5.1 and a VM, and compares the results.
func samePrint(t *testing.T, program string) {
	t.Helper()
	theirs, ours := bothPrint(t, "lua5.1", program)
	want, got := strings.Split(theirs[0], "\n"), strings.Split(ours[0], "\n")
	for i := range min(len(want), len(got)) {
		if want[i] != got[i] {
			t.Fatalf("line %d of the output differs:\n got %s\nwant %s\n%s", i+1, got[i], want[i], program)
		}
	}
	if len(want) != len(got) {
		t.Fatalf("got %d lines, want %d:\n%s", len(got), len(want), program)
	}
}

// tablesPrelude defines stored, which passes a record through the state in a VM, and dump, which prints a table with sorted keys.
const tablesPrelude = `local out, t = {}, { {}, {}, {}, {}, {}, {} }
local function stored(record)
	if not state then return record end
	state.set("r", record)
	return state.list{ prefix = "r" }[1].value
end
local function dump(v)
	local all = {}
	for k, x in pairs(v) do all[#all + 1] = tostring(k) .. "=" .. tostring(x) end
	table.sort(all)
	out[#out + 1] = table.concat(all, " ")
end
`

// TestTablesLikeLua checks that random operations on tables with similar keys, which share their key index, behave as in Lua 5.1. The
// values exercise the fast paths for %, .. and tonumber.
func TestTablesLikeLua(t *testing.T) {
	random := testenv.Rand(t)
	for range testenv.Size(40, 1000) {
		names := 3 + random.IntN(45) // many names exceed the limits of shapes
		name := func() string { return fmt.Sprint("k", random.IntN(names)) }
		table := func() string { return fmt.Sprintf("t[%d]", 1+random.IntN(6)) }
		number := func() string { return pick(random, "1", "7", "300", "2.5", "-3", "-0.5", "2^31", "16807", "2^40 + 1") }
		value := func() string {
			return pick(random, "true", "false", "'s'", number(), "("+number()+") % ("+number()+") + 0", "'a' .. "+number()+" .. 'b'",
				"tonumber('"+pick(random, "0", "007", "12345678901234", "1e2", " 5", "0x10", "-4")+"')")
		}
		record := func() string {
			var fields []string
			for i := range random.IntN(names) {
				fields = append(fields, pick(random, fmt.Sprint("k", i), fmt.Sprint("k", i), name())+" = "+value())
			}
			return "{ " + strings.Join(fields, ", ") + " }"
		}
		var program strings.Builder
		for range 300 {
			program.WriteString(pick(random,
				table()+" = "+record(),
				table()+" = stored"+record(),
				table()+"."+name()+" = "+value(),
				table()+"."+name()+" = nil",
				table()+"["+pick(random, "true", "-1", "1.5", "1", "'k' .. 1")+"] = "+pick(random, value(), "nil"),
				"rawset("+table()+", '"+name()+"', "+value()+")",
				"setmetatable({}, { __newindex = "+table()+" })."+name()+" = "+value(),
				"do local v = "+table()+" for k in pairs(v) do if k == '"+name()+"' then v[k] = nil else v[k] = 1 end end end",
				"dump("+table()+")",
			) + ";\n")
		}
		samePrint(t, tablesPrelude+"local function all()\n"+program.String()+
			"for i = 1, 6 do dump(t[i]) end\nreturn table.concat(out, '\\n') end\n")
	}
}

// TestTemplatesLikeLua renders random templates with html.render, and compares the result with that of equivalent loops in Lua 5.1.
func TestTemplatesLikeLua(t *testing.T) {
	random := testenv.Rand(t)
	var generate func(depth, parts int) (template, code string)
	generate = func(depth, parts int) (template, code string) {
		for range parts {
			list := pick(random, "none", "one", "three")
			switch kind := random.IntN(6); {
			case kind == 0 && depth > 0:
				inner, body := generate(depth-1, random.IntN(5))
				template += "{{#" + list + "}}." + inner + "{{/" + list + "}}."
				code += "for _, item in ipairs(data." + list + ") do local n = item.n put('.') " + body + "end put('.') "
			case kind == 1 && depth > 0:
				inner, body := generate(depth-1, random.IntN(5))
				template += "{{^" + list + "}}." + inner + "{{/" + list + "}}."
				code += "if #data." + list + " == 0 then put('.') " + body + "end put('.') "
			case kind == 2:
				template, code = template+"{{n}}", code+"put(n) "
			case kind == 3:
				template, code = template+"{{text}}{{{text}}}", code+"put('&lt;&amp;<&') "
			default:
				text := fmt.Sprint("w", random.IntN(100))
				template, code = template+text+"{{! comment }}", code+"put('"+text+"') "
			}
		}
		return template, code
	}
	for range testenv.Size(60, 1000) {
		template, code := generate(3, 1+random.IntN(400)) // long templates exceed the tokens that the renderer remembers
		samePrint(t, `local data = { n = 0, text = "<&", none = {}, one = { { n = 1 } }, three = { { n = 2 }, { n = 3 }, { n = 4 } } }
			local function all()
				if html then return html.render([[`+template+`]], data) end
				local out, n = {}, data.n
				local function put(s) out[#out + 1] = s end
				`+code+`
				return table.concat(out)
			end
		`)
	}
}
