package luahost

import (
	"fmt"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// TestOutputRules checks results that the state cannot hold, and results whose copy would exceed a limit.
func TestOutputRules(t *testing.T) {
	const (
		script = `local rule = %s
			local function list(n, item) local t = {} for i = 1, n do t[i] = item end return t end
			local function value() %s end
			require("station.web").route("GET /{$}", { access = "public", output = { v = rule } }, function() return { v = value() } end)`
		list   = `{ type = "list", each = {} }`
		record = `{ type = "table", fields = { a = {} } }`
	)
	for _, c := range []struct{ rule, code, want string }{
		{`{ type = "integer" }`, `return math.huge`, "must have the type integer"},
		{`{ type = "boolean", default = true }`, `return false`, `{"v":false}`},
		{`{}`, `return print`, "must have the type string, got function"},
		{list, `return { "a", nil, "c" }`, "output.v[2] is missing"},
		{list, `return { "a", [0] = "secret", b = "secret" }`, `{"v":["a"]}`},
		{record, `return setmetatable({}, { __index = { a = "x", b = "secret" } })`, `{"v":{"a":"x"}}`},
		{record, `local t = {} t.a, rule.fields.a = t, rule return t`, "output.v.a.a.a"},
		{`{ type = "list", each = { type = "list", each = ` + record + ` } }`, `return list(999, list(999, { a = "" }))`, "memory limit"},
	} {
		result, err := loadBundled(t, fmt.Sprintf(script, c.rule, c.code)).Call(t.Context(), newFake(), request("GET"))
		got := string(result.Body)
		if err != nil {
			got = errs.From(err).Text()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %.300s, want %s", c.code, got, c.want)
		}
	}
}

// TestInputRulesAreCheckedOnce checks that a request skips the check of its route's rules, and of no other rules.
func TestInputRulesAreCheckedOnce(t *testing.T) {
	vm := loadBundled(t, `local web, validate = require "station.web", require "station.validate"
		local reads = 0 -- of the option format, which only the check of the rules reads
		local rule = setmetatable({ optional = true }, { __index = function(_, key) if key == "format" then reads = reads + 1 end end })
		web.route("GET /{$}", { access = "public", input = { a = rule } }, function()
			assert(reads == 1, "the rules were checked " .. reads .. " times")
			assert(not pcall(validate, {}, { a = { maxx = 1 } }), "other rules were not checked")
		end)`)
	if err := call(t, vm, "GET"); err != nil {
		t.Error(err)
	}
}
