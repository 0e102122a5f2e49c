package config

import (
	"math/big"
	"regexp"
	"strings"
	"testing"
)

// FuzzSize compares parseSize with a reference calculation that cannot overflow.
func FuzzSize(f *testing.F) {
	for _, seed := range []string{"256MiB", "1 KiB", "8388607TiB", "8388608TiB", "-1GiB", "1_0KiB", "MiB", "1"} {
		f.Add(seed)
	}
	pattern := regexp.MustCompile(`^([0-9]+) ?([KMGT])iB$`)
	f.Fuzz(func(t *testing.T, text string) {
		want, valid := new(big.Int), false
		if m := pattern.FindStringSubmatch(text); m != nil {
			want.SetString(m[1], 10)
			valid = want.Lsh(want, uint(10*strings.Index(" KMGT", m[2]))).IsInt64()
		}
		if got, ok := parseSize(text); ok != valid || ok && got != want.Int64() {
			t.Errorf("%q is read as %d (%v), want %v (%v)", text, got, ok, want, valid)
		}
	})
}
