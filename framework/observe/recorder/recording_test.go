package recorder

import (
	"reflect"
	"testing"
	"unsafe"

	"github.com/dbbasic/station/framework/model"
)

// notCopied are fields that a repetition must not have.
var notCopied = map[string]bool{"Station": true, "Deadline": true, "Job": true, "Upload": true}

// fill sets all fields of a value, and what they refer to.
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

// compareCopy fails the test if a part of the copy is missing, or is the original's own memory.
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
			t.Fatalf("%s has %d items of %d, or shares memory", name, is.Len(), is.Cap())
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

// TestCopyIsWholeAndSharesNothing: what is kept must not keep the buffers of its request in memory. It also finds fields that
// host.Call gets later.
func TestCopyIsWholeAndSharesNothing(t *testing.T) {
	var c model.Call
	fill(reflect.ValueOf(&c).Elem())
	copied, size := clone(&c)
	compareCopy(t, "Call", reflect.ValueOf(c), reflect.ValueOf(copied))
	if size < 300 {
		t.Errorf("the copy counts %d bytes", size)
	}
}
