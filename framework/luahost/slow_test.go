//go:build slow || soak

package luahost

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestPayloadMemory checks that request data counts toward the memory limit, both before the script starts and when
// fields of `call` are read.
func TestPayloadMemory(t *testing.T) {
	testenv.SkipIfRace(t)
	var form []model.Field
	for range 20_000 {
		name := strings.Repeat("n", 100) + string(rune('a'+len(form)%26)) + strings.Repeat("m", len(form)/26%100)
		form = append(form, model.Field{Name: name, Value: strings.Repeat("v", 2000)})
	}
	objects := func(n int) model.Call {
		return model.Call{Type: "application/json", Body: []byte(`{"a":[` + strings.Repeat(`{"b":0},`, n) + "0]}")}
	}
	for name, c := range map[string]struct {
		call model.Call
		body string
		code string
	}{
		"JSON":       {model.Call{Type: "application/json", Body: []byte(`{"a":` + big(8<<20) + "}")}, "return 1", "too_large"},
		"JSON list":  {model.Call{Type: "application/json", Body: []byte(big(8 << 20))}, "return 1", "too_large"},
		"small JSON": {model.Call{Type: "application/json", Body: []byte(big(8 << 10))}, "return #call.json", ""},
		"form":       {model.Call{Form: form}, "return 1", "too_large"},
		"query":      {model.Call{Query: form}, "return 1", "too_large"},
		"small form": {model.Call{Form: form[:2000]}, "return #call.form[next(request)]", ""},
		"body": {model.Call{Type: "text/plain", Body: make([]byte, 20<<20)},
			"local s = ('x'):rep(15 * 2 ^ 20) return #call.body .. #s", "too_large"},
		"JSON twice": {objects(30_000), "return #call.json.a", "too_large"},
		"JSON once":  {objects(30_000), "return #request.a", ""},
		"script bug": {objects(1000), "return ('x'):rep(2 ^ 25)", "memory_limit"},
		"one body":   {model.Call{Type: "text/plain", Body: make([]byte, 20<<20)}, "return #call.body", ""},
	} {
		c.call.Method = "POST"
		vm := loadWith(t, "function POST(request, call) "+c.body+" end", longTimeLimits())
		_, err := vm.Call(t.Context(), newFake(), model.Request{Call: c.call})
		if e := errs.From(err); (e == nil) != (c.code == "") || e != nil && e.CodeOf() != c.code {
			t.Errorf("%s: %v, want %q", name, err, c.code)
		}
	}
}

// TestCSVIsBounded checks that neither long rows nor many rows bypass the limits.
func TestCSVIsBounded(t *testing.T) {
	for _, c := range []struct{ body, code string }{
		{"csv.parse((','):rep(4e6))", "memory_limit"},
		{"csv.parse((',\\n'):rep(2e6), { header = false })", "memory_limit"},
		{"csv.parse('\"' .. ('x'):rep(1e7))", "memory_limit"},
		{"while true do csv.parse(('\\n'):rep(1e6)) end", "step_limit"},
		{"while true do csv.parse('a') end", "step_limit"},
		{"local s = ('\\252'):rep(1e6) while true do csv.parse(s) end", "step_limit"},
		{"csv.parse(('\\252'):rep(1e7))", "memory_limit"},
		{"local s = ('\"'):rep(1e6) local t = {} for i = 1, 40 do t[i] = s end csv.format{ t }", "memory_limit"},
		{"local t = {} for i = 1, 1000 do t[i] = i end while true do csv.format{ t } end", "step_limit"},
	} {
		_ = wantError(t, newFake(), c.body, errs.Limit, c.code)
	}
	want(t, newFake(), "return #csv.parse('a,b\\n' .. ('some,text\\n'):rep(20000))", "20000")
}

// TestPrograms runs the FuzzProgram checks on random programs. The outcomes must include successful calls, script errors and
// step limit errors.
func TestPrograms(t *testing.T) {
	random := testenv.Rand(t)
	var n childRunner
	t.Cleanup(n.stop)
	ended, peak := map[string]int{}, 0
	for range randomPrograms {
		r := n.mustRun(t, write(randomChoices(random)))
		for _, run := range r.Runs {
			ended[run.Code]++
		}
		peak = max(peak, r.Peak)
	}
	for _, code := range slices.Sorted(maps.Keys(ended)) {
		t.Logf("%6d %s", ended[code], code)
	}
	t.Logf("the child peaked at %d MiB", peak>>20)
	calls := 8 * randomPrograms
	if ended[""] < calls/4 || ended["script_failed"] < calls/20 || ended["step_limit"] == 0 { // about one program in 15 hits the step limit
		t.Error("the programs do not cover enough outcomes")
	}
}
