package text

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
)

// FuzzVersion checks that the last column of a version either is rejected or survives a round trip. Every seed must be written back
// unchanged. The first two are in archive format 1.
func FuzzVersion(f *testing.F) {
	hash := strings.Repeat("ab", 32)
	start := "1\t2026-01-05T10:00:00.000000Z\tann\tfirst\t" + hash
	split := func(line []byte) [][]byte { return bytes.Split(line, []byte{'\t'}) }
	for _, end := range []string{"", " lib_a@1!2 lib_b@3 no-hosts", " lib_a@1!2=" + hash + " no-hosts path=a/b.lua", ` path=\t no-hosts`} {
		v, ok := ParseVersion(split([]byte(start + end)))
		if !ok || string(AppendVersion(nil, &v)) != start+end {
			f.Errorf("%q parses as %+v, %t", end, v, ok)
		}
		f.Add(end)
	}
	f.Fuzz(func(t *testing.T, end string) {
		v, ok := ParseVersion(split([]byte(start + end)))
		if !ok {
			return
		}
		if again, ok := ParseVersion(split(AppendVersion(nil, &v))); !ok || !reflect.DeepEqual(again, v) {
			t.Errorf("%+v round-trips to %+v, %t", v, again, ok)
		}
	})
}
