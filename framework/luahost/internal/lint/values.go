package lint

import (
	"bytes"
	"regexp"
	"slices"
	"strings"

	"github.com/yuin/gopher-lua/ast"

	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/framework/luahost/internal/stationlib"
	"github.com/dbbasic/station/framework/luahost/internal/stub"
)

// checkValue checks an argument or a declaration against its type. owner names the function or the field of `object`.
func (c *checker) checkValue(owner string, e ast.Expr, t *stub.Type) {
	alternatives := t.Alternatives()
	switch e := e.(type) {
	case nil:
		return
	case *ast.TableExpr:
		if len(alternatives) == 1 && alternatives[0].Name == "string" {
			c.warn(e.Line(), "%s: expected a string, not a table", owner)
		}
		c.checkTable(owner, e, alternatives)
		return
	}
	if len(alternatives) > 1 {
		return
	}
	switch t := alternatives[0]; {
	case t.Name == stub.Global:
		c.checkFunctionName(owner, e)
	case t.Name == stub.Template:
		c.checkTemplate(c.constant(located{e, c.file}))
	case t.Fields != nil && isScalar(e):
		c.warn(e.Line(), "%s: expected a table with fields such as %s", owner, strings.Join(t.Names(), ", "))
	}
}

func isScalar(e ast.Expr) bool {
	switch e.(type) {
	case *ast.StringExpr, *ast.StringConcatOpExpr, *ast.NumberExpr:
		return true
	}
	return false
}

// checkTable checks the fields and items of a table constructor, which may have any of the given types.
func (c *checker) checkTable(owner string, e *ast.TableExpr, alternatives []*stub.Type) {
	var names []string
	for _, t := range alternatives {
		if t.Name == "any" || t.Name == "table" {
			return
		}
		names = append(names, t.Names()...)
	}
	each(c, e.Fields, func(f *ast.Field) {
		name, isConstant := stringOf(f.Key)
		allowed := &stub.Type{}
		for _, t := range alternatives {
			allowed.Union = append(allowed.Union, t.Value, t.Field(name))
			if f.Key == nil {
				allowed.Union = append(allowed.Union, t.Item)
			}
		}
		allowed.Union = slices.DeleteFunc(allowed.Union, func(t *stub.Type) bool { return t == nil })
		switch {
		case len(allowed.Union) > 0:
			c.checkValue(owner, f.Value, allowed)
		case isConstant && names != nil:
			c.warn(f.Value.Line(), "%s: %s", owner, compile.NoOption(name, names))
		}
	})
}

// checkFunctionName checks a value that must be the name of a global function.
func (c *checker) checkFunctionName(owner string, e ast.Expr) {
	if c.isFunction(e) {
		c.warn(e.Line(), "%s: expected the name of a global function in quotes, not the function itself", owner)
		return
	}
	name, isConstant := stringOf(c.valueOf(e))
	if !isConstant || !c.complete || c.global(name).writes > 0 || c.api.Functions[name] != nil {
		return
	}
	hint := compile.DidYouMean(name, c.definedGlobals())
	if slices.ContainsFunc(c.file.topLevel, func(v *variable) bool { return v.name == name }) {
		hint = ". Remove `local` from its definition"
	}
	c.warn(e.Line(), "%s: there is no global function '%s'%s", owner, name, hint)
}

// checkTemplate checks a template that is a string literal or an embedded file.
func (c *checker) checkTemplate(e located) {
	if literal, ok := e.Expr.(*ast.StringExpr); ok && !c.templates[literal] {
		c.templates[literal] = true
		if line, problem := templateProblem(literal.Value); problem != "" {
			c.warnIn(e.file.Path, sourceLine(e.file.Text, literal, line), problem)
		}
	}
	argument, ok := c.fileArgument(e.Expr, "embed")
	if !ok {
		return
	}
	name, err := compile.TextName(e.file.Path, argument)
	if err != nil || c.templates[name] {
		return
	}
	c.templates[name] = true
	path := name
	if !isModule(name) {
		path = compile.FolderOf(e.file.Path) + "/" + name
	}
	if line, problem := templateProblem(c.embedded(name)); problem != "" {
		c.warnIn(path, line, problem)
	}
}

// foreignTag matches Jinja, Liquid and Handlebars tags that html.render would silently copy or drop.
var foreignTag = regexp.MustCompile(`\{%-? *(for|if|block|extends|include) |\{\{ *else *\}\}`)

// templateProblem returns the first problem in a template and its line number. problem is empty if there is none.
func templateProblem(template string) (line int, problem string) {
	if at := foreignTag.FindStringIndex(template); at != nil {
		return 1 + strings.Count(template[:at[0]], "\n"), "template: '" + strings.TrimSpace(template[at[0]:at[1]]) +
			"' is not Mustache. Use {{#name}}…{{/name}} for a loop or a condition, and {{^name}}…{{/name}} for its opposite"
	}
	if line, problem = stationlib.CheckTemplate(template); problem != "" {
		return line, "template: " + problem
	}
	return 0, ""
}

// sourceLine converts a line number within a string literal to a line number in the source. The syntax tree does not record whether the
// literal is quoted or whether it begins with a line break that Lua drops, so sourceLine searches the source for the text.
func sourceLine(source []byte, literal *ast.StringExpr, line int) int {
	text := strings.TrimSpace(item(strings.Split(literal.Value, "\n"), line-1))
	lines := bytes.Split(source, []byte("\n"))
	for _, n := range []int{literal.Line() + line - 1, literal.Line() + line} {
		if bytes.Contains(item(lines, n-1), []byte(text)) {
			return n
		}
	}
	return literal.Line()
}
