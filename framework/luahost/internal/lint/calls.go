package lint

import (
	"cmp"
	"slices"
	"strings"

	"github.com/yuin/gopher-lua/ast"

	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/luahost/internal/stub"
	"github.com/dbbasic/station/framework/model/query"
)

// checkCall checks a call against the function's description.
func (c *checker) checkCall(e *ast.FuncCallExpr) {
	if e.Receiver != nil {
		c.checkMethod(e)
		return
	}
	if member, ok := e.Func.(*ast.AttrGetExpr); ok && nameOf(member) == "route" {
		if module, _ := c.fileArgument(c.valueOf(member.Object), "require"); module == "station.web" {
			c.noteHandler(item(e.Args, 2))
		}
	}
	name := c.builtin(e.Func)
	if members := c.api.Libraries[name]; members != nil {
		c.warn(e.Line(), "%s is a library, not a function%s", name, cmp.Or(compile.Hint(name), ". It has "+strings.Join(members, ", ")))
	}
	f := c.api.Functions[name]
	if f == nil {
		return
	}
	if name == "fail" {
		if len(e.Args) == 2 && !isScalar(c.valueOf(e.Args[1])) { // fail(status, table)
			return
		}
		f = &stub.Function{Params: f.Params}
	}
	if len(e.Args) < f.Required() && !endsWithList(e.Args) {
		c.warn(e.Line(), "%s needs more arguments: use %[1]s(%s)", name, strings.Join(requiredNames(f), ", "))
		return
	}
	for i, arg := range e.Args[:min(len(e.Args), len(f.Params))] {
		c.checkValue(name, arg, f.Params[i].Type)
		c.checkNumber(name, f, i, arg)
		c.checkSearch(name, arg, f.Params[i].Type)
		c.checkSort(name, arg, f.Params[i].Type)
	}
	if extra, ok := item(e.Args, len(f.Params)).(*ast.TableExpr); ok && len(extra.Fields) > 0 && !f.Variadic() {
		if option, ok := stringOf(extra.Fields[0].Key); ok {
			c.warn(extra.Line(), "%s", f.ExtraOption(name, option))
		}
	}
	switch name {
	case "route":
		c.noteHandler(item(e.Args, 1))
	case "require":
		c.checkRequire(e)
	case "os.getenv":
		c.warn(e.Line(), "os.getenv always returns nil. Use env.get().")
	}
}

// checkRequire reports an optional module that is missing, unless the code is prepared for that.
func (c *checker) checkRequire(e *ast.FuncCallExpr) {
	name, isConstant := stringOf(item(e.Args, 0))
	if isConstant && !c.protected[e] && !compile.IsStandard(name) && c.moduleFile(name) == nil {
		c.warn(e.Line(), "the module '%s' is missing or does not load, so this `require` fails if it runs", name)
	}
}

// moduleFile returns the file that `require` loads for a name, or nil.
func (c *checker) moduleFile(name string) *file {
	canonical, _ := compile.ModuleName(name)
	for _, candidate := range compile.Candidates(canonical) {
		if f := c.files[compile.ModulePath(candidate)]; f != nil {
			return f
		}
	}
	return nil
}

// checkNumber reports a string that cannot be converted to the number that parameter i requires. The usual cause is swapped arguments.
func (c *checker) checkNumber(name string, f *stub.Function, i int, arg ast.Expr) {
	text, isConstant := stringOf(c.valueOf(arg))
	if want := f.Params[i].Type.Name; !isConstant || f.Overloaded || want != "number" && want != "integer" {
		return
	}
	if _, ok := luavalue.ParseNumber(text, 10); !ok {
		c.warn(arg.Line(), "%s: argument %d must be a number, not a string: use %s", name, i+1, f.Signature(name))
	}
}

// checkSearch reports a query that has the "search" option but not the "within" option.
func (c *checker) checkSearch(name string, arg ast.Expr, t *stub.Type) {
	options, ok := arg.(*ast.TableExpr)
	if !ok || t.Field("within") == nil {
		return
	}
	searches := false
	for _, f := range options.Fields {
		option, isConstant := stringOf(f.Key)
		if !isConstant || option == "within" {
			return
		}
		_, isNil := f.Value.(*ast.NilExpr)
		searches = searches || option == "search" && !isNil
	}
	if searches {
		c.warn(arg.Line(), `%s: search requires within, which is a list of fields, or "*" for all fields`, name)
	}
}

// checkSort reports a query whose "sort" option is written as "-name".
func (c *checker) checkSort(name string, arg ast.Expr, t *stub.Type) {
	options, ok := arg.(*ast.TableExpr)
	if !ok || t.Field("sort") == nil {
		return
	}
	for _, f := range options.Fields {
		option, _ := stringOf(f.Key)
		field, _ := stringOf(c.valueOf(f.Value))
		if err := query.CheckSort(field); option == "sort" && err != nil {
			c.warn(f.Value.Line(), "%s: %s", name, err)
		}
	}
}

