//go:build external

package luahost

import (
	"strings"
	"testing"
)

// levels is a program that raises errors at every error level in various contexts, and collects the messages.
const levels = `
local function check(v, level)
	if type(v) ~= "number" then
		error("number wanted", level)
	end
	return v
end
local function twice(level)
	local n = check("x", level)
	return n
end
local function tail(level)
	return check("x", level)
end
local object = {}
function object:set(v, level)
	check(v, level)
end
local function thrice(level)
	local n = twice(level)
	return n
end
local function inCoroutine(level)
	local _, e = coroutine.resume(coroutine.create(function()
		local n = twice(level)
	end))
	error(e, 0)
end
local function caught(level)
	local _, e = pcall(function()
		local n = twice(level)
	end)
	error(e, 0)
end
local function caughtDirectly(level)
	local _, e = pcall(check, "x", level)
	error(e, 0)
end
local function again(level)
	local _, e = pcall(thrice, level)
	error(e, level)
end
local out = {}
for _, f in ipairs{ twice, tail, thrice, inCoroutine, caught, caughtDirectly, again, function(level)
	object:set("x", level)
end, function(level)
	return object:set("x", level)
end, function(level)
	table.sort({ 1, 2 }, function() return twice(level) end)
end, function(level)
	error(nil, level)
end, function(level)
	error(42, level)
end, function(level)
	error("text", level)
end, function(level)
	return error("text", level)
end } do
	for level = 0, 6 do
		local _, e = pcall(function()
			local r = f(level)
			return r
		end)
		out[#out + 1] = level .. " " .. tostring(e)
	end
	local _, e = pcall(f)
	out[#out + 1] = "- " .. tostring(e)
end
`

// TestErrorLevels checks that error(message, level) reports the same line as in Lua 5.1.
func TestErrorLevels(t *testing.T) {
	theirs := runLua(t, "lua5.1", levels+`io.write(table.concat(out, "\n"))`)
	r, failed := callSource(t, newFake(), levels+`function GET() return table.concat(out, "\n") end`)
	if failed != nil {
		t.Fatal(failed)
	}
	lines := strings.Split(strings.ReplaceAll(theirs, "stdin:", "script.lua:"), "\n")
	if len(lines) < 100 {
		t.Fatalf("Lua 5.1 printed too few lines: %s", theirs)
	}
	for i, ours := range strings.Split(string(r.Body), "\n") {
		if ours != lines[i] {
			t.Errorf("%d: got %q, want %q", i, ours, lines[i])
		}
	}
}

// TestExpectedErrorsMatchLua checks that the expected messages in errorCases are the ones that Lua 5.1 reports.
func TestExpectedErrorsMatchLua(t *testing.T) {
	var program strings.Builder
	for _, m := range errorCases {
		program.WriteString("print((select(2, pcall(function() " + m.body + "\nend)):gsub('^.-:%d+: ', '')))\n")
	}
	for i, text := range strings.Split(strings.TrimSpace(runLua(t, "lua5.1", program.String())), "\n") {
		if text != errorCases[i].message {
			t.Errorf("%s\n got %s\nwant %s", errorCases[i].body, text, errorCases[i].message)
		}
	}
}
