// Package stub parses compile/station.lua, the description of the script API in LuaCATS annotations.
package stub

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/compile"
)

// API describes the globals of a script. It is immutable.
type API struct {
	Globals   []string             // built-in functions, values and libraries
	Libraries map[string][]string  // the members of each library
	Functions map[string]*Function // by full name, such as "state.get"
	Types     map[string]*Type     // classes and aliases by name
}

// Function describes a function's parameters.
type Function struct {
	Params     []Field
	Overloaded bool // the function also accepts other parameters
}

// Field is a function parameter or a table field.
type Field struct {
	Name     string
	Optional bool
	Type     *Type
}

// Type is a type annotation. At most one of Fields, Item, Value and Union is set.
type Type struct {
	Name   string  // a built-in type, a class or an alias; a string literal keeps its quotes
	Fields []Field // a table with these fields and no others
	Item   *Type   // the items of a list
	Value  *Type   // the values of a table with arbitrary keys
	Union  []*Type // alternatives; an alias has one
}

// Names of the types that have a meaning beyond their Lua type.
const (
	Call     = "station.call"     // the second argument of a handler
	Object   = "station.object"   // the global table `object`
	Global   = "station.global"   // the name of a global function
	Template = "station.template" // a template for html.render
)

// Alternatives returns the types that t stands for, with unions and aliases expanded. Global and Template are not expanded.
func (t *Type) Alternatives() (all []*Type) {
	if t.Union == nil || t.Name == Global || t.Name == Template {
		return []*Type{t}
	}
	for _, u := range t.Union {
		all = append(all, u.Alternatives()...)
	}
	return all
}

// Names returns the names of a table type's fields.
func (t *Type) Names() (names []string) {
	for _, f := range t.Fields {
		names = append(names, f.Name)
	}
	return names
}

// Field returns the type of a field, or nil if t has no such field.
func (t *Type) Field(name string) *Type {
	i := slices.IndexFunc(t.Fields, func(f Field) bool { return f.Name == name })
	if i < 0 {
		return nil
	}
	return t.Fields[i].Type
}

// Required returns the number of required arguments. The function raises an error if it is called with fewer.
func (f *Function) Required() (n int) {
	for i, p := range f.Params {
		if !f.Overloaded && !p.Optional && p.Name != "..." && p.Type.Name != "any" {
			n = i + 1
		}
	}
	return n
}

// Variadic reports whether the function accepts any number of arguments.
func (f *Function) Variadic() bool {
	return len(f.Params) > 0 && f.Params[len(f.Params)-1].Name == "..."
}

// Signature returns the function's full name with its parameters, as in "time.format(t, layout, zone)".
func (f *Function) Signature(name string) string {
	var params []string
	for _, p := range f.Params {
		params = append(params, p.Name)
	}
	return name + "(" + strings.Join(params, ", ") + ")"
}

// ExtraOption returns the error message for an option in a table that is passed after the last parameter. name is the function's full name.
func (f *Function) ExtraOption(name, option string) string {
	return fmt.Sprintf("%s: the table with '%s' is an extra argument: use %s", name, textutil.Clip(option, 64), f.Signature(name))
}

// Station returns the API that station.lua describes. It panics if the file has an annotation that the parser does not understand.
var Station = sync.OnceValue(func() *API { return parse(string(compile.Stub)) })

var (
	declaration = regexp.MustCompile(`^(?:function )?(\w+)(?:\.(\w+))?(\(| = )`)
	annotation  = regexp.MustCompile(`^---@(\w+) (.*)`)
	token       = regexp.MustCompile(`^ *("[^"]*"|[\w.]+|\[\]|.?)`)
)

