package stationlib

import (
	"bytes"
	"encoding/json"
	"fmt"
	"html"
	"net/url"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
)

// htmlEscape implements html.escape(s). The result is safe in element content and in quoted attributes.
func htmlEscape(L *lua.LState) int {
	return engine.Return(L, lua.LString(escaped(L, engine.String(L, 1))))
}

func escaped(L *lua.LState, s string) string {
	return engine.Escape(L, s, html.EscapeString, `&<>"'`, 4)
}

// htmlJSON implements html.json(value). The result cannot close a <script> element or open an HTML comment.
func htmlJSON(L *lua.LState) int {
	text := jsonText(L, "html.json")
	return engine.Return(L, lua.LString(engine.Escape(L, text, func(s string) string {
		var b bytes.Buffer
		json.HTMLEscape(&b, []byte(s))
		return b.String()
	}, "<>&\xe2", 5))) // \xe2 is the first byte of U+2028 and U+2029
}

// htmlURL implements html.url(value). It encodes a string as a URL component, or a table as a query string. It escapes
// the same characters as encodeURIComponent plus !'()*, so that a quote cannot end an attribute.
func htmlURL(L *lua.LState) int {
	fields, ok := L.Get(1).(*lua.LTable)
	if !ok {
		text := engine.String(L, 1)
		reserveURL(L, len(text))
		return engine.Return(L, lua.LString(withoutPlus(url.QueryEscape(text))))
	}
	query := url.Values{}
	for key, v := engine.Next(L, fields, lua.LNil); key != lua.LNil; key, v = engine.Next(L, fields, key) {
		name, ok := key.(lua.LString)
		if !ok {
			L.RaiseError("html.url: the key %s is not a valid field name", luavalue.KeyText(key))
		}
		if v.Type() != lua.LTBool && !lua.LVCanConvToString(v) {
			L.RaiseError("html.url: the field %s must be a string, a number or a boolean, not a %s",
				luavalue.KeyText(key), luavalue.TypeName(v))
		}
		text := luavalue.Text(v)
		query.Set(string(name), text)
		engine.ReserveMemory(L, engine.KeyBytes+16) // overhead of the url.Values entry
		reserveURL(L, len(name)+len(text)+2)
	}
	return engine.Return(L, lua.LString(withoutPlus(query.Encode())))
}

// reserveURL charges for URL-encoding n bytes. Each byte may expand to three, and the result is built twice.
func reserveURL(L *lua.LState, n int) {
	engine.Charge(L, 4+n/8)
	engine.Reserve(L, 6*n)
}

// withoutPlus encodes spaces as %20, which is also valid in a path.
func withoutPlus(escaped string) string { return strings.ReplaceAll(escaped, "+", "%20") }

// html.render supports a subset of Mustache: values, sections and comments. Templates cannot contain code, partials or custom
// delimiters. The renderer accepts only plain data and ignores metatables.
const (
	maxTemplate = 256 << 10 // bytes
	maxSections = 64        // nesting depth
	maxTokens   = 512       // tokens that a renderer remembers
)

// tag is a {{…}} tag in a template.
type tag struct {
	sign string // "{" or "&" (raw value), "#" or "^" (section start), "/" (section end), "!" (comment); empty for {{name}}
	name string
	at   int // byte offset in the template
}

func (t tag) String() string { return "{{" + t.sign + textutil.Clip(t.name, 64) + "}}" }

// renderer parses and renders a template in a single pass. It remembers the tokens of a section for the later items.
type renderer struct {
	L        *lua.LState // nil in CheckTemplate
	template string
	at       int          // read offset
	scopes   []lua.LValue // where names are looked up, innermost last
	sections int          // number of open sections
	out      engine.Output
	parsed   []token // the first tokens of the template
	read     int     // index of the next token
}

// token is a tag and the text that precedes it.
type token struct {
	text  string
	tag   tag
	last  bool // the text ends the template, so there is no tag
	end   int  // byte offset of the next token
	steps int  // charged each time the token is read
}

