package audit

import (
	"maps"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// FuzzCursor checks that a cursor is either rejected as invalid or survives a round trip to the client.
func FuzzCursor(f *testing.F) {
	for _, seed := range []string{"a:1,b:20", "a:1,a:2", ":0", "a:-1", "a:9223372036854775807", ""} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		c, err := ParseCursor(text)
		if errs.Is(err, errs.Invalid) {
			return
		}
		if again, err := ParseCursor(c.String()); err != nil || !maps.Equal(again, c) {
			t.Errorf("%q becomes %v, and then %v (%v)", text, c, again, err)
		}
	})
}
