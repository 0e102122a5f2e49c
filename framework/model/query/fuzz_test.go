package query

import (
	"bytes"
	"encoding/json"
	"reflect"
	"testing"
	"unicode/utf8"
)

// FuzzOperand checks that an equality condition never matches a row that lacks the field, regardless of the operand.
func FuzzOperand(f *testing.F) {
	for _, value := range []string{`"a"`, `null`, `""`, `0`, `false`, `[]`, `[null]`, `["",0,false]`, `{}`, `{"$ne":1}`} {
		f.Add(value)
	}
	rows := rowsOf(`{}`, `{"token":null}`, `null`, `"token"`)
	f.Fuzz(func(t *testing.T, value string) {
		if !json.Valid([]byte(value)) {
			return
		}
		for _, operator := range []string{"=", "<", "<=", ">", ">=", "in"} {
			where := `["token","` + operator + `",` + value + `]`
			filter, err := NewFilter(where, "", nil)
			if err != nil {
				continue
			}
			if total, err := rows.Count(filter, "", unlimited); err != nil || total.Count > 0 {
				t.Errorf("%s matches %d rows without a token (%v)", where, total.Count, err)
			}
		}
	})
}

// FuzzCursor checks that a position survives a round trip through a cursor and that each position has only one valid cursor.
func FuzzCursor(f *testing.F) {
	f.Add("total", "invoice:1", "\x02\xff\x00", position{"\x03a", "k"}.cursor("total"))
	f.Add("", "k", "", "AAAAAAAA")
	f.Fuzz(func(t *testing.T, sort, key, cell, cursor string) {
		if p, err := parseCursor(cursor, sort); err == nil && cursor != "" && p.cursor(sort) != cursor {
			t.Errorf("accepted %q for the position %q", cursor, *p)
		}
		if !utf8.ValidString(key) {
			return
		}
		want := position{cell, key}
		if got, err := parseCursor(want.cursor(sort), sort); err != nil || *got != want {
			t.Errorf("got the position %v (%v), want %q", got, err, want)
		}
	})
}

// FuzzSetField checks that SetField produces the same result as decoding the document and setting the field in the decoded value.
func FuzzSetField(f *testing.F) {
	f.Add(`{"a":{"b":1},"c":[1e400]}`, "a.b", `"x"`)
	f.Add(`{"a.b":1,"\u00e9":2}`, `a\.b`, `{}`)
	f.Add(`{}`, `"<\n`, `null`)
	f.Add(`[1]`, ".", `2`)
	decode := func(text []byte) (v any) {
		d := json.NewDecoder(bytes.NewReader(text))
		d.UseNumber()
		_ = d.Decode(&v) // the text is valid
		return v
	}
	f.Fuzz(func(t *testing.T, document, name, value string) {
		if !json.Valid([]byte(document)) || !json.Valid([]byte(value)) || !utf8.ValidString(name) {
			return
		}
		want := decode([]byte(document))
		stored, _ := json.Marshal(want) // like stored values, this has no duplicate members
		got, err := SetField(stored, name, []byte(value))
		if err != nil {
			return
		}
		path, _ := splitField(name)
		root := map[string]any{"": want}
		parent, last := root, ""
		for _, member := range path {
			parent, last = parent[last].(map[string]any), member
		}
		parent[last] = decode([]byte(value))
		if !json.Valid(got) || !reflect.DeepEqual(decode(got), root[""]) {
			t.Errorf("setting %q of %s to %s results in %s", name, stored, value, got)
		}
	})
}
