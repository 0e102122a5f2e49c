package observe

import (
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// FuzzCursor checks that a change feed cursor survives a round trip and that any other string is rejected as invalid.
func FuzzCursor(f *testing.F) {
	f.Add("a.1.2.3", int64(1), uint64(1<<63))
	f.Add("a.+1.0x2.3.", int64(-1), uint64(0))
	f.Fuzz(func(t *testing.T, text string, at int64, change uint64) {
		if c, err := parseCursor(text); !errs.Is(err, errs.Invalid) && c.String() != text {
			t.Errorf("%q is read as %v (%v)", text, c, err)
		}
		want := cursor{station: "s-1", started: at, change: change, time: at / 1e6}
		if got, err := parseCursor(want.String()); err != nil || got != want {
			t.Errorf("%v is read as %v (%v)", want, got, err)
		}
	})
}
