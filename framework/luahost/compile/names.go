package compile

import (
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
)

// Runtime errors name the offending variable, as in Lua 5.1: "attempt to call global 'fetch' (a nil value)". The
// gopher-lua errors omit the name, and gopher-lua's debug information does not map registers to locals, so the names
// are collected from the source at compile time.
//
// The compiler copies each expression's line number, unchanged, to the generated instructions. The checker replaces that
// line number with the index of a site, which holds the names in the expression (see mark). After compilation,
// nameOperands restores the line numbers and stores the operand names of fallible instructions in DbgLocals, which is
// otherwise unused.

// name describes how a script refers to a value.
type name struct {
	kind string // global, local, upvalue, field, method, or empty
	text string
	// For a field or method, the of field is the name of the containing global. For a global, the of field is the
	// number of a later line that declares a local with the same name. The field is empty otherwise.
	of string
}

func (n name) String() string { return n.kind + "|" + n.of + "|" + n.text }

func readName(s string) name {
	part := strings.SplitN(s, "|", 3)
	return name{kind: part[0], of: part[1], text: part[2]}
}

// site is an expression that can fail at run time.
type site struct {
	line  int
	names []name
}

// firstSite is the number of the first site. It is larger than any line number.
const firstSite = 1 << 30

// mark records the names in e if e can fail.
func (c *checker) mark(e ast.Expr) {
	switch e := e.(type) {
	case *ast.AttrGetExpr:
		c.addSite(e, c.nameOf(e.Object))
	case *ast.FuncCallExpr:
		if e.Func != nil {
			c.addSite(e, c.nameOf(e.Func))
			break
		}
		called, object := name{kind: "method", text: e.Method}, c.nameOf(e.Receiver)
		if object.kind == "global" {
			called.of = object.text
		}
		c.addSite(e, called, object)
	case *ast.ArithmeticOpExpr:
		c.addSite(e, c.nameOf(e.Lhs), c.nameOf(e.Rhs))
	case *ast.UnaryMinusOpExpr:
		c.addSite(e, c.nameOf(e.Expr))
	case *ast.UnaryLenOpExpr:
		c.addSite(e, c.nameOf(e.Expr))
	case *ast.StringConcatOpExpr: // a .. b .. c is one instruction; names are stored right to left
		rest := []name{c.nameOf(e.Rhs)}
		if _, ok := e.Rhs.(*ast.StringConcatOpExpr); ok {
			rest = c.sites[e.Rhs.Line()-firstSite].names
		}
		c.addSite(e, append(rest, c.nameOf(e.Lhs))...)
	}
}

func (c *checker) addSite(e ast.Expr, names ...name) {
	c.sites = append(c.sites, site{e.Line(), names})
	e.SetLine(firstSite + len(c.sites) - 1)
}

func (c *checker) nameOf(e ast.Expr) name {
	switch e := e.(type) {
	case *ast.IdentExpr:
		return name{kind: c.kindOf(e.Value), text: e.Value}
	case *ast.AttrGetExpr:
		v := name{kind: "field", text: "?"} // Lua 5.1 reports t[i] this way
		if key, ok := e.Key.(*ast.StringExpr); ok {
			v.text = key.Value
		}
		if object, ok := e.Object.(*ast.IdentExpr); ok && c.kindOf(object.Value) == "global" {
			v.of = object.Value
		}
		return v
	}
	return name{}
}

func (c *checker) kindOf(name string) string {
	switch homes := c.homes[name]; {
	case len(homes) == 0:
		return "global"
	case homes[len(homes)-1] == c.function:
		return "local"
	}
	return "upvalue"
}

// noteLate marks globals that were meant to refer to a local that is declared further down.
func (c *checker) noteLate() {
	for _, s := range c.sites {
		for i, n := range s.names {
			if line := c.outside[n.text]; n.kind == "global" && line > s.line {
				s.names[i].of = strconv.Itoa(line)
			}
		}
	}
}

// nameOperands restores the line numbers of a function's instructions and records each instruction's operand names.
func nameOperands(p *lua.FunctionProto, sites []site) {
	p.DbgLocals = nil
	for pc, line := range p.DbgSourcePositions {
		if line < firstSite {
			continue
		}
		s := sites[line-firstSite]
		p.DbgSourcePositions[pc] = s.line
		from, to := 0, 0
		switch Decode(p.Code[pc]).Op {
		case lua.OP_CALL, lua.OP_TAILCALL, lua.OP_GETTABLE, lua.OP_GETTABLEKS, lua.OP_SETTABLE, lua.OP_SETTABLEKS, lua.OP_UNM, lua.OP_LEN:
			to = 1
		case lua.OP_SELF:
			from, to = 1, 2
		case lua.OP_ADD, lua.OP_SUB, lua.OP_MUL, lua.OP_DIV, lua.OP_MOD, lua.OP_POW, lua.OP_CONCAT:
			to = len(s.names)
		}
		for i := from; i < to; i++ {
			if s.names[i].kind != "" {
				p.DbgLocals = append(p.DbgLocals, &lua.DbgLocalInfo{Name: s.names[i].String(), StartPc: pc, EndPc: i - from})
			}
		}
	}
}

// operandName returns the name of an instruction's operand, or the zero value if the operand has no name.
func operandName(p *lua.FunctionProto, pc, index int) name {
	for _, n := range p.DbgLocals {
		if n.StartPc == pc && n.EndPc == index {
			return readName(n.Name)
		}
	}
	return name{}
}
