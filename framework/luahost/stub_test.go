package luahost

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
	"github.com/yuin/gopher-lua/parse"
)

// parseStub returns the syntax tree of the stub.
func parseStub(t *testing.T) []ast.Stmt {
	t.Helper()
	stmts, err := parse.Parse(bytes.NewReader(Stub()), "stub")
	if err != nil {
		t.Fatalf("the stub is not valid Lua: %v", err)
	}
	return stmts
}

// nameOf returns the dotted name of an expression, such as "a.b".
func nameOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.IdentExpr:
		return e.Value
	case *ast.AttrGetExpr:
		return nameOf(e.Object) + "." + e.Key.(*ast.StringExpr).Value
	}
	return "?"
}

// TestStubNamesTheFunctions checks that the stub declares each registered function once, and no others.
func TestStubNamesTheFunctions(t *testing.T) {
	var names []string
	for _, s := range parseStub(t) {
		if f, ok := s.(*ast.FuncDefStmt); ok {
			names = append(names, nameOf(f.Name.Func))
		}
	}
	slices.Sort(names)
	if d := cmp.Diff(functions(), names); d != "" {
		t.Errorf("registered (-) and in the stub (+):\n%s", d)
	}
}

// TestStubNamesTheValues checks that the stub declares every value that is not a function, and that each library is declared
// before its members.
func TestStubNamesTheValues(t *testing.T) {
	var got, want []string
	seen := map[string]bool{}
	for _, s := range parseStub(t) {
		var e ast.Expr
		switch s := s.(type) {
		case *ast.AssignStmt:
			e = s.Lhs[0]
			got = append(got, nameOf(e))
			seen[nameOf(e)] = true
		case *ast.FuncDefStmt:
			e = s.Name.Func
		}
		if library, _, ok := strings.Cut(nameOf(e), "."); ok && !seen[library] {
			t.Errorf("%s is declared before its library", nameOf(e))
		}
	}
	each(func(name string, v lua.LValue) {
		if v.Type() != lua.LTFunction {
			want = append(want, name)
		}
	})
	slices.Sort(got)
	slices.Sort(want)
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("registered (-) and in the stub (+):\n%s", d)
	}
}
