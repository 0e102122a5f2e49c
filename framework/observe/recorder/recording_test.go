package recorder

import (
	"reflect"
	"testing"
	"unsafe"

	"github.com/dbbasic/station/framework/model"
)

// notCopied lists the fields that a replay must not inherit.
var notCopied = map[string]bool{"Station": true, "Deadline": true, "Job": true, "Upload": true, "Rerun": true}

// fill sets all fields of a value, recursively.
func fill(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString(string([]byte("text")))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int64:
		v.SetInt(7)
	case reflect.Uint8:
		v.SetUint(7)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1000))
		fill(v.Index(0))
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				fill(v.Field(i))
			}
		}
	}
}

// compareCopy fails the test if part of the copy is missing or shares memory with the original.
func compareCopy(t *testing.T, name string, was, is reflect.Value) {
	t.Helper()
	if notCopied[name] {
		return
	}
	switch was.Kind() {
	case reflect.String:
		if was.String() != is.String() || unsafe.StringData(was.String()) == unsafe.StringData(is.String()) {
			t.Errorf("%s is %q, or shares memory", name, is.String())
		}
	case reflect.Slice:
		if is.Len() != 1 || is.Cap() > 64 || was.Pointer() == is.Pointer() {
			t.Fatalf("%s has length %d and capacity %d, or shares memory", name, is.Len(), is.Cap())
		}
		compareCopy(t, name, was.Index(0), is.Index(0))
	case reflect.Struct:
		for i := range was.NumField() {
			compareCopy(t, was.Type().Field(i).Name, was.Field(i), is.Field(i))
		}
	default:
		if !was.Equal(is) {
			t.Errorf("%s is %v", name, is)
		}
	}
}

// TestCloneIsDeep checks that a recorded call does not keep the request's buffers in memory. It also catches new fields of
// model.Call that clone does not copy.
func TestCloneIsDeep(t *testing.T) {
	var c model.Call
	fill(reflect.ValueOf(&c).Elem())
	copied, size := clone(&c)
	compareCopy(t, "Call", reflect.ValueOf(c), reflect.ValueOf(copied))
	if size < 300 {
		t.Errorf("size = %d, want at least 300", size)
	}
}
