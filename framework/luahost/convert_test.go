package luahost

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
)

// TestNumberText: a number has one text, wherever Lua wants one.
func TestNumberText(t *testing.T) {
	numbers := map[string]string{
		"1250000.49": "1250000.49", "0.1": "0.1", "0.1 + 0.2": "0.3", "1/3": "0.33333333333333", "-2.5": "-2.5", "1e-5": "1e-05", "1767607200.123456": "1767607200.1235",
		"12": "12", "-0": "0", "1e5": "100000", "1e15": "1000000000000000", "2^53": "9007199254740992", "-2^53": "-9007199254740992",
		"2^60": "1.1529215046068e+18", "1e300": "1e+300", "1/0": "inf", "-1/0": "-inf", "0/0": "nan",
	}
	for _, expression := range []string{
		"n .. ''", "'' .. n", "'' .. n .. ''", "n .. object", "'' .. (object .. n)", "'' .. n .. object", "tostring(n)",
		"table.concat{ n }", "table.concat({ '', '' }, n)", "('%s'):format(n)", "string.upper(n):lower()", "string.sub(n, 1)", "string.match(n, '.*')",
		"string.reverse(string.reverse(n))", "(string.gsub('x', 'x', n))", "(string.gsub('x', 'x', { x = n }))", "(string.gsub('x', 'x', function() return n end))",
		"tostring(setmetatable({}, { __tostring = function() return n end })) .. ''", "html.render('{{n}}', { n = n })", "html.escape(n)",
		"select(2, pcall(assert, false, n)):match('[^ ]*$')",
	} {
		for number, text := range numbers {
			want(t, newFake(), `local n = `+number+`
				local object = setmetatable({}, { __concat = function(a, b)
					local v = type(a) == "table" and b or a
					return type(v) == "number" and v .. "" or "not a number"
				end })
				return `+expression, text)
		}
	}
	o := newFake()
	want(t, o, "log.info(1250000.49) print(1250000.49) return string.len(1250000.49)", "10")
	for _, l := range o.logs {
		if l.Message != "1250000.49" {
			t.Errorf("1250000.49 is logged as %q", l.Message)
		}
	}
	r, err := get(t, newFake(), "return 1250000.49, 200, { ['X-Number'] = 1250000.49 }")
	if err != nil || string(r.Body) != "1250000.49" || !slices.Contains(r.Header, model.Field{Name: "X-Number", Value: "1250000.49"}) {
		t.Errorf("the answer is %s with %v, %v", r.Body, r.Header, err)
	}
	for body, text := range map[string]string{
		"error(2.5e6 + 0.25)":                         "script.lua:1: 2500000.25",
		"return { [1250000.49] = 1 }":                 "the key 1250000.49 is no string",
		"return 1, 1250000.49":                        "not 1250000.49",
		"state.list{ limit = 1250000.49 }":            "not 1250000.49",
		"log.query{ [1250000.49] = 1 }":               "no option '1250000.49'",
		"string[1250000.49] = 1":                      "key '1250000.49'",
		"local t = { {}, 1 } return 0.5 .. 'x' .. {}": "attempt to concatenate a table value",
	} {
		_ = wantError(t, newFake(), body, errs.Script, text)
	}
}

