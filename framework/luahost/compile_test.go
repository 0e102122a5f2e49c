package luahost

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/sdk/errs"
)

func TestSourceErrors(t *testing.T) {
	for _, c := range []struct {
		source, message string
		line            int
	}{
		{"local x = = 1", "script.lua:1: syntax error near '='", 1},
		{"\nlocal x =\n", "script.lua:3: syntax error at the end of the script", 3},
		{"\n\nfunction GET(", "script.lua:3: this `(` has no matching `)`", 3},
		{"local t = {\n  a = 1,\n", "script.lua:1: this `{` has no matching `}`", 1},
		{"function GET()\n  return 1\n", "script.lua:1: this `function` has no matching `end`", 1},
		{"function GET()\n  if 1 then\n    for i = 1, 2 do end\n    return 1\nend\n\nfunction POST()\nend",
			"script.lua:2: this `if` has no matching `end`", 2},
		{"  do\n  if 1 then\nend\nend\nfunction GET()\n  repeat\n  if 1 then return end\n",
			"script.lua:6: this `repeat` has no matching `until`",
			6},
		{"local function a()\n  return 1\n\nlocal function b()\nend", "script.lua:1: this `function` has no matching `end`", 1},
		{"route('GET /a', function()\n  return 1\n)", "script.lua:1: this `function` has no matching `end`", 1},
		{"route('GET /a', function()\n  state.get('a')\n)", "script.lua:1: this `function` has no matching `end`", 1},
		{"route('GET /a', function()\n  return 1\nend\n\nfunction GET() end", "script.lua:1: this `(` has no matching `)`", 1},
		{"local t = {\n  a = 1,\n\nlocal b = 2", "script.lua:1: this `{` has no matching `}`", 1},
		{"local t = {\n  a = 1\n  b = 2\n}", "script.lua:3: a `,` is missing before 'b'", 3},
		{"function GET()\n  if a then\n    return 1\n  else\n    b()\n  end\n  return 'test'\n  local c = 1\nend",
			"script.lua:8: this statement follows a `return`, which must be the last statement of its block", 8},
		{"function GET()\n  local x =\nend", "script.lua:3: syntax error near 'end'", 3},
		{"function GET()\n  if a\n    return 1\n  end\nend", "script.lua:3: syntax error near 'return'", 3},
		{"function GET()\n  if a then\n    return 1\n  else\n    x y\n  end\nend", "script.lua:5: parse error near 'y'", 5},
		{"if a != 1 then end", "script.lua:1: Invalid token near '!'. In Lua, use `~=` instead of `!=`, and `not` instead of `!`", 1},
		{"\nbreak", "script.lua:2: no loop to break", 2},
		{"\nlocal s = 'abc", "script.lua:2: unterminated string at the end of the script", 2},
		{"do local embed = 1 end\nlocal x = embed", "script.lua:2: `embed` must be called with a file name in quotes", 2},
		{"local embed = embed", "script.lua:1: `embed` must be called with a file name in quotes", 1},
		{"events.publish('a')", "script.lua:1: events is not available while the script loads", 1},
		{"x = " + strings.Repeat("(", 1) + strings.Repeat("{", 5000) + strings.Repeat("}", 5000) + ")", "nested more than 1000 levels deep",
			1},
		{"\nstate.set('a', 1)", "script.lua:2: state is not available while the script loads", 2},
		{"print('x')", "script.lua:1: print is not available while the script loads", 1},
		{"log.info('x')", "script.lua:1: log is not available while the script loads", 1},
		{"fail(404, 'x', 'y')", "script.lua:1: fail is not available while the script loads", 1},
		{"\nwhile true do end", "Loading failed. The script exceeded its limit of 100000 steps, which scales with limits.call_time.", 2},
		{"\n\nerror('boom')", "script.lua:3: boom", 3},
		{"object = 5", "script.lua: `object` must be a table, not a number", 0},
		{"object = { name = {} }", "script.lua: `object.name` must be a string, not a table", 0},
		{"object = { actions = { 'clear' } }", "lists `clear`, which is not a global function", 1},
	} {
		p, err := Compile([]byte(c.source))
		if err == nil {
			l := testLimits()
			l.Steps = 100_000 // low enough for any machine to finish within LoadTime
			_, err = p.NewVM(l, nil)
		}
		e := errs.From(err)
		if e == nil || e.Kind != errs.Source || e.Line != c.line || !strings.Contains(e.Message, c.message) {
			t.Errorf("%s\n got %+v\nwant %q at line %d", textutil.Clip(c.source, 80), e, c.message, c.line)
		}
	}
	if _, err := Compile(make([]byte, MaxSource+1)); !errs.Is(err, errs.Source) || errs.From(err).Code != "source_too_large" {
		t.Errorf("got %v, want a Source error source_too_large", err)
	}
	if _, err := Compile(bytes.Repeat([]byte(" "), MaxSource)); err != nil {
		t.Errorf("source of the maximum size: %v", err)
	}
}

func TestScriptsMayDefineReservedNames(t *testing.T) {
	for _, source := range []string{
		"local http = {} function GET() return http end",
		"function GET(files) return files end",
		"events = {} function GET() return events end",
		"function events() end function GET() events() end",
		"local t = { files = 1 } function GET() return t.files end",
		"local function env() return env end",
		"for html = 1, 2 do local x = html end",
		"for _, crypto in ipairs({}) do local x = crypto end",
		"repeat local objects = true until objects",
		"\xef\xbb\xbflocal x = 1",
		"#!/usr/bin/env lua\nlocal x = 1",
		"local x = " + strings.Repeat("1 + ", 500) + "1",
	} {
		load(t, source)
	}
}

func TestDeclared(t *testing.T) {
	vm := load(t, `
		object = { name = "guestbook", description = "Notes", version = 2, author = "ada", actions = { "clear" } }
		function clear() return "cleared" end
		function PUT() end function GET() end function OPTIONS() end function helper() end`)
	want := `{"actions":["clear"],"author":"ada","description":"Notes","name":"guestbook","version":"2"}`
	if got := string(vm.Declares(1 << 10)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if d := cmp.Diff([]string{"GET", "HEAD", "POST", "PUT", "OPTIONS"}, vm.Methods()); d != "" {
		t.Error(d)
	}
}

func TestLoadHasADeadline(t *testing.T) {
	t.Parallel()
	p, err := Compile([]byte("while true do end"))
	if err != nil {
		t.Fatal(err)
	}
	l := DefaultLimits()
	l.Steps = 1 << 60
	for limit, text := range map[time.Duration]string{20 * time.Millisecond: "20ms", 5 * time.Second: "1s"} {
		l.Time = limit
		want := "Loading failed. The script ran longer than its time limit of " + text
		if _, err := p.NewVM(l, nil); !errs.Is(err, errs.Source) || !strings.Contains(err.Error(), want) {
			t.Errorf("with %s: got %v, want %q", limit, err, want)
		}
	}
	// The time limit for loading does not apply to calls.
	l.Time = time.Hour
	if vm := loadWith(t, "function GET(_, call) return call.deadline - time.now() > 3000 end", l); vm.runtime.Limits.Time != time.Hour {
		t.Errorf("got a call time limit of %s, want 1h", vm.runtime.Limits.Time)
	} else if r, err := vm.Call(t.Context(), newFake(), request("GET")); err != nil || string(r.Body) != "true" {
		t.Errorf("got %s, %v", r.Body, err)
	}
}
