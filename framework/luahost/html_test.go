package luahost

import (
	"context"
	"html"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
)

func TestHTMLEscape(t *testing.T) {
	for _, c := range []struct{ body, want string }{
		{`return html.escape([[<a href="x?a=1&b=2">it's</a>]])`, "&lt;a href=&#34;x?a=1&amp;b=2&#34;&gt;it&#39;s&lt;/a&gt;"},
		{`return html.escape("plain é \255")`, "plain é \xff"},
		{`return html.escape(5)`, "5"},
		{`return html.escape("")`, ""},
	} {
		want(t, newFake(), c.body, c.want)
	}
	for _, body := range []string{"html.escape()", "html.escape(nil)", "html.escape({})"} {
		_ = wantError(t, newFake(), body, errs.Script, "script.lua:1:")
	}
}

func TestHTMLURL(t *testing.T) {
	for _, c := range []struct{ body, want string }{
		{`return html.url("A&B +1/é?%")`, "A%26B%20%2B1%2F%C3%A9%3F%25"},
		{`return html.url("az-AZ_09.~")`, "az-AZ_09.~"},
		{`return html.url([['"<!()*]])`, "%27%22%3C%21%28%29%2A"},
		{`return html.url(5)`, "5"},
		{`return "/?" .. html.url{ nr = "A&B +1", page = 2, ["a b"] = true }`, "/?a%20b=true&nr=A%26B%20%2B1&page=2"},
		{`return html.url{}`, ""},
	} {
		want(t, newFake(), c.body, c.want)
	}
	for args, text := range map[string]string{
		"nil":               "string expected",
		"{ a = {} }":        `html.url: the field "a" must be a string, a number or a boolean, not a table`,
		"{ 'a' }":           "html.url: the key 1 is not a valid field name",
		"{ a = json.null }": `html.url: the field "a" must be`,
	} {
		_ = wantError(t, newFake(), "html.url("+args+")", errs.Script, text)
	}
}

// TestHTMLJSON checks that the JSON cannot close a surrounding <script> element, and still decodes to the same value.
func TestHTMLJSON(t *testing.T) {
	for _, c := range []struct{ body, want string }{
		{`return html.json({ a = "</script><!--<script>", b = { 1, json.null } })`,
			`{"a":"\u003c/script\u003e\u003c!--\u003cscript\u003e","b":[1,null]}`},
		{`return html.json({ ["<&>"] = "\226\128\168 €" })`, `{"\u003c\u0026\u003e":"\u2028 €"}`},
		{`return html.render("<script>const x = {{{x}}}</script>", { x = html.json("</script>") })`,
			`<script>const x = "\u003c/script\u003e"</script>`},
		{`local v = "</Script>&\226\128\169" return json.decode(html.json(v)) == v`, "true"},
	} {
		want(t, newFake(), c.body, c.want)
	}
	_ = wantError(t, newFake(), "html.json({ a = print })", errs.Script, "html.json: value.a: a function cannot be encoded as JSON")
	_ = wantError(t, newFake(), "html.json()", errs.Script, "script.lua:1:")
}

