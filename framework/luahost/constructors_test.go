package luahost

import (
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// TestConstructors checks that list items in a table constructor get consecutive indexes, and that named fields do not consume an index.
func TestConstructors(t *testing.T) {
	fifty := strings.Repeat("7, ", 50)
	for _, c := range [][2]string{
		{"{ 1, 2, k = f() }", "2 items from 1 to 2, k = 97"},
		{"{ 1, 2, k = ... }", "2 items from 1 to 2, k = 5"},
		{"{ 1, 2, ['k'] = f(), }", "2 items from 1 to 2, k = 97"},
		{"{ k = f(), f() }", "3 items from 97 to 99, k = 97"},
		{"{ k = f() }", "0 items from nil to nil, k = 97"},
		{"{ " + fifty + "k = f() }", "50 items from 7 to 7, k = 97"},
		{"{ " + fifty + "k = f(), 8 }", "51 items from 7 to 8, k = 97"},
		{"{ " + fifty + "f() }", "53 items from 7 to 99, k = nil"},
		{"{ " + fifty + "k = 1, ... }", "52 items from 7 to 6, k = 1"},
		{"{ " + fifty + fifty + "k = #{ " + fifty + "k = f() }, f() }", "103 items from 7 to 99, k = 50"},
		{"{ " + strings.Repeat(fifty, 511) + "k = f() }", "25550 items from 7 to 7, k = 97"},
	} {
		want(t, newFake(), `local function f() return 97, 98, 99 end
			local function make(...) return `+c[0]+` end
			local t = make(5, 6)
			return #t .. ' items from ' .. tostring(t[1]) .. ' to ' .. tostring(t[#t]) .. ', k = ' .. tostring(t.k)`, c[1])
	}
	_, err := Compile([]byte("\nlocal t = { " + strings.Repeat(fifty, 511) + "8 }"))
	if e := errs.From(err); e == nil || e.Message != "script.lua:2: a table constructor has more than 25550 items" {
		t.Error(err)
	}
}
