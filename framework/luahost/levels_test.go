package luahost

import (
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// TestErrorOfAHelper: the error of a helper names the line that called it.
func TestErrorOfAHelper(t *testing.T) {
	e := wantError(t, newFake(), `
		local function check(v)
			if type(v) ~= "number" then error("number wanted", 2) end
		end
		check("x")`, errs.Script, "script.lua:5: number wanted")
	if e.Line != 5 {
		t.Errorf("line %d", e.Line)
	}
}