// TestTextsAreNumbers: what a client sends in a query is a text, and counts as the
// number that it is where Lua wants one.
func TestTextsAreNumbers(t *testing.T) {
	for body, answer := range map[string]string{
		`local t = {} for i = "1", "3" do t[i] = i end return t`:                                                                  "[1,2,3]",
		`local t = {} for i = " 3", "0x1", "-1e0" do t[#t + 1] = i end return t`:                                                  "[3,2,1]",
		`local n = 0 for i = 1, "0" do n = n + 1 end return n`:                                                                    "0",
		`return { select("2", "a", "b", "c") }`:                                                                                   `["b","c"]`,
		`return { tonumber("ff", "16"), tonumber(10, 16), tonumber(" 0x10 "), tonumber("010"), tostring(tonumber("\194\1607")) }`: `[255,16,16,10,"nil"]`,
		`math.randomseed("7") return math.random("3", "3")`:                                                                       "3",
		`state.set("n", "5") return state.incr("n")`:                                                                              "6",
		`return { state.incr("n", "2"), state.incr("n", "-0.5") }`:                                                                "[2,1.5]",
		`state.set("2026:a", 1) return { state.keys(2026), (state.list{ prefix = 2026 })[1].key }`:                                `[["2026:a"],"2026:a"]`,
		`return { 010, 0x10, 1e1, -010 }`:                                                                                         "[10,16,10,-10]",
		`return time.iso("0")`:                                                                                                    "1970-01-01T00:00:00.000Z",
		`return #crypto.random_hex("4")`:                                                                                          "8",
		`return ("%d %5i %022d"):format("820982911946154508", "-820982911946154509", "9223372036854775807")`:                      "820982911946154508 -820982911946154509 0009223372036854775807",
		`return json.decode(5)`:                                                                                                   "5",
		`return #log.query{ since = "0", text = 5 }`:                                                                              "0",
	} {
		want(t, newFake(), body, answer)
	}
	for body, text := range map[string]string{
		`for i = "x", 1 do end`:                        "'for' initial value must be a number",
		"for i = 1, nil do end":                        "'for' limit must be a number",
		"for i = 1, {} do end":                         "'for' limit must be a number",
		`for i = 1, 2, "" do end`:                      "'for' step must be a number",
		`for i = {}, {}, {} do end`:                    "'for' initial value must be a number",
		`return ("x"):rep("many")`:                     "number expected, got string",
		`return math.floor("1_0")`:                     "number expected, got string",
		`return math.max(1, "inf")`:                    "number expected, got string",
		`return string.upper({})`:                      "string expected, got table",
		`fail("4o4", "not_found", "There is nothing")`: "number expected, got string",
	} {
		if e := wantError(t, newFake(), body, errs.Script, text); e.Line != 1 {
			t.Errorf("%s: line %d", body, e.Line)
		}
	}
	_ = wantError(t, newFake(), `fail("404", "not_found", "There is nothing")`, errs.Refused, "not_found")
}

// conversions are expressions that turn numbers into texts and texts into numbers. $N
// is a number or a text, $I a small whole one, $P one from 1 to 4, $C one of a byte.
var conversions = []string{
	"$N .. ''", "$N .. $N .. $N", "tostring($N)", "table.concat({ $N, $N }, $N)", "-$N", "$N + $N", "$N - $N", "$N * $N", "$N / $N", "$I % $I", "$I ^ $I",
	"tonumber($N)", "tonumber($C, 16)", "tonumber($P, $I)", "$N == $N", "select($I, 1, 2, 3)", "assert($N, $N)",
	"loop($I, $I, $I)", "loop($N, $I)", "loop($I, $N, 1e300)",
	"string.len($N)", "string.upper($N)", "string.lower($N)", "string.reverse($N)", "string.rep($N, $I)", "string.sub('hello world', $I, $I)", "string.sub($N, $I)",
	"string.byte('hello', $I)", "string.byte('hello', $I, $I)", "string.byte($N)", "string.char($C, $C)", "string.find('hello', 'l', $I)", "string.find($N, $I, 1, true)",
	"string.match($N, '%d+')", "string.gsub('hello', 'l', $N, $P)", "string.gsub($N, '%d', $I)",
	"string.format('%d %5d %-5i', $I, $I, $I)", "string.format('%x %o %X %u', $C, $C, $C, $C)", "string.format('%c', $C)", "string.format('%s %10.3s', $N, $N)", "string.format('%q', $N)",
	"string.format('%f %.2f %e', $N, $N, $N)", "string.format('%g %.14g', $N, $N)",
	"edit(table.insert, $P, $N)", "edit(table.insert, $N)", "(edit(table.remove, $P))", "table.concat({ 1, 2, 3, 4 }, $N, $P, $P)", "unpack({ 1, 2, 3, 4 }, $I, $I)",
	"math.abs($N)", "math.ceil($N)", "math.floor($N)", "math.sqrt($C)", "math.max($N, $N, $N)", "math.min($N, $N, $N)", "math.fmod($N, $P)", "math.modf($I)", "math.pow($I, $P)",
	"math.exp($I)", "math.log($P)", "math.log10($P)", "math.sin($I)", "math.cos($I)", "math.tan($I)", "math.atan2($I, $P)", "math.deg($I)", "math.rad($I)", "math.ldexp($N, $I)", "math.frexp($N)",
	"math.random($P, $I) ~= nil", "$N .. object", "object .. $N .. $N", "$N .. $N .. object",
}

