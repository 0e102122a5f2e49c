package migration

import (
	"reflect"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// FuzzMarker checks that a stored value either is reported as damaged or survives a round trip.
func FuzzMarker(f *testing.F) {
	for _, seed := range []string{`{"batches":2,"done":true}`, `{"batches":1,"cursor":"<\u003c"}`, `{"cursor":null}`, `{}`, `[1]`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		m, err := Parse(Key("to_cents"), value)
		if errs.Is(err, errs.Corrupt) {
			return
		}
		if again, err := Parse(Key(m.Name), m.Value()); err != nil || !reflect.DeepEqual(again, m) {
			t.Errorf("%s is stored again as %s (%v)", value, m.Value(), err)
		}
	})
}