// htmlRender implements html.render(template, values).
func htmlRender(L *lua.LState) int {
	r := renderer{L: L, template: engine.String(L, 1), scopes: []lua.LValue{L.OptTable(2, L.CreateTable(0, 0))}, out: engine.Output{L: L}}
	if len(r.template) > maxTemplate {
		L.ArgError(1, "the template is longer than 256 KiB")
	}
	r.run(tag{}, true)
	return engine.Return(L, r.out.Value())
}

// templateError is the panic value that the renderer uses to report a problem to CheckTemplate.
type templateError struct {
	line    int
	problem string
}

// CheckTemplate parses a template without rendering it. It returns the first syntax error and its line number. problem is empty if the
// template is valid.
func CheckTemplate(template string) (line int, problem string) {
	defer func() {
		switch e := recover().(type) {
		case nil:
		case templateError:
			line, problem = e.line, e.problem
		default:
			panic(e)
		}
	}()
	r := renderer{template: template}
	r.run(tag{}, false)
	return 0, ""
}

func (r *renderer) line(at int) int { return 1 + strings.Count(r.template[:at], "\n") }

func (r *renderer) fail(at int, format string, args ...any) {
	line, problem := r.line(at), fmt.Sprintf(format, args...)
	if r.L == nil {
		panic(templateError{line, problem})
	}
	r.L.RaiseError("html.render: line %d of the template: %s", line, problem)
}

// run renders up to the end of the given section, or to the end of the template if section is the zero tag. If show is false,
// run parses the text without producing output.
func (r *renderer) run(section tag, show bool) {
	for {
		next := r.next()
		if show {
			r.out.Write(next.text)
		}
		switch t := next.tag; {
		case next.last && section.sign != "":
			r.fail(section.at, "%s is never closed", section)
		case next.last:
			return
		case t.sign == "/" && section.sign == "":
			r.fail(t.at, "%s has no matching opening tag", t)
		case t.sign == "/" && t.name != section.name:
			r.fail(t.at, "found %s, but %s from line %d must be closed first", t, section, r.line(section.at))
		case t.sign == "/":
			return
		case t.sign == "#", t.sign == "^":
			r.section(t, show)
		case !show, t.sign == "!":
		case t.sign == "":
			r.out.Write(escaped(r.L, r.text(t)))
		default:
			r.out.Write(r.text(t))
		}
	}
}

// next consumes the next token and charges for it.
func (r *renderer) next() (next token) {
	if r.read < len(r.parsed) {
		next = r.parsed[r.read]
	} else {
		next = r.parse()
		if len(r.parsed) < maxTokens {
			r.parsed = append(r.parsed, next)
		}
	}
	r.at, r.read = next.end, r.read+1
	if r.L != nil {
		engine.Charge(r.L, next.steps)
	}
	return next
}

// parse returns the token at r.at. If a section tag or comment is alone on its line, the token includes the whole line.
func (r *renderer) parse() token {
	text, rest, found := strings.Cut(r.template[r.at:], "{{")
	if !found {
		return token{text: text, last: true, end: len(r.template)}
	}
	t := tag{at: r.at + len(text)}
	end := "}}"
	if strings.HasPrefix(rest, "{") {
		end = "}}}"
	}
	inner, after, found := strings.Cut(rest, end)
	if !found {
		head, _, _ := strings.Cut(rest, "\n")
		r.fail(t.at, "the tag {{%s has no %s", textutil.Clip(head, 64), end)
	}
	t.name = strings.TrimSpace(inner)
	if t.name != "" && strings.IndexByte("{&#^/!>=", t.name[0]) >= 0 {
		t.sign, t.name = t.name[:1], strings.TrimSpace(t.name[1:])
	}
	spaces := 0
	if t.sign != "" && strings.IndexByte("#^/!", t.sign[0]) >= 0 {
		text, after, spaces = alone(text, after, r.at == 0 || r.template[r.at-1] == '\n')
	}
	switch {
	case t.sign == "!":
	case t.sign == ">":
		r.fail(t.at, "{{> is not available: render the partial with html.render, and insert the result with {{{name}}}")
	case t.sign == "=":
		r.fail(t.at, "{{= is not available: templates do not support custom delimiters")
	case t.name != "." && (strings.Contains("."+t.name+".", "..") || strings.ContainsAny(t.name, " \t\r\n{}")):
		r.fail(t.at, "%s has an invalid name", t)
	}
	return token{text: text, tag: t, end: len(r.template) - len(after), steps: 8 + (t.at-r.at+len(inner)+spaces)/16}
}

