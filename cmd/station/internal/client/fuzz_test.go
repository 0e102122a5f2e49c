package client

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

// FuzzWhere checks that --where always produces valid JSON and that a value can never change the field or the operator.
func FuzzWhere(f *testing.F) {
	for _, seed := range []string{`open`, `a is null`, `x in [1]`, `"a"],["b","=",1`, `[["a","=",1],2]`, `[]`, "é\n= 1", `1e999`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if list, err := parseWhere(text); err == nil && slices.ContainsFunc(list, func(c json.RawMessage) bool { return !json.Valid(c) }) {
			t.Errorf("%q results in %s", text, list)
		}
		value := strings.TrimSpace(text)
		if value == "" || !utf8.ValidString(text) || strings.HasPrefix(text, "not ") {
			return
		}
		want := json.RawMessage(value)
		if !json.Valid(want) {
			want = encoded(value)
		}
		for _, operator := range []string{"=", "!=", "<", "<=", ">", ">=", "in", "is", "is not"} {
			got, err := parseWhere("paid at " + operator + " " + text)
			if err != nil || !reflect.DeepEqual(got, []json.RawMessage{encoded([]any{"paid at", operator, want})}) {
				t.Errorf("%q with the operator %q results in %s (%v)", text, operator, got, err)
			}
		}
	})
}

// FuzzTime checks that an age never resolves to a future time and that printing a time and parsing it again yields the same instant.
func FuzzTime(f *testing.F) {
	for _, seed := range []string{"90m", "7d", "99999d", "-1h", "14:04", "2026-03-29 02:30", "2026-10-25T02:30:00+01:00", "2:30:01.5Z"} {
		f.Add(seed)
	}
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		f.Fatal(err)
	}
	now := time.Date(2026, 10, 25, 12, 0, 0, 0, zone)
	f.Fuzz(func(t *testing.T, text string) {
		at, err := ParseTime(text, now)
		if _, isAge := parseDuration(text); isAge && (err != nil || at.After(now)) {
			t.Errorf("the age %q results in %v (%v)", text, at, err)
		}
		if err != nil || at.Year() < 1900 { // earlier offsets from UTC include seconds, which the layout omits
			return
		}
		printed := at.Format(localLayout)
		if again, err := ParseTime(printed, now); err != nil || !again.Equal(at.Truncate(time.Millisecond)) {
			t.Errorf("%q is printed as %s, which results in %v (%v)", text, printed, again, err)
		}
	})
}