// conversionsPrelude is what they use. A number from 1e14 to 2^53 keeps its digits here;
// -0 is 0, and C says -nan where that is what the processor gives.
const conversionsPrelude = `local out = {}
local function text(v)
	if type(v) == "number" and v % 1 == 0 and v * v >= 1e28 and v * v <= 2^106 then return "large" end
	return (type(v) == "table" and "table" or tostring(v):gsub("%-nan", "nan"):gsub("^%-0$", "0"))
end
local function put(ok, ...)
	local r = { ok and "" or "error" }
	for i = 1, ok and select("#", ...) or 0 do r[i + 1] = type((select(i, ...))) .. ":" .. text((select(i, ...))) end
	out[#out + 1] = table.concat(r, " ")
end
local function loop(a, b, c)
	local r = {}
	for i = a, b, c or 1 do r[#r + 1] = i if #r > 5 then break end end
	return unpack(r)
end
local function edit(f, ...) local t = { 1, 2, 3 } f(t, ...) return unpack(t) end
local object = setmetatable({}, { __concat = function(a, b) return type(a) .. text(a) .. type(b) .. text(b) end })
`

// TestConversionsLikeLua: functions and operators convert as they do in Lua 5.1.
func TestConversionsLikeLua(t *testing.T) {
	random := drawn(t, 10*programs())
	const together = 200
	for n := 0; n < 10*programs(); n += together {
		var expressions []string
		source := conversionsPrelude
		for range together {
			e := expression(random)
			expressions = append(expressions, e)
			source += "put(pcall(function() return " + e + " end))\n"
		}
		theirs := runLua(t, "lua5.1", source+`io.write(table.concat(out, "\0"))`)
		ours, failed := callSource(t, newFake(), "function GET() "+source+`return table.concat(out, "\0") end`)
		if failed != nil {
			t.Fatalf("%v\n%s", failed, source)
		}
		got, want := strings.Split(string(ours.Body), "\x00"), strings.Split(theirs, "\x00")
		for i, e := range expressions {
			if got[i] != want[i] {
				t.Errorf("%s\n got %q\nwant %q", e, got[i], want[i])
			}
		}
	}
}

// expression draws one of the conversions.
func expression(r *rand.Rand) string {
	e := conversions[r.IntN(len(conversions))]
	for {
		before, after, found := strings.Cut(e, "$")
		if !found {
			return e
		}
		number := ""
		switch after[0] {
		case 'N':
			for number = someNumber(r); !isPlain(number); number = someNumber(r) {
			}
		case 'I':
			number = strconv.Itoa(r.IntN(13) - 4)
		case 'P':
			number = strconv.Itoa(1 + r.IntN(4))
		case 'C':
			number = strconv.Itoa(1 + r.IntN(255))
		}
		if quoted := r.IntN(2) == 0; quoted && after[0] == 'N' && r.IntN(4) == 0 {
			number = `"` + oddTexts[r.IntN(len(oddTexts))] + `"`
		} else if quoted {
			number = `"` + number + `"`
		}
		e = before + "(" + number + ")" + after[1:]
	}
}

// isPlain leaves out -0 and the large whole numbers, whose texts are others here.
func isPlain(number string) bool {
	f, err := strconv.ParseFloat(number, 64)
	return err != nil || f != 0 && (math.Abs(f) < 1e14 || !luavalue.IsWhole(f)) || number == "0"
}

// oddTexts are numbers of a kind that nobody writes as such, and texts that are none.
var oddTexts = []string{"", " ", "x", "5x", " 7 ", `\t7\n`, "1 2", "1_0", "1e", "0x", "+5", "+0x10", "-0x10", "--5", "-+5", "0x-5", "1e5.5", "5,5"}

// someNumber gives the text of a number.
func someNumber(r *rand.Rand) string {
	switch r.IntN(6) {
	case 0:
		return strconv.Itoa(r.IntN(2000) - 1000)
	case 1:
		return fmt.Sprintf("%.*f", r.IntN(8), (r.Float64()-0.5)*math.Pow10(r.IntN(14)))
	case 2:
		return strconv.FormatFloat((r.Float64()-0.5)*math.Pow10(r.IntN(60)-30), 'e', r.IntN(17), 64)
	case 3:
		return strconv.FormatFloat(float64(r.IntN(1000))/8, 'g', -1, 64)
	case 4:
		return fmt.Sprintf("0x%x", r.IntN(1<<20))
	}
	texts := []string{"5.", ".5", "010", "1e3", "1E-2", "0", "1e300"}
	return texts[r.IntN(len(texts))]
}
