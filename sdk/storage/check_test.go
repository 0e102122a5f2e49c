package storage

import (
	"bytes"
	"encoding/json"
	"runtime/debug"
	"strings"
	"testing"
	"unicode/utf8"
)

var jsonSamples = []string{
	`{"a":[1,-0.5e+3,true,null],"b\n\u00e9":{}}`, ` [[ ],{"" : false}] `, `-10.25E-1`, `"a\"é"`, `0`, ``,
}

func checkValidJSON(t *testing.T, b []byte) {
	want := json.Valid(b) && utf8.Valid(b)
	if ValidJSON(b) != want {
		t.Fatalf("ValidJSON(%.80q) = %v for %d bytes", b, !want, len(b))
	}
}

// FuzzValidJSON compares ValidJSON with the standard library.
func FuzzValidJSON(f *testing.F) {
	for _, sample := range jsonSamples {
		f.Add([]byte(sample))
	}
	f.Fuzz(checkValidJSON)
}

// TestValidJSONAfterEdits truncates the samples, and removes, inserts and replaces one byte, in every possible way.
func TestValidJSONAfterEdits(t *testing.T) {
	for _, sample := range jsonSamples {
		for i := range len(sample) {
			before := sample[:i]
			checkValidJSON(t, []byte(before))
			checkValidJSON(t, []byte(before+sample[i+1:]))
			for c := range 256 {
				edit := string([]byte{byte(c)})
				checkValidJSON(t, []byte(before+edit+sample[i:]))
				checkValidJSON(t, []byte(before+edit+sample[i+1:]))
			}
		}
	}
}

// TestValidJSONDepth checks that deep nesting gets the standard library's verdict and needs little stack.
func TestValidJSONDepth(t *testing.T) {
	defer debug.SetMaxStack(debug.SetMaxStack(16 << 20))
	for _, depth := range []int{maxJSONDepth / 2, maxJSONDepth, maxJSONDepth + 1, 1 << 20} {
		checkValidJSON(t, bytes.Repeat([]byte("["), depth))
		checkValidJSON(t, []byte(strings.Repeat("[", depth)+strings.Repeat("]", depth)))
	}
}
