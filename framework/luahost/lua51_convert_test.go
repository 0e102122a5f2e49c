//go:build external

package luahost

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/sdk/testenv"
)

// conversions lists expressions that convert between numbers and strings. $N is any number or string, $I a small
// integer, $P an integer from 1 to 4, and $C a byte value.
var conversions = []string{
	"$N .. ''", "$N .. $N .. $N", "tostring($N)", "table.concat({ $N, $N }, $N)", "-$N", "$N + $N", "$N - $N", "$N * $N", "$N / $N",
	"$I % $I", "$I ^ $I", "tonumber($N)", "tonumber($C, 16)", "tonumber($P, $I)", "$N == $N", "select($I, 1, 2, 3)", "assert($N, $N)",
	"loop($I, $I, $I)", "loop($N, $I)", "loop($I, $N, 1e300)", "string.len($N)", "string.upper($N)", "string.lower($N)",
	"string.reverse($N)", "string.rep($N, $I)", "string.sub('hello world', $I, $I)", "string.sub($N, $I)", "string.byte('hello', $I)",
	"string.byte('hello', $I, $I)", "string.byte($N)", "string.char($C, $C)", "string.find('hello', 'l', $I)",
	"string.find($N, $I, 1, true)", "string.match($N, '%d+')", "string.gsub('hello', 'l', $N, $P)", "string.gsub($N, '%d', $I)",
	"string.format('%d %5d %-5i', $I, $I, $I)", "string.format('%x %o %X %u', $C, $C, $C, $C)", "string.format('%c', $C)",
	"string.format('%s %10.3s', $N, $N)", "string.format('%q', $N)", "string.format('%f %.2f %e', $N, $N, $N)",
	"string.format('%g %.14g', $N, $N)", "edit(table.insert, $P, $N)", "edit(table.insert, $N)", "(edit(table.remove, $P))",
	"table.concat({ 1, 2, 3, 4 }, $N, $P, $P)", "unpack({ 1, 2, 3, 4 }, $I, $I)", "math.abs($N)", "math.ceil($N)", "math.floor($N)",
	"math.sqrt($C)", "math.max($N, $N, $N)", "math.min($N, $N, $N)", "math.fmod($N, $P)", "math.modf($I)", "math.pow($I, $P)",
	"math.exp($I)", "math.log($P)", "math.log10($P)", "math.sin($I)", "math.cos($I)", "math.tan($I)", "math.atan2($I, $P)",
	"math.deg($I)", "math.rad($I)", "math.ldexp($N, $I)", "math.frexp($N)", "math.random($P, $I) ~= nil", "$N .. object",
	"object .. $N .. $N", "$N .. $N .. object",
}

// conversionsPrelude defines the helpers for conversions. The helpers mask three known differences: the station keeps all digits
// of integers from 1e14 to 2^53, the station prints -0 as 0, and C prints -nan on some CPUs.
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

// TestConversionsLikeLua checks that functions and operators convert their operands as in Lua 5.1.
func TestConversionsLikeLua(t *testing.T) {
	random := testenv.Rand(t)
	const together = 200
	for n := 0; n < 10*randomPrograms; n += together {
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

// expression returns a random conversion with its placeholders filled in.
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

// isPlain returns false for -0 and large integers, which the station formats differently from Lua 5.1.
func isPlain(number string) bool {
	f, err := strconv.ParseFloat(number, 64)
	return err != nil || f != 0 && (math.Abs(f) < 1e14 || !luavalue.IsWhole(f)) || number == "0"
}

// oddTexts lists unusual numeric strings, and strings that are not numbers.
var oddTexts = []string{
	"", " ", "x", "5x", " 7 ", `\t7\n`, "1 2", "1_0", "1e", "0x", "+5", "+0x10", "-0x10", "--5", "-+5", "0x-5", "1e5.5", "5,5",
}

// someNumber returns a random number literal.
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