func TestHTMLRender(t *testing.T) {
	for _, c := range []struct{ template, values, want string }{
		{"Hello", "nil", "Hello"},
		{"", "{}", ""},
		{"<p>{{a}} {{{a}}} {{& a }} {{ a }}</p>", "{ a = '<b>' }", "<p>&lt;b&gt; <b> <b> &lt;b&gt;</p>"},
		{"{{n}} {{f}} {{t}} {{no}} {{null}}.", "{ n = 5, f = 0.5, t = true, no = false, null = json.null }", "5 0.5 true false ."},
		{"{{missing}}{{a.missing.x}}.", "{ a = {} }", "."},
		{"{{a.b.c}}", "{ a = { b = { c = 'deep' } } }", "deep"},
		{"{{#list}}<li>{{.}}</li>{{/list}}", "{ list = { 'a', '<', 3 } }", "<li>a</li><li>&lt;</li><li>3</li>"},
		{"{{#rows}}{{name}}:{{total}};{{/rows}}", "{ total = 9, rows = { { name = 'a' }, { name = 'b', total = 1 } } }", "a:9;b:1;"},
		{"{{#u}}{{name}}{{/u}}{{^u}}nobody{{/u}}", "{ u = { name = 'ada' } }", "ada"},
		{"{{#u}}{{name}}{{/u}}{{^u}}nobody{{/u}}", "{}", "nobody"},
		{"{{#u}}x{{/u}}{{^u}}none{{/u}}", "{ u = {} }", "none"},
		{"{{#u}}x{{/u}}{{^u}}none{{/u}}", "{ u = json.array() }", "none"},
		{"{{#u}}x{{/u}}{{^u}}none{{/u}}", "{ u = json.null }", "none"},
		{"{{#u}}x{{/u}}{{^u}}none{{/u}}", "{ u = false }", "none"},
		{"{{#u}}[{{.}}]{{/u}}", "{ u = 'yes' }", "[yes]"},
		{"{{#u}}x{{/u}}{{^u}}none{{/u}}", "{ u = '' }", "none"},
		{"{{#z}}[{{.}}]{{/z}}", "{ z = 0 }", "[0]"},
		{"{{#a}}{{#b}}{{x}}{{y}}{{/b}}{{/a}}", "{ x = 1, a = { { y = 2, b = { {}, { x = 3 } } } } }", "1232"},
		{"a{{! a comment, {ignored} }}b", "{}", "ab"},
		{"{{#a.b}}{{.}}{{/a.b}}", "{ a = { b = { 1, 2 } } }", "12"},
		{"{ {{a}} } }}", "{ a = 1 }", "{ 1 } }}"},
		{"{{x}}", "setmetatable({}, { __index = function() return 'magic' end })", ""},
		{"{{a}}", "{ a = '{{b}}', b = 'no' }", "{{b}}"},
	} {
		want(t, newFake(), "return html.render([==["+c.template+"]==], "+c.values+")", c.want)
	}
}

// TestHTMLRenderLines checks that a standalone tag leaves no empty line. Most cases come from the Mustache specification.
func TestHTMLRenderLines(t *testing.T) {
	for _, c := range []struct{ template, want string }{
		{`Items:\n{{#list}}\n- {{.}}\n{{/list}}\nEnd\n`, `Items:\n- 1\n- 2\nEnd\n`},
		{`| This Is\n{{#yes}}\n|\n{{/yes}}\n| A Line`, `| This Is\n|\n| A Line`},
		{`| This Is\n  {{#yes}}\n|\n\t{{/yes}} \t\n| A Line`, `| This Is\n|\n| A Line`},
		{`| This Is\n{{^no}}\n|\n{{/no}}\n| A Line`, `| This Is\n|\n| A Line`},
		{`|\r\n{{#yes}}\r\n{{/yes}}\r\n|`, `|\r\n|`},
		{`  {{#yes}}\n#{{/yes}}\n/`, `#\n/`},
		{`#{{#yes}}\n/\n  {{/yes}}`, `#\n/\n`},
		{`Begin.\n  {{! a\ncomment }}\nEnd.\n`, `Begin.\nEnd.\n`},
		{`  {{! all }}`, ``},
		{`  12 {{! 34 }}\n`, `  12 \n`},
		{` {{#yes}}YES{{/yes}}\n {{#yes}}GOOD{{/yes}}\n`, ` YES\n GOOD\n`},
		{`{{#yes}} {{/yes}}\n`, ` \n`},
		{` | {{#yes}}\t|\t{{/yes}} | \n`, ` | \t|\t | \n`},
		{`a\n {{yes}} \nb`, `a\n true \nb`},
		{`{{#no}}\nx\n{{/no}}\n\nb`, `\nb`},
		{`{{#list}}\n\n{{/list}}\n{{#list}}\n{{.}}{{/list}}`, `\n\n12`},
	} {
		body := `local out = html.render("` + c.template + `", { list = { 1, 2 }, yes = true }) ` +
			`return out == "` + c.want + `" and "ok" or out`
		want(t, newFake(), body, "ok")
	}
}

