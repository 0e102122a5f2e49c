package api

import (
	"reflect"
	"testing"
)

// TestExchangeHoldsNoComponents checks that a handler cannot use its exchange to reach the components of other handlers.
func TestExchangeHoldsNoComponents(t *testing.T) {
	isComponent := map[reflect.Type]bool{}
	for _, f := range reflect.VisibleFields(reflect.TypeFor[components]()) {
		isComponent[f.Type] = f.Type.Kind() != reflect.String && f.Type.Kind() != reflect.Int
	}
	root := reflect.TypeFor[exchange]()
	seen := map[reflect.Type]bool{}
	var visit func(path string, typ reflect.Type)
	visit = func(path string, typ reflect.Type) {
		switch {
		case isComponent[typ]:
			t.Errorf("every handler can reach %s; move it to the handler types that use it", path)
		case typ.Kind() == reflect.Pointer:
			visit(path, typ.Elem())
		case typ.Kind() == reflect.Struct && typ.PkgPath() == root.PkgPath() && !seen[typ]:
			seen[typ] = true
			for f := range typ.Fields() {
				visit(path+"."+f.Name, f.Type)
			}
		}
	}
	visit("exchange", root)
}
