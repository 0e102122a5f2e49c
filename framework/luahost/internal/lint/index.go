package lint

import (
	"github.com/yuin/gopher-lua/ast"

	"github.com/dbbasic/station/framework/luahost/compile"
)

// variable is a local, a parameter or a global.
type variable struct {
	name    string
	line    int       // a local's declaration
	outer   *variable // the local that was innermost before this one was declared
	hidden  *variable // the local of the same name that this one shadows
	isLocal bool
	value   located // the first value that is assigned; empty if unknown
	writes  int     // assignments, including a local's declaration
	reads   int
	indexed int // reads that only access a field with a constant name
}

// located is an expression and the file that contains it.
type located struct {
	ast.Expr
	file *file
}

// file is a parsed source file. It lists the nodes that the rules examine, in source order.
type file struct {
	Source
	reads    []read
	writes   []write
	fields   []*ast.AttrGetExpr // reads of a field with a constant name
	calls    []*ast.FuncCallExpr
	topLevel []*variable // locals that are declared outside functions
	result   ast.Expr    // the value of the return statement that ends the file, or nil
}

// read records a place where the code reads a global variable.
type read struct {
	*ast.IdentExpr
	field   string    // the constant field that is accessed, or ""
	visible *variable // the innermost local
}

// write records a place where the code assigns to a global variable or a field.
type write struct {
	target ast.Expr
	value  ast.Expr  // nil if unknown
	within *function // the innermost enclosing function; nil at the top level
}

// function is a function literal.
type function struct {
	*ast.FunctionExpr
	name string // the variable or field that it is assigned to, or ""
}

// node identifies functions in the call graph. All functions with the same name share a node, so the graph may have spurious edges but
// needs no type analysis. The zero node represents the top level.
type node struct {
	name      string
	anonymous *ast.FunctionExpr
}

// node returns the call graph node for f. A nil f represents the top level.
func (f *function) node() node {
	switch {
	case f == nil:
		return node{}
	case f.name == "":
		return node{anonymous: f.FunctionExpr}
	}
	return node{name: f.name}
}

// index holds what is known about the names in a script and its modules, which share their globals.
type index struct {
	globals    map[string]*variable
	variables  map[*ast.IdentExpr]*variable
	params     map[*ast.FunctionExpr][]*variable
	keys       map[string]bool   // field names that a table constructor or an assignment sets
	literals   map[string]bool   // string literals, other than field names
	uses       map[node][]node   // the functions that each function may call
	handlers   map[ast.Expr]bool // arguments of route, which does not call them
	probed     map[ast.Expr]bool // expressions that are only tested for nil, as in `table.unpack or unpack`
	protected  map[ast.Expr]bool // calls within the arguments of pcall or xpcall
	fieldsRead map[field]bool
	fieldsSet  map[field]bool
}

// field identifies a variable's field that is accessed by a constant name.
type field struct {
	of   *variable
	name string
}

func newIndex() *index {
	return &index{
		globals:    map[string]*variable{},
		variables:  map[*ast.IdentExpr]*variable{},
		params:     map[*ast.FunctionExpr][]*variable{},
		keys:       map[string]bool{},
		literals:   map[string]bool{},
		uses:       map[node][]node{},
		handlers:   map[ast.Expr]bool{},
		probed:     map[ast.Expr]bool{},
		protected:  map[ast.Expr]bool{},
		fieldsRead: map[field]bool{},
		fieldsSet:  map[field]bool{},
	}
}

func (x *index) global(name string) *variable {
	if x.globals[name] == nil {
		x.globals[name] = &variable{name: name}
	}
	return x.globals[name]
}

// add resolves the names in a file's statements.
func (x *index) add(source Source, stmts []ast.Stmt) *file {
	w := &walker{index: x, file: &file{Source: source}, locals: map[string]*variable{}}
	w.stmts(stmts)
	if len(stmts) > 0 {
		if last, ok := stmts[len(stmts)-1].(*ast.ReturnStmt); ok && len(last.Exprs) == 1 {
			w.file.result = last.Exprs[0]
		}
	}
	return w.file
}

// reachableAtLoad returns the nodes for the top level and for all functions that the top level may call, directly or indirectly.
func (x *index) reachableAtLoad() map[node]bool {
	reached := map[node]bool{}
	for queue := []node{{}}; len(queue) > 0; queue = queue[1:] {
		if !reached[queue[0]] {
			reached[queue[0]] = true
			queue = append(queue, x.uses[queue[0]]...)
		}
	}
	return reached
}

// walker adds one file to an index.
type walker struct {
	*index
	file      *file
	locals    map[string]*variable // the visible locals
	innermost *variable
	within    *function
	inPcall   bool
}