func TestHTMLRenderErrors(t *testing.T) {
	for _, c := range []struct{ template, values, text string }{
		{"a\n{{#list}}\nb", "{}", "html.render: line 2 of the template: {{#list}} is never closed"},
		{"a\n{{/list}}", "{}", "line 2 of the template: {{/list}} has no matching opening tag"},
		{"{{#a}}\n{{#b}}\n{{/a}}", "{}", "line 3 of the template: found {{/a}}, but {{#b}} from line 2 must be closed first"},
		{"x\n\n{{name", "{}", "line 3 of the template: the tag {{name has no }}"},
		{"{{{name}}", "{}", "the tag {{{name}} has no }}}"},
		{"{{}}", "{}", "{{}} has an invalid name"},
		{"{{a b}}", "{}", "{{a b}} has an invalid name"},
		{"{{a..b}}", "{}", "has an invalid name"},
		{"{{>header}}", "{}", "{{> is not available: render the partial with html.render"},
		{"{{=<% %>=}}", "{}", "{{= is not available"},
		{"x\n{{a}}", "{ a = { 1 } }", "line 2 of the template: {{a}} is a table"},
		{"{{&a}}", "{ a = print }", "line 1 of the template: {{&a}} is a function"},
		{"{{#a}}{{/a}}", "{ a = print }", "{{#a}} is a function"},
		{"{{#a}}x\n{{.}}{{/a}}", "{ a = { { 1 } } }", "line 2 of the template: {{.}} is a table"},
		{strings.Repeat("{{#a}}", 65), "{}", "sections are nested more than 64 levels deep"},
		{"x", "5", "table expected"},
	} {
		body := "local ok, e = pcall(html.render, [==[" + c.template + "]==], " + c.values + ") " +
			"assert(not ok) return string.find(e, [==[" + c.text + "]==], 1, true) and 'ok' or e"
		want(t, newFake(), body, "ok")
	}
}

func TestHTMLTemplateSize(t *testing.T) {
	want(t, newFake(), "return #html.render(('x'):rep(256 * 1024))", "262144")
	_ = wantError(t, newFake(), "html.render(('x'):rep(256 * 1024 + 1))", errs.Script, "the template is longer than 256 KiB")
}

// TestHTMLRenderIsBounded checks that a small template hits a limit if it produces huge output, or does a lot of work without output.
func TestHTMLRenderIsBounded(t *testing.T) {
	nested := strings.Repeat("{{#a}}", 8) + "x" + strings.Repeat("{{/a}}", 8)
	_ = wantError(t, newFake(), "local a = {} for i = 1, 100 do a[i] = i end pcall(html.render, '"+nested+"', { a = a })", errs.Limit,
		"step_limit")
	empty := strings.Repeat("{{#a}}", 8) + strings.Repeat("{{/a}}", 8)
	_ = wantError(t, newFake(), "local a = {} for i = 1, 100 do a[i] = i end pcall(html.render, '"+empty+"', { a = a })", errs.Limit,
		"step_limit")
	_ = wantError(t, newFake(), "local t = ('{{a}}'):rep(50000) while true do pcall(html.render, t) end", errs.Limit, "step_limit")
	_ = wantError(t, newFake(),
		"local a = {} for i = 1, 1e5 do a[i] = i end html.render('{{#a}}\\n{{/a}}' .. (' '):rep(2e5) .. 'x', { a = a })", errs.Limit,
		"step_limit")
	limits := testLimits() // unless memory is reserved up front, this grows to 48 MB before it hits the step limit
	limits.Memory = 4 << 20
	vm := loadWith(t,
		"function GET() local s = ('x'):rep(10000) local a = {} for i = 1, 1000 do a[i] = s end "+
			"pcall(html.render, '{{#a}}{{#a}}{{.}}{{/a}}{{/a}}', { a = a }) end", limits)
	if _, err := vm.Call(t.Context(), newFake(), request("GET")); errs.From(err).CodeOf() != "memory_limit" {
		t.Errorf("got %v, want memory_limit", err)
	}
	want(t, newFake(), "local a = {} for i = 1, 1000 do a[i] = 'x' end return #html.render('{{#a}}{{.}}{{/a}}', { a = a })", "1000")
}

// TestHTMLRenderEscapes checks that {{name}} never adds markup, and that a browser displays the original value.
func TestHTMLRenderEscapes(t *testing.T) {
	vm := load(t, `function GET(request) return html.render("{{v}}", request) end`)
	rapid.Check(t, func(t *rapid.T) {
		v := rapid.StringMatching(`[<>&"'a-z;#0-9é{}]*`).Draw(t, "v")
		r := request("GET")
		r.Call.Query = []model.Field{{Name: "v", Value: v}}
		res, err := vm.Call(context.Background(), newFake(), r)
		if err != nil {
			t.Fatal(err)
		}
		got := string(res.Body)
		if strings.ContainsAny(got, `<>"'`) || html.UnescapeString(got) != v {
			t.Fatalf("%q is rendered as %q", v, got)
		}
	})
}
