package kv

import (
	"reflect"
	"strings"
	"testing"
)

// FuzzRecord checks that an object's record either is rejected or survives a round trip through storage. The checksum is always valid.
func FuzzRecord(f *testing.F) {
	f.Add("1\t2\t3 runs@1/2/3/e\t4\t" + strings.Repeat("a", 64) + "\t5\t6\t7\t8\t9\t10\t-11\t12\t13 due@14")
	f.Add(strings.Repeat("0\t", recordColumns-1) + "0")
	f.Add(strings.Repeat("0\t", recordColumns-1) + "0 due@0")
	f.Fuzz(func(t *testing.T, columns string) {
		r, ok := parseRecord(sealed([]byte(columns)))
		if !ok {
			return
		}
		if again, ok := parseRecord(r.encode()); !ok || !reflect.DeepEqual(again, r) {
			t.Errorf("%q is stored again as %q", columns, r.encode())
		}
	})
}