func parse(source string) *API {
	p := &parser{api: &API{Libraries: map[string][]string{}, Functions: map[string]*Function{}, Types: map[string]*Type{}}}
	function := &Function{}
	var class *Type
	for line := range strings.Lines(source) {
		p.line = strings.TrimSpace(line)
		if m := declaration.FindStringSubmatch(p.line); m != nil {
			p.declare(m[1], m[2], m[3] == "(", function)
			function = &Function{}
		}
		m := annotation.FindStringSubmatch(p.line)
		if m == nil {
			continue
		}
		p.rest = m[2]
		switch m[1] {
		case "class":
			class = p.class()
		case "alias":
			alias := p.named(p.next())
			alias.Union = []*Type{p.union()}
		case "field":
			class.add(p.field())
		case "param":
			function.Params = append(function.Params, p.field())
		case "overload":
			function.Overloaded = true
		}
	}
	return p.api
}

// add adds a field to a table type. A field without a name, as in `[string] any`, allows arbitrary keys.
func (t *Type) add(f Field) {
	switch {
	case f.Name == "":
		t.Fields, t.Value = nil, &Type{Name: "any"}
	case t.Value == nil:
		t.Fields = append(t.Fields, f)
	}
}

// parser is a recursive descent parser for annotations. It ignores the description that follows a type.
type parser struct {
	api  *API
	line string
	rest string // the unread part of line
}

func (p *parser) declare(global, member string, isFunction bool, f *Function) {
	name := global
	if member == "" {
		p.api.Globals = append(p.api.Globals, global)
	} else {
		p.api.Libraries[global] = append(p.api.Libraries[global], member)
		name += "." + member
	}
	if isFunction {
		p.api.Functions[name] = f
	}
}

func (p *parser) next() string {
	m := token.FindStringSubmatch(p.rest)
	p.rest = p.rest[len(m[0]):]
	return m[1]
}

func (p *parser) accept(want string) bool {
	before := p.rest
	if p.next() == want {
		return true
	}
	p.rest = before
	return false
}

func (p *parser) expect(want string) {
	if !p.accept(want) {
		panic(fmt.Sprintf("station.lua: expected %q before %q in %q", want, p.rest, p.line))
	}
}

// named returns the type with the given name, whose definition may come later.
func (p *parser) named(name string) *Type {
	if p.api.Types[name] == nil {
		p.api.Types[name] = &Type{Name: name}
	}
	return p.api.Types[name]
}

// class parses `name` or `name: parent`. The parent must be defined first.
func (p *parser) class() *Type {
	t := p.named(p.next())
	if p.accept(":") {
		t.Fields = slices.Clone(p.named(p.next()).Fields)
	}
	return t
}

// field parses `name? type`, `name type?`, `name?: type` or `[key]: type`.
func (p *parser) field() (f Field) {
	if p.accept("[") {
		p.union()
		p.expect("]")
	} else {
		f.Name = p.next()
	}
	f.Optional = p.accept("?")
	p.accept(":")
	f.Type = p.union()
	if p.accept("?") {
		f.Optional = true
	}
	return f
}

func (p *parser) union() *Type {
	var all []*Type
	for more := true; more; more = p.accept("|") {
		t := p.single()
		for p.accept("[]") {
			t = &Type{Item: t}
		}
		all = append(all, t)
	}
	if len(all) == 1 {
		return all[0]
	}
	return &Type{Union: all}
}

func (p *parser) single() *Type {
	switch name := p.next(); {
	case name == "{":
		t := &Type{}
		for more := true; more; more = p.accept(",") {
			t.add(p.field())
		}
		p.expect("}")
		return t
	case name == "(":
		t := p.union()
		p.expect(")")
		return t
	case name == "table" && p.accept("<"):
		p.union()
		p.expect(",")
		t := &Type{Value: p.union()}
		p.expect(">")
		return t
	case name == "fun":
		p.signature()
		return p.named("function")
	default:
		return p.named(name)
	}
}

// signature skips the parameters and the first result of a function type.
func (p *parser) signature() {
	p.expect("(")
	if !p.accept(")") {
		for more := true; more; more = p.accept(",") {
			p.field()
		}
		p.expect(")")
	}
	if p.accept(":") {
		p.union()
		p.accept("?")
	}
}
