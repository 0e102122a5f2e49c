package revert

import (
	"testing"

	"github.com/dbbasic/station/sdk/hlc"
)

// FuzzToken checks that a token survives a round trip and that it has only one valid string form.
func FuzzToken(f *testing.F) {
	f.Add("1a.0.7", uint64(1<<63), uint64(0))
	f.Add("0x1A.+0.7 x", uint64(1), uint64(1))
	f.Fuzz(func(t *testing.T, text string, a, b uint64) {
		if token, ok := ParseToken(text); ok && token.String() != text {
			t.Errorf("accepted %q for %v", text, token)
		}
		want := Token{asOf: hlc.Time(max(a, 1)), oldest: hlc.Time(b), Version: a ^ b}
		if got, ok := ParseToken(want.String()); !ok || got != want {
			t.Errorf("%v is read as %v (%v)", want, got, ok)
		}
	})
}