// endsWithList reports whether the last argument can expand to several values.
func endsWithList(args []ast.Expr) bool {
	if len(args) == 0 {
		return false
	}
	switch args[len(args)-1].(type) {
	case *ast.FuncCallExpr, *ast.Comma3Expr:
		return true
	}
	return false
}

func requiredNames(f *stub.Function) (names []string) {
	for _, p := range f.Params[:f.Required()] {
		names = append(names, p.Name)
	}
	return names
}

// checkMethod checks a method call such as text:trim(). The receiver's type is usually unknown, so to avoid false positives, checkMethod
// warns only about well-known method names, and only if no table has a field with that name.
func (c *checker) checkMethod(e *ast.FuncCallExpr) {
	library := c.builtinGlobal(e.Receiver)
	switch members := c.api.Libraries[library]; {
	case slices.Contains(members, e.Method):
		c.warn(e.Line(), "%s:%s uses a colon, which passes the library itself as the first argument. Did you mean %[1]s.%[2]s()?",
			library, e.Method)
	case members != nil:
		c.checkMember(e.Line(), library, e.Method)
	case c.complete && !c.keys[e.Method] && !c.literals[e.Method]:
		if hint := cmp.Or(compile.Hint("string."+e.Method), compile.Hint("table."+e.Method)); hint != "" {
			c.warn(e.Line(), "there is no method '%s'%s", e.Method, hint)
		}
	}
}

// checkField reports an attempt to read a nonexistent field of a library, a module or `call`.
func (c *checker) checkField(e *ast.AttrGetExpr) {
	name := nameOf(e)
	if library := c.builtinGlobal(e.Object); c.api.Libraries[library] != nil {
		if !c.probed[e] {
			c.checkMember(e.Line(), library, name)
		}
		return
	}
	c.checkRequestField(e.Object)
	if c.keys[name] { // some code may add the field
		return
	}
	call := c.api.Types[stub.Call]
	mayBeMounted := c.keys["instances"] && !c.keys["mounts"] // a site's guard can pass any field
	if c.handlerParams[c.variableOf(e.Object)] == "call" && call.Field(name) == nil && !mayBeMounted {
		c.warn(e.Line(), "%s has no field '%s': %s", nameOf(e.Object), name, compile.Alternatives(name, call.Names()))
	}
	if module, ok := c.fileArgument(c.valueOf(e.Object), "require"); ok && !c.probed[e] {
		c.checkExport(e.Line(), module, name)
	}
}

func (c *checker) checkMember(line int, library, name string) {
	members := c.api.Libraries[library]
	if !slices.Contains(members, name) && !c.fieldsSet[field{c.global(library), name}] {
		hint := cmp.Or(compile.Hint(library+"."+name), ": "+compile.Alternatives(name, members))
		c.warn(line, "%s.%s does not exist%s", library, name, hint)
	}
}

// noteHandler remembers the parameters of a handler.
func (c *checker) noteHandler(handler ast.Expr) {
	function, _ := c.valueOf(handler).(*ast.FunctionExpr)
	for i, role := range []string{"request", "call"} {
		if v := item(c.params[function], i); v != nil && v.writes == 1 {
			c.handlerParams[v] = role
		}
	}
}

// checkRequestField checks an expression that is indexed with a constant, as in request.headers["Accept"]. This is a likely mistake because
// most other web frameworks provide tables such as headers on the request. The script could also be reading a field of that name from a
// JSON body, so the warning explains how to do that as well.
func (c *checker) checkRequestField(e ast.Expr) {
	member, ok := e.(*ast.AttrGetExpr)
	if !ok || c.handlerParams[c.variableOf(member.Object)] != "request" {
		return
	}
	request, name := nameOf(member.Object), nameOf(member)
	var advice string
	switch name {
	case "headers", "cookies", "files":
		advice = "Use call." + name + ", where call is the handler's second parameter"
	case "query":
		advice = "Use " + request + ".NAME for a query parameter"
	default:
		return
	}
	c.warn(e.Line(), "%s holds only query parameters and body fields. %s. For a field of a JSON body, use call.json.%s",
		request, advice, name)
}

// checkExport reports a reference to a field that a module does not export. It assumes that no code sets a field with that name. It
// recognizes only modules in the usual form, which start with `local M = {}`, end with `return M`, and otherwise use M only in expressions
// such as M.name. A bundled module may also pass M to a function.
func (c *checker) checkExport(line int, module, name string) {
	f := c.moduleFile(module)
	if f == nil {
		return
	}
	v := c.variableOf(f.result)
	if v == nil || v.writes != 1 || v.reads != v.indexed+1 && !compile.IsBundled(strings.ReplaceAll(module, ".", "/")) {
		return
	}
	if t, ok := v.value.Expr.(*ast.TableExpr); !ok || len(t.Fields) > 0 {
		return
	}
	var exports []string
	for _, w := range f.writes {
		if member, ok := w.target.(*ast.AttrGetExpr); ok && c.variableOf(member.Object) == v && len(exports) < maxCandidates {
			exports = append(exports, nameOf(member))
		}
	}
	c.warn(line, "the module '%s' has no field '%s'%s", module, name, compile.DidYouMean(name, exports))
}
