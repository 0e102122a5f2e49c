package luahost

import (
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// TestErrorLevelTwo checks that error(message, 2) in a helper reports the line of the helper's caller.
func TestErrorLevelTwo(t *testing.T) {
	e := wantError(t, newFake(), `
		local function check(v)
			if type(v) ~= "number" then error("number wanted", 2) end
		end
		check("x")`, errs.Script, "script.lua:5: number wanted")
	if e.Line != 5 {
		t.Errorf("got line %d, want 5", e.Line)
	}
}