// declare declares a local. The value argument is nil if the local's value is unknown.
func (w *walker) declare(name string, line int, value ast.Expr) *variable {
	v := &variable{name: name, line: line, outer: w.innermost, hidden: w.locals[name], isLocal: true}
	v.assign(located{value, w.file})
	w.locals[name], w.innermost = v, v
	if w.within == nil {
		w.file.topLevel = append(w.file.topLevel, v)
	}
	return v
}

func (v *variable) assign(value located) {
	if v.writes == 0 {
		v.value = value
	}
	v.writes++
}

// scope runs f and then discards the locals that f declared.
func (w *walker) scope(f func()) {
	outer := w.innermost
	f()
	for ; w.innermost != outer; w.innermost = w.innermost.outer {
		w.locals[w.innermost.name] = w.innermost.hidden
	}
}

func (w *walker) resolve(e *ast.IdentExpr) *variable {
	v := w.locals[e.Value]
	if v == nil {
		v = w.global(e.Value)
	}
	w.variables[e] = v
	return v
}

// block walks statements in a new scope that starts with the given locals.
func (w *walker) block(stmts []ast.Stmt, locals ...string) {
	w.scope(func() {
		for _, name := range locals {
			w.declare(name, 0, nil)
		}
		w.stmts(stmts)
	})
}

func (w *walker) stmts(stmts []ast.Stmt) {
	for _, s := range stmts {
		w.stmt(s)
	}
}

func (w *walker) stmt(s ast.Stmt) {
	switch s := s.(type) {
	case *ast.AssignStmt:
		for i, value := range s.Rhs {
			w.value(nameOf(item(s.Lhs, i)), value)
		}
		for i, target := range s.Lhs {
			w.assign(target, item(s.Rhs, i))
		}
	case *ast.LocalAssignStmt:
		w.local(s)
	case *ast.FuncDefStmt:
		w.stmt(compile.FunctionDefinition(s))
	case *ast.FuncCallStmt:
		w.exprs(s.Expr)
	case *ast.ReturnStmt:
		w.exprs(s.Exprs...)
	case *ast.DoBlockStmt:
		w.block(s.Stmts)
	case *ast.IfStmt:
		w.probe(s.Condition)
		w.block(s.Then)
		w.block(s.Else)
	case *ast.WhileStmt:
		w.probe(s.Condition)
		w.block(s.Stmts)
	case *ast.RepeatStmt:
		w.scope(func() {
			w.stmts(s.Stmts)
			w.probe(s.Condition)
		})
	case *ast.NumberForStmt:
		w.exprs(s.Init, s.Limit, s.Step)
		w.block(s.Stmts, s.Name)
	case *ast.GenericForStmt:
		w.exprs(s.Exprs...)
		w.block(s.Stmts, s.Names...)
	}
}

func (w *walker) local(s *ast.LocalAssignStmt) {
	if compile.IsLocalFunction(s) { // a local function can refer to itself
		w.declare(s.Names[0], s.Line(), s.Exprs[0])
		w.value(s.Names[0], s.Exprs[0])
		return
	}
	for i, value := range s.Exprs {
		w.value(item(s.Names, i), value)
	}
	for i, name := range s.Names {
		w.declare(name, s.Line(), item(s.Exprs, i))
	}
}

func (w *walker) assign(target, value ast.Expr) {
	switch target := target.(type) {
	case *ast.IdentExpr:
		v := w.resolve(target)
		v.assign(located{value, w.file})
		if v.isLocal {
			return
		}
	case *ast.AttrGetExpr:
		name, isConstant := stringOf(target.Key)
		if !isConstant {
			w.exprs(target.Object, target.Key)
			return
		}
		w.keys[name] = true
		v := w.container(target.Object, name)
		w.fieldsSet[field{v, name}] = true
		if v == w.global("_G") {
			w.global(name).assign(located{value, w.file})
		}
	}
	w.file.writes = append(w.file.writes, write{target, value, w.within})
}

// container walks an expression whose field is accessed by a constant name. It returns the variable that e names, or nil.
func (w *walker) container(e ast.Expr, name string) *variable {
	ident, ok := e.(*ast.IdentExpr)
	if !ok {
		w.exprs(e)
		return nil
	}
	v := w.read(ident, name)
	v.indexed++
	return v
}

func (w *walker) read(e *ast.IdentExpr, field string) *variable {
	v := w.resolve(e)
	v.reads++
	if !v.isLocal {
		w.file.reads = append(w.file.reads, read{e, field, w.innermost})
	}
	return v
}

func (w *walker) probe(exprs ...ast.Expr) {
	for _, e := range exprs {
		w.probed[e] = true
	}
	w.exprs(exprs...)
}

func (w *walker) exprs(exprs ...ast.Expr) {
	for _, e := range exprs {
		w.value("", e)
	}
}

