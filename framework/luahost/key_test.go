package luahost

import (
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestLargeKeys checks that a large numeric key, which may come from a client, costs no more memory than a string key.
func TestLargeKeys(t *testing.T) {
	testenv.SkipIfRace(t)
	for _, c := range [][2]string{
		{"local seen = {} for id = 5012345, 5022345 do seen[id] = true end return tostring(seen[5012345]) .. tostring(seen[5]) .. #seen",
			"truenil0"},
		{"local t = { 1, 2 } t[1048575], t[1048576] = 5, 6 return t[1048575] + t[1048576]", "11"},
		{"local t = { 'a' } t[5012345] = 'b' t[2] = 'c' local s = '' for k, v in pairs(t) do s = s .. k .. v end return s .. #t",
			"1a2c5012345b2"},
		{"local t = { 'a' } t[5012345] = 'b' table.insert(t, 'c') local s = '' for k, v in ipairs(t) do s = s .. k .. v end return s",
			"1a2c"},
		{"local t = {} t[5012345] = 'b' t[0] = 'a' return unpack(t, 5012345, 5012345) .. unpack(t, 0, 0) .. table.concat(t, '', " +
			"5012345, 5012345)", "bab"},
		{"local t = { 1, 2 } local a = table.maxn(t) t[5012345] = 1 local b = table.maxn(t) t[5012345] = nil " +
			"return a .. ' ' .. b .. ' ' .. table.maxn(t)", "2 5012345 2"},
		{"local t = {} t[5012345] = 1 t[5012345] = nil return tostring(next(t))", "nil"},
	} {
		want(t, newFake(), c[0], c[1])
	}
	_ = wantError(t, newFake(), "local t = {} for i = 1, 9 do t[i] = {} t[i][900000] = true end", errs.Limit, "tostring(key)")
	_ = wantError(t, newFake(), "local t = {} t[1048575] = 1 t[#t + 1] = 1", errs.Limit, "a list of more than 1048575 items")
	_ = wantError(t, newFake(), "local t = {} t[1048575] = 1 table.insert(t, 1)", errs.Limit, "a list of more than 1048575 items")
}
