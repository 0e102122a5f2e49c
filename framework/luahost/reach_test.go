package luahost

import (
	"fmt"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// TestYieldAcross checks that a coroutine cannot yield from inside a metamethod or an iterator.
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

// TestManyKeys checks that loading many small state values at once hits the memory limit, while loading a single page does not.
func TestManyKeys(t *testing.T) {
	o := newFake()
	limits := longTimeLimits()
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
		t.Errorf("one page: got %s, %v, want 1000", r.Body, err)
	}
}
