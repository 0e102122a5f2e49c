package luahost

import (
	"slices"
	"testing"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
)

// TestNumberText checks that a number converts to the same string everywhere.
func TestNumberText(t *testing.T) {
	numbers := map[string]string{
		"1250000.49": "1250000.49", "0.1": "0.1", "0.1 + 0.2": "0.3", "1/3": "0.33333333333333", "-2.5": "-2.5", "1e-5": "1e-05",
		"1767607200.123456": "1767607200.1235", "12": "12", "-0": "0", "1e5": "100000", "1e15": "1000000000000000",
		"2^53": "9007199254740992", "-2^53": "-9007199254740992", "2^60": "1.1529215046068e+18", "1e300": "1e+300", "1/0": "inf",
		"-1/0": "-inf", "0/0": "nan",
	}
	for _, expression := range []string{
		"n .. ''", "'' .. n", "'' .. n .. ''", "n .. object", "'' .. (object .. n)", "'' .. n .. object", "tostring(n)",
		"table.concat{ n }", "table.concat({ '', '' }, n)", "('%s'):format(n)", "string.upper(n):lower()", "string.sub(n, 1)",
		"string.match(n, '.*')", "string.reverse(string.reverse(n))", "(string.gsub('x', 'x', n))",
		"(string.gsub('x', 'x', { x = n }))", "(string.gsub('x', 'x', function() return n end))",
		"tostring(setmetatable({}, { __tostring = function() return n end })) .. ''", "html.render('{{n}}', { n = n })",
		"html.escape(n)", "select(2, pcall(assert, false, n)):match('[^ ]*$')",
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
		t.Errorf("got body %s and headers %v, %v", r.Body, r.Header, err)
	}
	for body, text := range map[string]string{
		"error(2.5e6 + 0.25)":                         "script.lua:1: 2500000.25",
		"return { [1250000.49] = 1 }":                 "the key 1250000.49 is not a string",
		"return 1, 1250000.49":                        "not 1250000.49",
		"state.list{ limit = 1250000.49 }":            "not 1250000.49",
		"log.query{ [1250000.49] = 1 }":               "no option '1250000.49'",
		"string[1250000.49] = 1":                      "key '1250000.49'",
		"local t = { {}, 1 } return 0.5 .. 'x' .. {}": "attempt to concatenate a table value",
	} {
		_ = wantError(t, newFake(), body, errs.Script, text)
	}
}

// TestNumericStrings checks that numeric strings, such as query parameters, are accepted wherever Lua expects a number.
func TestNumericStrings(t *testing.T) {
	for body, result := range map[string]string{
		`local t = {} for i = "1", "3" do t[i] = i end return t`:                                   "[1,2,3]",
		`local t = {} for i = " 3", "0x1", "-1e0" do t[#t + 1] = i end return t`:                   "[3,2,1]",
		`local n = 0 for i = 1, "0" do n = n + 1 end return n`:                                     "0",
		`return { select("2", "a", "b", "c") }`:                                                    `["b","c"]`,
		`math.randomseed("7") return math.random("3", "3")`:                                        "3",
		`state.set("n", "5") return state.incr("n")`:                                               "6",
		`return { state.incr("n", "2"), state.incr("n", "-0.5") }`:                                 "[2,1.5]",
		`state.set("2026:a", 1) return { state.keys(2026), (state.list{ prefix = 2026 })[1].key }`: `[["2026:a"],"2026:a"]`,
		`return { 010, 0x10, 1e1, -010 }`:                                                          "[10,16,10,-10]",
		`return time.iso("0")`:                                                                     "1970-01-01T00:00:00.000Z",
		`return #crypto.random_hex("4")`:                                                           "8",
		`return ("%d %5i %022d"):format("820982911946154508", "-820982911946154509", ` +
			`"9223372036854775807")`: "820982911946154508 -820982911946154509 0009223372036854775807",
		`return json.decode(5)`:                      "5",
		`return #log.query{ since = "0", text = 5 }`: "0",

		`return { tonumber("ff", "16"), tonumber(10, 16), tonumber(" 0x10 "), tonumber("010"), ` +
			`tostring(tonumber("\194\1607")) }`: `[255,16,16,10,"nil"]`,
	} {
		want(t, newFake(), body, result)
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
			t.Errorf("%s: got line %d, want 1", body, e.Line)
		}
	}
	_ = wantError(t, newFake(), `fail("404", "not_found", "There is nothing")`, errs.Refused, "not_found")
}