// value walks an expression that is assigned to the given name, which may be empty.
func (w *walker) value(name string, e ast.Expr) {
	literal, isFunction := e.(*ast.FunctionExpr)
	switch {
	case w.handlers[e]:
	case isFunction && name == "":
		w.use(node{anonymous: literal})
	case nameOf(e) != "":
		w.use(node{name: nameOf(e)})
	}
	switch e := e.(type) {
	case *ast.IdentExpr:
		w.read(e, "")
	case *ast.StringExpr:
		w.literals[e.Value] = true
	case *ast.AttrGetExpr:
		w.field(e)
	case *ast.TableExpr:
		w.table(e)
	case *ast.FuncCallExpr:
		w.call(e)
	case *ast.FunctionExpr:
		w.function(name, e)
	case *ast.LogicalOpExpr:
		w.probe(e.Lhs, e.Rhs)
	case *ast.UnaryNotOpExpr:
		w.probe(e.Expr)
	case *ast.RelationalOpExpr:
		w.exprs(e.Lhs, e.Rhs)
	case *ast.StringConcatOpExpr:
		w.exprs(e.Lhs, e.Rhs)
	case *ast.ArithmeticOpExpr:
		w.exprs(e.Lhs, e.Rhs)
	case *ast.UnaryMinusOpExpr:
		w.exprs(e.Expr)
	case *ast.UnaryLenOpExpr:
		w.exprs(e.Expr)
	}
}

// use records that the current function may call n. Any mention counts, because a function can also be called through an alias or pcall.
func (w *walker) use(n node) {
	from := w.within.node()
	w.uses[from] = append(w.uses[from], n)
}

func (w *walker) field(e *ast.AttrGetExpr) {
	name, isConstant := stringOf(e.Key)
	if !isConstant {
		w.exprs(e.Object, e.Key)
		return
	}
	v := w.container(e.Object, name)
	if v == w.global("_G") {
		w.global(name).reads++
	}
	w.fieldsRead[field{v, name}] = true
	w.file.fields = append(w.file.fields, e)
}

func (w *walker) table(e *ast.TableExpr) {
	for _, f := range e.Fields {
		name, isConstant := stringOf(f.Key)
		if isConstant {
			w.keys[name] = true
		} else {
			w.exprs(f.Key)
		}
		w.value(name, f.Value)
	}
}

func (w *walker) call(e *ast.FuncCallExpr) {
	if e.Method != "" {
		w.use(node{name: e.Method})
	}
	if nameOf(e.Func) == "route" {
		for _, arg := range e.Args {
			w.handlers[arg] = true
		}
	}
	w.exprs(e.Func, e.Receiver)
	outer := w.inPcall
	w.inPcall = outer || nameOf(e.Func) == "pcall" || nameOf(e.Func) == "xpcall"
	w.exprs(e.Args...)
	w.inPcall = outer
	if outer {
		w.protected[e] = true
	}
	w.file.calls = append(w.file.calls, e)
}

func (w *walker) function(name string, e *ast.FunctionExpr) {
	outer := w.within
	w.within = &function{e, name}
	defer func() { w.within = outer }()
	w.scope(func() {
		for _, param := range e.ParList.Names {
			w.params[e] = append(w.params[e], w.declare(param, e.Line(), nil))
		}
		if e.ParList.HasVargs {
			w.declare("arg", e.Line(), nil)
		}
		w.stmts(e.Stmts)
	})
}

// item returns list[i], or the zero value if the list is too short.
func item[T any](list []T, i int) (v T) {
	if i < len(list) {
		return list[i]
	}
	return v
}

// stringOf returns the value of a string literal.
func stringOf(e ast.Expr) (string, bool) {
	s, ok := e.(*ast.StringExpr)
	if !ok {
		return "", false
	}
	return s.Value, true
}

// nameOf returns the name of a variable or of a constant field, and "" for any other expression.
func nameOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.IdentExpr:
		return e.Value
	case *ast.AttrGetExpr:
		name, _ := stringOf(e.Key)
		return name
	}
	return ""
}

// maxAliases limits the length of the variable chain that index.constant follows. The limit is needed because globals can form a cycle.
const maxAliases = 8

// constant returns the value of e if e is a variable that is assigned exactly once. It returns any other expression unchanged.
func (x *index) constant(e located) located {
	for range maxAliases {
		v := x.variableOf(e.Expr)
		if v == nil || v.writes != 1 || v.value.Expr == nil {
			break
		}
		e = v.value
	}
	return e
}

// variableOf returns the variable that e names, or nil.
func (x *index) variableOf(e ast.Expr) *variable {
	ident, _ := e.(*ast.IdentExpr)
	return x.variables[ident]
}
