package kernel_test

import (
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"

	"pgregory.net/rapid"
)

// A value that the state API accepts must read back unchanged no matter where it was stored. Any other value must be rejected with
// an error that names the path to the invalid part. This file generates both kinds of values, and the scripts that check them.

// luaValue is a Lua value that the state API accepts.
type luaValue struct {
	Lua  string // an expression that evaluates to the value
	Data any    // the value as encoding/json decodes it
}

// Check returns an error if the JSON text differs from the value.
func (v luaValue) Check(text []byte) error {
	var got any
	if err := json.Unmarshal(text, &got); err != nil {
		return fmt.Errorf("%s encodes as invalid JSON %q: %w", v.Lua, text, err)
	}
	if !reflect.DeepEqual(v.Data, got) { // go-cmp takes exponential time on deep values
		return fmt.Errorf("%s encodes as %s", v.Lua, text)
	}
	return nil
}

// invalidValue is a Lua value that the state API rejects.
type invalidValue struct {
	Lua  string // an expression that evaluates to the value
	Path string // path to the invalid part, as shown in the error message, such as "value.a[2]"
	Text string // a substring of the error message
}

// maxNesting is the maximum table depth of a value.
const maxNesting = 128

// luaValues generates values that the state API accepts.
func luaValues() *rapid.Generator[luaValue] {
	return rapid.OneOf(rapid.Custom(func(t *rapid.T) luaValue { return drawValue(t, 4) }), rapid.Custom(drawDeep))
}

// drawValue draws a value with at most depth levels of tables.
func drawValue(t *rapid.T, depth int) luaValue {
	kinds := []func(*rapid.T) luaValue{drawConstant, drawNumber, drawNumber, drawString, drawString}
	if depth > 0 {
		kinds = append(kinds,
			func(t *rapid.T) luaValue { return drawArray(t, depth-1) },
			func(t *rapid.T) luaValue { return drawObject(t, depth-1) })
	}
	return kinds[rapid.IntRange(0, len(kinds)-1).Draw(t, "kind")](t)
}

func drawConstant(t *rapid.T) luaValue {
	return rapid.SampledFrom([]luaValue{
		{"true", true}, {"false", false}, {"json.null", nil}, {"{}", map[string]any{}}, {"json.array()", []any{}},
		{"json.array({ 1 })", []any{1.0}},
		{"(function() local t = json.array({ 1 }) table.remove(t) return t end)()", []any{}},
		{`json.decode('{"a":[],"b":{}}')`, map[string]any{"a": []any{}, "b": map[string]any{}}},
	}).Draw(t, "constant")
}

func drawNumber(t *rapid.T) luaValue {
	const whole = 1 << 53
	f := rapid.OneOf(
		rapid.SampledFrom([]float64{
			0, 1, -1, 0.1, -0.5, whole, -whole, whole - 1, whole/2 + 0.5, 5e-324, 1e-7, 1e-6, 123456.789, math.Pi, 0x1p-1022,
		}),
		rapid.Map(rapid.Int64Range(-whole, whole), func(n int64) float64 { return float64(n) }),
		rapid.Float64Range(-whole, whole),
		rapid.Float64Range(-1, 1),
	).Draw(t, "number")
	return luaValue{number(f), f}
}

func number(f float64) string { return strconv.FormatFloat(f, 'g', -1, 64) }

func drawString(t *rapid.T) luaValue {
	s := text().Draw(t, "string")
	return luaValue{quote(s), s}
}

