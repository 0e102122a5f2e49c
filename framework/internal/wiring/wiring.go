// Package wiring checks the dependencies that a component receives after its constructor, because they need the component themselves.
package wiring

import (
	"fmt"
	"reflect"
)

// Require panics if a field of the struct d is a nil pointer, function or interface, unless the field has the tag `wiring:"optional"`.
// It also checks the fields of embedded structs. The compiler cannot notice such a mistake, so Require makes every startup fail instead.
func Require(d any) {
	v := reflect.ValueOf(d)
	for _, f := range reflect.VisibleFields(v.Type()) {
		kind := f.Type.Kind()
		canBeNil := kind == reflect.Pointer || kind == reflect.Func || kind == reflect.Interface
		if canBeNil && f.Tag.Get("wiring") != "optional" && v.FieldByIndex(f.Index).IsNil() {
			panic(fmt.Sprintf("%T.%s is not set", d, f.Name))
		}
	}
}
