package compile

import (
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
)

// A runtime error names what was wrong, as Lua 5.1 does: "attempt to call global 'fetch' (a nil
// value)". The library's errors do not, and its debug information does not say which local a
// register holds. So the names are taken from the source, while it is compiled:
//
// The compiler gives each instruction the line of the expression that it belongs to, and copies
// that line as it is. The checker puts a number in its place (mark), under which the names in that
// expression are kept. Afterwards nameOperands gives the instructions their lines back, and keeps
// the names of those that can fail in the list DbgLocals, which nobody else reads.

// name is how a script names a value.
type name struct {
	kind string // global, local, upvalue, field, method, or empty
	text string
	of   string // the global that a field or method belongs to; of a global, the line further down that declares a local of this name; may be empty
}

func (n name) String() string { return n.kind + "|" + n.of + "|" + n.text }

func readName(s string) name {
	part := strings.SplitN(s, "|", 3)
	return name{kind: part[0], of: part[1], text: part[2]}
}

// site is an expression that can fail when it runs.
type site struct {
	line  int
	names []name
}

// firstSite is the number of the first site. No line is as large.
const firstSite = 1 << 30

// mark keeps the names in an expression that can fail.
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
	case *ast.StringConcatOpExpr: // one instruction for a .. b .. c; its names are kept from the last to the first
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
		v := name{kind: "field", text: "?"} // as Lua 5.1 has it for t[i]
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

// noteLate finds the globals that are meant to be locals, which are declared too late.
func (c *checker) noteLate() {
	for _, s := range c.sites {
		for i, n := range s.names {
			if line := c.outside[n.text]; n.kind == "global" && line > s.line {
				s.names[i].of = strconv.Itoa(line)
			}
		}
	}
}

// nameOperands gives the instructions of a function their lines and the names of their operands.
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

// operandName gives the name of one of an instruction's operands.
func operandName(p *lua.FunctionProto, pc, index int) name {
	for _, n := range p.DbgLocals {
		if n.StartPc == pc && n.EndPc == index {
			return readName(n.Name)
		}
	}
	return name{}
}
