package instances

import (
	"testing"

	"github.com/dbbasic/station/sdk/id"
)

// TestFailureOf checks an unfinished upgrade that has more failures than it names.
func TestFailureOf(t *testing.T) {
	u := Upgrade{Summary: Summary{Refused: 2, Refusals: []Refusal{{"cart:a", "broken"}}}, After: "cart:b"}
	for object, want := range map[id.Object]id.Object{"cart": "cart:a", "cart:a": "cart:a", "cart:b": "cart:b", "cart:c": ""} {
		if r, failed := u.FailureOf(object); failed != (want != "") || failed && r.Object != want {
			t.Errorf("FailureOf(%s) = %v, %t; want the failure of %q", object, r, failed, want)
		}
	}
}
