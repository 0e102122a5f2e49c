package luahost

import (
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

const beforeFunctions = `local function adds(s) return function(_, call) call.ran = (call.ran or "") .. s end end ` +
	`local a, b, c = adds "a", adds "b", adds "c" function GET(_, call) return call.ran or "none" end` + "\n"

// TestBeforeLists checks which functions run, and that a script that drops one loads but cannot be saved.
func TestBeforeLists(t *testing.T) {
	for _, c := range []struct {
		source, ran string
		dropped     int // the line of the error
	}{
		{"object.before = {}", "none", 0},
		{"object.before = { a, { b, {} }, c }", "abc", 0},
		{"object.before = { a, function() return 'stop' end, error }", "stop", 0},
		{"for _, f in ipairs{ a, b, c } do object.before = { object.before or {}, f } end", "abc", 0},
		{"object.before = a object.before = { b, a } table.insert(object.before, c)", "bac", 0},
		{"object.before = a object = { before = object.before } local t = {} t.before = b", "a", 0},
		{"object.before = a for _ = 1, 2 do local f = object.before object.before = function(...) f(...) b(...) end end", "abb", 0},
		{"object.before = a\nobject.before = b\nobject.before = { object.before, c }", "bc", 3},
		{"object.before = { a, b }\nobject.before = { b }", "b", 3},
		{"object.before = a\nobject = { before = b }", "b", 3},
		{"object = { before = adds 'a' }\nobject = {}", "none", 3},
		{"object.before = { a }\nobject['bef' .. 'ore'] = nil", "none", 3},
		{"local function guard(f)\nobject.before = f end\nguard(a) guard(b)", "b", 3},
	} {
		vm := load(t, beforeFunctions+c.source)
		if res, err := vm.Call(t.Context(), newFake(), request("GET")); err != nil || string(res.Body) != c.ran {
			t.Errorf("%s: got %q, %v, want %q", c.source, res.Body, err, c.ran)
		}
		err := errs.From(vm.Check())
		if (err != nil) != (c.dropped > 0) || err != nil && (err.Line != c.dropped || !strings.Contains(err.Message, "drops an earlier")) {
			t.Errorf("%s: Check returned %v, want an error in line %d", c.source, err, c.dropped)
		}
	}
}

func TestInvalidBeforeLists(t *testing.T) {
	for source, want := range map[string]string{
		"object.before = { later, a }":                        "found nil",
		"object.before = { a, later }":                        "found nil",
		"object.before = { a, guard = b }":                    "found a table",
		"object.before = {} object.before[1] = object.before": "found a table",
	} {
		p, err := Compile([]byte(beforeFunctions + source + " function later() end"))
		if err == nil {
			_, err = p.NewVM(DefaultLimits(), nil)
		}
		if !errs.Is(err, errs.Source) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", source, err, want)
		}
	}
}
