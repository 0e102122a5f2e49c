package luahost

import (
	"fmt"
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

// TestYieldAcross: a coroutine cannot be left from within an operator.
func TestYieldAcross(t *testing.T) {
	for _, body := range []string{
		"local o = setmetatable({}, { __concat = coroutine.yield }) return o .. 'x'",
		"local o = setmetatable({}, { __concat = function() return (coroutine.yield()) end }) return 'x' .. o .. 'y'",
		"local o = setmetatable({}, { __newindex = function() coroutine.yield() end }) o.x = 1 return 1",
		"local o = setmetatable({}, { __index = function() return (coroutine.yield()) end }) return o.x",
		"for x in function() return (coroutine.yield()) end do end return 1",
	} {
		want(t, newFake(), "local ok, e = coroutine.resume(coroutine.create(function() "+body+" end)) return { ok, e }",
			`[false,"script.lua:1: attempt to yield across a metamethod or an iterator"]`)
	}
	want(t, newFake(), `local function f(n) if n == 0 then return coroutine.yield(1) end return f(n - 1) end
		local function g() local x = f(3) return x + 1 end
		local c = coroutine.wrap(function() local x = g() return x + 1 end) return { c(), c(5) }`, "[1,7]")
}

// TestManyKeys: a state of many small values is too much as one table.
func TestManyKeys(t *testing.T) {
	o := newFake()
	limits := spacious()
	limits.Memory /= 8
	for i := range 300_000 / 8 {
		o.state[fmt.Sprintf("%0100d", i)] = "1"
	}
	for _, body := range []string{"return state.all()", "return state.keys()"} {
		vm := loadWith(t, "function GET() "+body+" end", limits)
		_, err := vm.Call(t.Context(), o, request("GET"))
		if e := errs.From(err); e == nil || e.CodeOf() != "memory_limit" {
			t.Errorf("%s: %v, want memory_limit", body, err)
		}
	}
	vm := loadWith(t, "function GET() return #state.list{ limit = 1000 } end", limits)
	if r, err := vm.Call(t.Context(), o, request("GET")); err != nil || string(r.Body) != "1000" {
		t.Errorf("a page of them: %s, %v", r.Body, err)
	}
}
