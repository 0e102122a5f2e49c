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

// TestPayloadMemory: what a request brings counts before the script begins, and
// when its parts are read.
func TestPayloadMemory(t *testing.T) {
	testenv.SkipIfRace(t)
	var form []model.Field
	for range 20_000 {
		form = append(form, model.Field{Name: strings.Repeat("n", 100) + string(rune('a'+len(form)%26)) + strings.Repeat("m", len(form)/26%100), Value: strings.Repeat("v", 2000)})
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
		"less of it": {model.Call{Form: form[:2000]}, "return #call.form[next(request)]", ""},
		"body": {model.Call{Type: "text/plain", Body: make([]byte, 20<<20)},
			"local s = ('x'):rep(15 * 2 ^ 20) return #call.body .. #s", "too_large"},
		"JSON twice": {objects(30_000), "return #call.json.a", "too_large"},
		"JSON once":  {objects(30_000), "return #request.a", ""},
		"script bug": {objects(1000), "return ('x'):rep(2 ^ 25)", "memory_limit"},
		"one body":   {model.Call{Type: "text/plain", Body: make([]byte, 20<<20)}, "return #call.body", ""},
	} {
		c.call.Method = "POST"
		vm := loadWith(t, "function POST(request, call) "+c.body+" end", spacious())
		_, err := vm.Call(t.Context(), newFake(), model.Request{Call: c.call})
		if e := errs.From(err); (e == nil) != (c.code == "") || e != nil && e.CodeOf() != c.code {
			t.Errorf("%s: %v, want %q", name, err, c.code)
		}
	}
}

// TestCSVIsBounded: neither long rows nor many of them get around the limits.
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

// TestPrograms does what FuzzProgram does with a number of random programs. They
// must be such that all ways to end are met.
func TestPrograms(t *testing.T) {
	random := testenv.Rand(t)
	var n nursery
	t.Cleanup(n.stop)
	ended, peak := map[string]int{}, 0
	for range randomPrograms {
		r := n.survive(t, write(randomChoices(random)))
		for _, run := range r.Runs {
			ended[run.Code]++
		}
		peak = max(peak, r.Peak)
	}
	for _, code := range slices.Sorted(maps.Keys(ended)) {
		t.Logf("%6d %s", ended[code], code)
	}
	t.Logf("the child took %d MiB at most", peak>>20)
	calls := 8 * randomPrograms
	if ended[""] < calls/4 || ended["script_failed"] < calls/20 || ended["step_limit"] == 0 { // one program in 15 meets that
		t.Error("the programs end in too few ways")
	}
}
