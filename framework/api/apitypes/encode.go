package apitypes

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"strings"
)

// Marshal returns the JSON encoding of v as the API sends it: on one line that ends with a newline, and with <, > and & unescaped.
func Marshal(v any) ([]byte, error) {
	var b bytes.Buffer
	err := newEncoder(&b).Encode(v)
	return b.Bytes(), err
}

func newEncoder(b *bytes.Buffer) *json.Encoder {
	enc := json.NewEncoder(b)
	enc.SetEscapeHTML(false)
	return enc
}

// FieldName returns the JSON name of a struct field, and whether the field is optional. The name is empty for an embedded struct.
func FieldName(f reflect.StructField) (name string, optional bool) {
	name, option, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name, option == "omitzero"
}

// Extra holds script-defined JSON members. They are encoded alongside the fields of the enclosing struct, sorted by name.
type Extra map[string]Value

// ParseExtra returns the members of a JSON object. Anything else, such as a hand-edited log line, becomes a string member named "fields".
func ParseExtra(object []byte) Extra {
	var extra Extra
	if len(object) == 0 || json.Unmarshal(object, &extra) == nil {
		return extra
	}
	text, _ := Marshal(string(object)) // encoding a string cannot fail
	return Extra{"fields": text}
}

// without returns a copy of e with the given names removed.
func (e Extra) without(names []string) Extra {
	rest := make(Extra, len(e))
	maps.Copy(rest, e)
	for _, name := range names {
		delete(rest, name)
	}
	return rest
}

// marshalMerged encodes two values that are JSON objects as a single object.
func marshalMerged(first, second any) ([]byte, error) {
	head, err := Marshal(first)
	if err != nil {
		return nil, err
	}
	tail, err := Marshal(second)
	if err != nil {
		return nil, err
	}
	const empty = "{}\n"
	switch {
	case string(head) == empty:
		return tail, nil
	case string(tail) == empty:
		return head, nil
	}
	tail[0] = ','
	return append(bytes.TrimSuffix(head, []byte("}\n")), tail...), nil
}

// unmarshalSplit decodes a JSON object into the struct that v points to, and returns the remaining members. Unlike json.Unmarshal,
// it matches names exactly and does not consume members of the wrong type, because such members might have been set by a script.
func unmarshalSplit(data []byte, v any) (Extra, error) {
	var extra Extra
	if err := json.Unmarshal(data, &extra); err != nil {
		return nil, err
	}
	for field, value := range reflect.ValueOf(v).Elem().Fields() {
		name, _ := FieldName(field)
		if name != "-" && json.Unmarshal(extra[name], value.Addr().Interface()) == nil {
			delete(extra, name)
		}
	}
	return extra, nil
}
