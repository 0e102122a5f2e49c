package lint

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/yuin/gopher-lua/ast"

	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/framework/luahost/internal/stub"
	"github.com/dbbasic/station/framework/luahost/routes"
)

// maxCandidates limits how many locals and how many globals are searched for a suggestion.
const maxCandidates = 500

// checkRead reports a read of an undefined global.
func (c *checker) checkRead(r read) {
	name := r.Value
	if c.global(name).writes > 0 || name == "object" || slices.Contains(c.api.Globals, name) {
		return
	}
	if hint := compile.Hint(name + "." + r.field); hint != "" {
		c.warn(r.Line(), "%s.%s does not exist%s", name, r.field, hint)
		return
	}
	if c.complete {
		hint := cmp.Or(c.declaredLater(r), compile.Hint(name), compile.DidYouMean(name, c.visibleNames(r)))
		c.warn(r.Line(), "'%s' is not defined%s", name, hint)
	}
}

// declaredLater returns a sentence to append to a message if a later line declares a local with the global's name. Otherwise it returns "".
func (c *checker) declaredLater(r read) string {
	for _, v := range c.file.topLevel {
		if v.name == r.Value && v.line > r.Line() {
			return fmt.Sprintf(". Line %d declares a local with this name: move that declaration up", v.line)
		}
	}
	return ""
}

// visibleNames returns the names that are in scope at r, innermost first.
func (c *checker) visibleNames(r read) (names []string) {
	for v := r.visible; v != nil && len(names) < maxCandidates; v = v.outer {
		names = append(names, v.name)
	}
	return slices.Concat(names, c.definedGlobals(), c.api.Globals, []string{"object"})
}

// definedGlobals returns the names of the globals that the script and its modules assign.
func (c *checker) definedGlobals() (names []string) {
	for name, v := range c.globals {
		if v.writes > 0 {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names[:min(len(names), maxCandidates)]
}

// checkWrite reports an assignment that fails or has no effect.
func (c *checker) checkWrite(w write) {
	line, name := w.target.Line(), nameOf(w.target)
	if member, ok := w.target.(*ast.AttrGetExpr); ok {
		if c.variableOf(member.Object) == c.global("object") {
			c.checkDeclaration(line, name, w.value)
		}
		return
	}
	switch {
	case !c.mayRunAtLoad(w):
		c.warn(line, "'%s' is a global, and a call cannot assign to globals. Add `local`, or use state to keep the value", name)
	case name == "object":
		c.checkDeclarations(w.value)
	case slices.Contains(routes.Methods, name):
		c.noteHandler(w.value)
	case !c.complete || c.global(name).reads > 0 || c.literals[name]: // the global may be in use
	case c.isFunction(w.value):
		if method := strings.ToUpper(name); c.lacksHandler(method) {
			c.warn(line, "the function '%s' does not handle requests. Did you mean '%s'?", name, method)
		}
	case c.api.Types[stub.Object].Field(name) != nil:
		c.warn(line, "the global '%s' has no effect. Did you mean 'object.%[1]s'?", name)
	}
}

// mayRunAtLoad reports whether an assignment is at the top level or in a function that may be called from the top level.
func (c *checker) mayRunAtLoad(w write) bool {
	// A module may export a function that a script calls at load time to set up its handlers and tests, so assume that any assignment of a
	// function in a module may run at load time.
	return c.atLoad[w.within.node()] || isModule(c.file.Path) && c.isFunction(w.value)
}

func (c *checker) isFunction(e ast.Expr) bool {
	_, ok := c.valueOf(e).(*ast.FunctionExpr)
	return ok
}

// lacksHandler reports whether name is an HTTP method for which the script has no global function.
func (c *checker) lacksHandler(name string) bool {
	return slices.Contains(routes.Methods, name) && c.global(name).writes == 0
}

// checkLocal reports a top-level local that the station would use if it were a global.
func (c *checker) checkLocal(v *variable) {
	_, isTable := v.value.Expr.(*ast.TableExpr)
	isEntry := c.lacksHandler(v.name) || strings.HasPrefix(v.name, "test_")
	if v.reads == 0 && (v.name == "object" && isTable || isEntry && c.isFunction(v.value.Expr)) {
		c.warn(v.line, "the station ignores '%s' because it is a local. Remove `local`", v.name)
	}
}

// checkDeclarations checks the value that a script assigns to `object`.
func (c *checker) checkDeclarations(value ast.Expr) {
	t, ok := value.(*ast.TableExpr)
	if !ok {
		return
	}
	each(c, t.Fields, func(f *ast.Field) {
		if name, ok := stringOf(f.Key); ok {
			c.checkDeclaration(f.Value.Line(), name, f.Value)
		}
	})
}

// checkDeclaration checks a field of `object`. A script may add fields for its own use.
func (c *checker) checkDeclaration(line int, name string, value ast.Expr) {
	object := c.api.Types[stub.Object]
	switch t := object.Field(name); {
	case name == "before":
		c.noteHandler(value)
		if list, ok := value.(*ast.TableExpr); ok {
			each(c, list.Fields, func(f *ast.Field) { c.checkDeclaration(line, name, f.Value) })
		}
	case t != nil:
		c.checkValue("object."+name, value, t)
	case !c.fieldsRead[field{c.global("object"), name}]:
		c.warn(line, "object.%s has no effect: %s", name, compile.Alternatives(name, object.Names()))
	}
}