// alone handles a tag that stands alone on its line: it removes the rest of that line from the text before and after the tag.
// atStart reports whether the preceding text begins at the start of a line. spaces is the number of bytes scanned after the tag.
func alone(before, after string, atStart bool) (text, rest string, spaces int) {
	text, rest = strings.TrimRight(before, " \t"), strings.TrimLeft(after, " \t")
	spaces = len(after) - len(rest)
	begins := strings.HasSuffix(text, "\n") || text == "" && atStart
	next, ends := strings.CutPrefix(strings.TrimPrefix(rest, "\r"), "\n")
	if begins && (ends || rest == "") {
		return text, next, spaces
	}
	return before, after, spaces
}

// section renders a section once per item, or skips the section if there are no items.
func (r *renderer) section(t tag, show bool) {
	r.sections++
	if r.sections > maxSections {
		r.fail(t.at, "sections are nested more than %d levels deep", maxSections)
	}
	var items []lua.LValue
	if show {
		items = r.items(t)
	}
	from, read := r.at, r.read
	for _, item := range items {
		r.at, r.read = from, read
		r.scopes = append(r.scopes, item)
		r.run(t, true)
		r.scopes = r.scopes[:len(r.scopes)-1]
	}
	if len(items) == 0 {
		r.run(t, false)
	}
	r.sections--
}

// items returns the values for which a section is rendered. A list yields its items, and any other truthy value yields a single
// item. An inverted section (^) is rendered once if the value is empty, and not at all otherwise.
func (r *renderer) items(t tag) []lua.LValue {
	v := r.lookup(t.name)
	list, isTable := v.(*lua.LTable)
	none := v == luavalue.Null || lua.LVIsFalse(v) || v == lua.LString("") // a form sends "" for an empty field
	if isTable {
		key, _ := list.Next(lua.LNil)
		none = key == lua.LNil
	}
	switch {
	case none != (t.sign == "^"):
		return nil
	case none:
		return r.scopes[len(r.scopes)-1:]
	case isTable && list.Len() > 0:
		return engine.Array(list)[:list.Len()]
	}
	r.refuseCode(t, v)
	return []lua.LValue{v}
}

// lookup resolves a dotted name, or returns LNil. The first component comes from the innermost scope that defines it,
// and each further component is a field of the previous value.
func (r *renderer) lookup(name string) lua.LValue {
	if name == "." {
		return r.scopes[len(r.scopes)-1]
	}
	first, rest, dotted := strings.Cut(name, ".")
	v := lua.LNil
	for i := len(r.scopes) - 1; i >= 0 && v == lua.LNil; i-- {
		engine.Charge(r.L, 1)
		v = fieldOf(r.scopes[i], first)
	}
	for dotted {
		engine.Charge(r.L, 1)
		first, rest, dotted = strings.Cut(rest, ".")
		v = fieldOf(v, first)
	}
	return v
}

func fieldOf(v lua.LValue, name string) lua.LValue {
	if t, ok := v.(*lua.LTable); ok {
		return t.RawGetString(name)
	}
	return lua.LNil
}

// text returns a tag's value as a string. The result is empty for nil and json.null.
func (r *renderer) text(t tag) string {
	v := r.lookup(t.name)
	if v == lua.LNil || v == luavalue.Null {
		return ""
	}
	if v.Type() == lua.LTTable {
		r.fail(t.at, "%s is a table, which cannot be rendered as text", t)
	}
	r.refuseCode(t, v)
	return luavalue.Text(v)
}

// refuseCode raises an error if v is not plain data.
func (r *renderer) refuseCode(t tag, v lua.LValue) {
	switch v.Type() {
	case lua.LTFunction, lua.LTUserData, lua.LTThread:
		r.fail(t.at, "%s is a %s, which cannot be used in a template", t, luavalue.TypeName(v))
	}
}