// text generates valid UTF-8, including strings that could break escaping or a file format.
func text() *rapid.Generator[string] {
	return rapid.OneOf(
		rapid.String(),
		rapid.SampledFrom([]string{
			"", "\x00", "a\tb\nc\rd", `"\`, "\u2028\u2029", "\ufffd", "\ufeff", "é€😀", "\x7f\u0080",
			"null", "1", "1e5", "</script>", `\u0041`, "\r\n",
		}),
		rapid.Map(rapid.IntRange(1, 2000), func(n int) string { return strings.Repeat("long ", n) }),
	)
}

// quote returns a Lua literal for arbitrary bytes.
func quote(s string) string {
	var b strings.Builder
	b.WriteByte('"')
	for i := range len(s) {
		if c := s[i]; c < ' ' || c > '~' || c == '"' || c == '\\' {
			fmt.Fprintf(&b, `\%03d`, c)
		} else {
			b.WriteByte(c)
		}
	}
	b.WriteByte('"')
	return b.String()
}

func drawArray(t *rapid.T, depth int) luaValue {
	v := luaValue{"{ ", []any{}}
	list := []any{}
	for range rapid.IntRange(1, 4).Draw(t, "length") {
		e := drawValue(t, depth)
		v.Lua += e.Lua + ", "
		list = append(list, e.Data)
	}
	return luaValue{v.Lua + "}", list}
}

// keys generates field names, including ones that look like numbers, keywords or paths.
func keys() *rapid.Generator[string] {
	unusual := []string{"", "1", "-1", "a b", "end", "é", "\"", "a.b", "\n"}
	return rapid.OneOf(rapid.StringMatching(`[a-z_][a-z0-9_]{0,8}`), rapid.SampledFrom(unusual))
}

func drawObject(t *rapid.T, depth int) luaValue {
	lua, fields := "{ ", map[string]any{}
	for _, k := range rapid.SliceOfNDistinct(keys(), 1, 4, rapid.ID[string]).Draw(t, "keys") {
		e := drawValue(t, depth)
		lua += "[" + quote(k) + "] = " + e.Lua + ", "
		fields[k] = e.Data
	}
	return luaValue{lua + "}", fields}
}

// drawDeep draws a deeply nested value within the nesting limit.
func drawDeep(t *rapid.T) luaValue {
	n := rapid.OneOf(rapid.IntRange(1, maxNesting), rapid.Just(maxNesting)).Draw(t, "levels")
	var data any = 1.0
	for range n {
		data = []any{data}
	}
	return luaValue{nested(n), data}
}

func nested(levels int) string {
	return fmt.Sprintf("(function() local t = 1 for i = 1, %d do t = { t } end return t end)()", levels)
}

// invalidParts lists fragments that make any value containing them invalid. Each Path is relative to its fragment.
var invalidParts = []invalidValue{
	{"0/0", "", "NaN cannot be encoded as JSON"},
	{"1/0", "", "an infinite number cannot be encoded as JSON"},
	{"-1/0", "", "an infinite number cannot be encoded as JSON"},
	{"2^53 + 2", "", "whole numbers above 2^53 lose precision"},
	{"-(2^53) - 2", "", "whole numbers above 2^53 lose precision"},
	{"1e300", "", "whole numbers above 2^53 lose precision"},
	{`"\255"`, "", "the string is not valid UTF-8 at byte 1"},
	{`"ok\192\175"`, "", "the string is not valid UTF-8 at byte 3"},
	{`"\237\160\128"`, "", "the string is not valid UTF-8 at byte 1"},
	{"print", "", "a function cannot be encoded as JSON"},
	{"function() end", "", "a function cannot be encoded as JSON"},
	{"coroutine.create(function() end)", "", "a thread cannot be encoded as JSON"},
	{"{ 1, nil, 3 }", "[2]", "a list cannot have gaps"},
	{"{ [3] = 1 }", "[1]", "a list cannot have gaps"},
	{"{ 1, 2, a = 3 }", "", `has the key "a" in addition to list items`},
	{"{ 1, [true] = 3 }", "", "has the key of type boolean in addition to list items"},
	{"{ [1.5] = 1 }", "", "the key 1.5 is not a string"},
	{"{ [0] = 1 }", "", "the key 0 is not a string"},
	{"{ [-1] = 1 }", "", "the key -1 is not a string"},
	{"{ [false] = 1 }", "", "the key of type boolean is not a string"},
	{"{ [print] = 1 }", "", "the key of type function is not a string"},
	{"{ [json.null] = 1 }", "", "the key of type userdata is not a string"},
	{`{ ["\255"] = 1 }`, "", "a key is not valid UTF-8"},
	{"(function() local t = {} t.x = { t } return t end)()", ".x[1]", "the table contains itself"},
	{"(function() local t = { 1 } t[2] = t return t end)()", "[2]", "the table contains itself"},
	{"(function() local t = json.array() t.a = 1 return t end)()", "", `has the key "a" but is marked as an array`},
}

// invalidValues generates values that the state API rejects. Each value has one invalid part among valid parts.
func invalidValues() *rapid.Generator[invalidValue] {
	return rapid.Custom(func(t *rapid.T) invalidValue {
		r := rapid.SampledFrom(invalidParts).Draw(t, "invalid part")
		wraps := rapid.IntRange(0, 4).Draw(t, "levels")
		if rapid.IntRange(0, 20).Draw(t, "deep") == 0 {
			r = invalidValue{nested(maxNesting + 1 - wraps), strings.Repeat("[1]", maxNesting-wraps), "nested more than 128 levels deep"}
		}
		for range wraps {
			r = wrap(t, r)
		}
		r.Path = shorten("value" + r.Path)
		return r
	})
}

// wrap nests an invalid value in a table.
func wrap(t *rapid.T, r invalidValue) invalidValue {
	if rapid.Bool().Draw(t, "array") {
		before, lua := rapid.IntRange(0, 2).Draw(t, "before"), "{ "
		for range before {
			lua += drawValue(t, 1).Lua + ", "
		}
		return invalidValue{lua + r.Lua + ", " + drawValue(t, 1).Lua + " }", fmt.Sprintf("[%d]", before+1) + r.Path, r.Text}
	}
	names := rapid.SliceOfNDistinct(keys(), 2, 2, rapid.ID[string]).Draw(t, "keys")
	lua := "{ [" + quote(names[0]) + "] = " + drawValue(t, 1).Lua + ", [" + quote(names[1]) + "] = " + r.Lua + " }"
	return invalidValue{lua, keyPath(names[1]) + r.Path, r.Text}
}

// keyPath formats a field as it appears in a path: .name or ["any name"].
func keyPath(key string) string {
	if strings.Trim(key, "abcdefghijklmnopqrstuvwxyz_0123456789") == "" && strings.Trim(key[:min(1, len(key))], "0123456789") != "" {
		return "." + key
	}
	return "[" + strconv.Quote(key) + "]"
}

// shorten truncates a path to 200 bytes, as error messages do.
func shorten(path string) string {
	const limit, mark = 200, "…"
	if len(path) <= limit {
		return path
	}
	n := limit - len(mark)
	for path[n]&0xc0 == 0x80 {
		n--
	}
	return path[:n] + mark
}

// luaKey returns the state key under which a selfChecking script stores value i.
func luaKey(i int) string { return fmt.Sprintf("value:%04d", i) }

// selfChecking returns a script that checks the given cases. The POST handler stores the valid values and attempts to store
// the invalid ones. POST and GET then read everything back and return a list of problems, which is empty on success.
func selfChecking(values []luaValue, refusals []invalidValue) string {
	var b strings.Builder
	b.WriteString("local values, refused = {}, {}\n")
	for i, v := range values {
		fmt.Fprintf(&b, "values[%q] = function() return %s end\n", luaKey(i), v.Lua)
	}
	for i, r := range refusals {
		fmt.Fprintf(&b, "refused[%q] = { make = function() return %s end, path = %s, text = %s }\n",
			fmt.Sprintf("refused:%04d", i), r.Lua, quote("state.set: "+r.Path+": "), quote(r.Text))
	}
	b.WriteString(checks)
	return b.String()
}

const checks = `
local function same(a, b)
  if type(a) ~= "table" or type(b) ~= "table" then return a == b end
  for k, v in pairs(a) do if not same(v, b[k]) then return false end end
  for k in pairs(b) do if a[k] == nil then return false end end
  return true
end

local function check(wrong)
  local all, listed, after = state.all(), {}, nil
  repeat
    local rows
    rows, after = state.list{ after = after, limit = 7 }
    for _, row in ipairs(rows) do listed[row.key] = row.value end
  until not after
  for key, make in pairs(values) do
    local want, first = make(), state.get(key)
    local text = json.encode(want)
    if type(first) == "table" then -- the script may modify its copy
      for k in pairs(first) do first[k] = nil end
      first.changed = true
    end
    for how, got in pairs{ get = { state.get(key) }, all = { all[key] }, list = { listed[key] } } do
      if not same(want, got[1]) or json.encode(got[1]) ~= text then
        table.insert(wrong, key .. " by " .. how .. " is " .. json.encode(got[1]) .. ", not " .. text)
      end
    end
  end
  for key in pairs(refused) do
    if state.get(key) ~= "before" then table.insert(wrong, key .. " was changed") end
  end
  return wrong
end

function POST()
  local wrong = json.array()
  for key, make in pairs(values) do state.set(key, make()) end
  for key, r in pairs(refused) do
    state.set(key, "before")
    local ok, e = pcall(state.set, key, r.make())
    if ok or not string.find(e, r.path, 1, true) or not string.find(e, r.text, 1, true) then
      table.insert(wrong, key .. ": got " .. tostring(e) .. ", want " .. r.path .. r.text)
    end
  end
  return check(wrong)
end

function GET() return check(json.array()) end
`
