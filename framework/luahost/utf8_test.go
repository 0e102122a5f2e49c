package luahost

import (
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// TestUTF8 checks the utf8 library. The expected results of the standard functions come from Lua 5.4.
func TestUTF8(t *testing.T) {
	for _, c := range []struct{ body, want string }{
		{`return { utf8.len("né€😀"), utf8.len(""), utf8.len("né", 2), utf8.len("né", 2, 2), utf8.len("né", -2), utf8.len("né", 4), ` +
			`utf8.len("né", 1, 0) }`, "[4,0,1,1,1,0,0]"},
		{`return { tostring(utf8.len("a\255")), select(2, utf8.len("a\255")), select(2, utf8.len("né", 3)) }`, `["nil",2,3]`},
		{`return { utf8.char(110, 233, 8364, 128512), utf8.char() }`, `["né€😀",""]`},
		{`return { utf8.codepoint("né€", 1, -1) }`, "[110,233,8364]"},
		{`return { utf8.codepoint("né"), utf8.codepoint("né", 2), #{ utf8.codepoint("né", 3, 2) } }`, "[110,233,0]"},
		{`local out = {} for p, c in utf8.codes("né€!") do out[#out + 1] = p .. ":" .. c end return out`,
			`["1:110","2:233","4:8364","7:33"]`},
		{`for p, c in utf8.codes("") do error("x") end return 1`, "1"},
		{`return { utf8.offset("né€!", 3), utf8.offset("né€!", -1), utf8.offset("né€!", -2), utf8.offset("né€!", 5), ` +
			`utf8.offset("né€!", 0, 5), utf8.offset("né€!", 2, 2), utf8.offset("né€!", 0) }`,
			"[4,7,4,8,4,4,1]"},
		{`return { tostring(utf8.offset("né", 4)), tostring(utf8.offset("né", -3)), utf8.offset("", 1), utf8.offset("", 0) }`,
			`["nil","nil",1,1]`},
		{`local n = 0 for c in ("né€😀\0"):gmatch(utf8.charpattern) do n = n * 10 + #c end return n`, "12341"},
		{`return { utf8.sub("né€😀!", 2, 4), utf8.sub("né€", -2), utf8.sub("né€", -2, -2), utf8.sub("né", 5), utf8.sub("né", 2, 1), ` +
			`utf8.sub("né", 0, 20), utf8.sub("né", -9, 1) }`,
			`["é€😀","é€","é","","","né","n"]`},
		{`return { utf8.key(" ADA \194\160 Löve "), utf8.key("ada lo\204\136ve"), utf8.key("Σ"), utf8.key("नमस्ते"), ` +
			`utf8.key("o'Neil@example.com"), #utf8.key(("é"):rep(100)) }`,
			`["ada löve","ada löve","σ","नमस्ते","o'neil@example.com",200]`},
		{`for _, name in ipairs{ "", " ", "a\nb", "ada\226\128\139", "\226\128\174ada", "ada\194\173", "a\255", ("a"):rep(101), ` +
			`("\239\183\186"):rep(100) } do assert(utf8.key(name) == nil, name) end return 1`, "1"},
		{`return utf8.normalize("u\204\136 \255 ²") == "\195\188 \255 ²"`, "true"},
		{`return utf8.sub("a\255é€", 2, 3) == "\255é"`, "true"},
	} {
		want(t, newFake(), c.body, c.want)
	}
	for body, text := range map[string]string{
		`utf8.len()`:                          "string expected",
		`utf8.len("a", 3)`:                    "initial position out of bounds",
		`utf8.len("a", 1, 2)`:                 "final position out of bounds",
		`utf8.char(-1)`:                       "value out of range",
		`utf8.char(0xD800)`:                   "value out of range",
		`utf8.char(0/0)`:                      "value out of range",
		`utf8.codepoint("a", 2, 3)`:           "out of bounds",
		`utf8.codepoint("\255")`:              "invalid UTF-8 code at byte 1",
		`for _ in utf8.codes("a\255") do end`: "invalid UTF-8 code at byte 2",
		`utf8.offset("é", 1, 2)`:              "initial position is a continuation byte",
		`utf8.offset("é", 1, 5)`:              "position out of bounds",
		`utf8.sub("a")`:                       "number expected",
		`utf8.sub(nil, 1)`:                    "string expected",
		`utf8.key()`:                          "string expected",
	} {
		_ = wantError(t, newFake(), body, errs.Script, text)
	}
	for _, call := range []string{
		"utf8.len(s)", "utf8.sub(s, -1)", "utf8.offset(s, 1e9)", "utf8.offset(s, -1e9)", "utf8.codepoint(s, 1, 1000)",
		"utf8.char(65)", "utf8.key(s)", "utf8.key(utf8.sub(s, 1, 100))",
	} {
		_ = wantError(t, newFake(), "local s = ('é'):rep(1e6) while true do "+call+" end", errs.Limit, "step_limit")
	}
	_ = wantError(t, newFake(), "local s = ('é'):rep(1e4) while true do utf8.normalize(s) end", errs.Limit, "step_limit")
}
