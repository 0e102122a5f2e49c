package revert

import (
	"testing"

	"github.com/dbbasic/station/framework/model/history"
)

func TestMerge(t *testing.T) {
	const conflict = "conflict"
	for _, c := range []struct{ name, before, after, current, field, want string }{
		{"unchanged since", `1`, `2`, `2`, "", `1`},
		{"already reverted", `1`, `2`, `1`, "", conflict},
		{"a counter has moved on", `1`, `2`, `3`, "", conflict},
		{"lists are indivisible", `[1]`, `[1,2]`, `[1,2,3]`, "", conflict},
		{"created", ``, `{"a":1}`, `{"a":1}`, "", ``},
		{"created, then changed", ``, `{"a":1}`, `{"a":1,"b":1}`, "", conflict},
		{"deleted", `null`, ``, ``, "", `null`},
		{"deleted, then created", `{"a":1}`, ``, `{"a":2}`, "", conflict},
		{"changed, then deleted", `{"a":1}`, `{"a":2}`, ``, "", conflict},
		{"another field", `{"a":1,"b":1}`, `{"a":2,"b":1}`, `{"a":2,"b":2}`, "", `{"a":1,"b":2}`},
		{"the same field", `{"a":1,"b":1}`, `{"a":2,"b":2}`, `{"a":3,"b":2}`, "", conflict},
		{"nested objects are indivisible", `{"a":{"x":1}}`, `{"a":{"x":2}}`, `{"a":{"x":2,"y":1}}`, "", conflict},
		{"added and removed fields", `{"a":null}`, `{"c":1}`, `{"b":1,"c":1}`, "", `{"a":null,"b":1}`},
		{"encodings are kept", `{"\"<":9007199254740993}`, `{}`, `{"":"\n","é":1e+300}`, "", `{"":"\n","\"<":9007199254740993,"é":1e+300}`},

		{"one field", `{"a":1,"b":1}`, `{"a":2,"b":2}`, `{"a":2,"b":3}`, "a", `{"a":1,"b":3}`},
		{"one field, changed again", `{"a":1}`, `{"a":2}`, `{"a":3}`, "a", conflict},
		{"one field of a created key", ``, `{"a":1}`, `{"a":1}`, "a", `{"a":1}`},
		{"one field of a deleted key", `{"a":1}`, ``, ``, "a", ``},
		{"one field, deleted later", `{"a":1}`, `{"a":2}`, ``, "a", conflict},
		{"an untouched field, deleted later", `{"a":1}`, `{"a":2}`, ``, "b", ``},
		{"one field of a number", `1`, `2`, `2`, "a", `2`},
	} {
		o := newObject(t)
		o.commit("k", c.before)
		s := request(o.commit("k", c.after))
		s.Field = c.field
		o.commit("k", c.current)
		k := s.undo(history.Of(&o.state, "k"), value(c.current))
		got := string(k.Target)
		if k.Conflict != "" {
			got = conflict
		}
		if got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

// value converts text to a stored value. The empty string becomes nil, which represents a missing key.
func value(text string) []byte {
	if text == "" {
		return nil
	}
	return []byte(text)
}
