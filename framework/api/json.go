package api

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dbbasic/station/sdk/errs"
)

// fields are the members of a JSON object: names and values in turn. A nil is left out.
type fields []any

// timestamp is RFC 3339 in UTC with all six digits of the microseconds.
const timestamp = "2006-01-02T15:04:05.000000Z"

// writeJSON appends a value. A json.Marshaler would be copied and checked anew by each object around it.
func writeJSON(b *bytes.Buffer, enc *json.Encoder, value any) error {
	switch v := value.(type) {
	case fields:
		begin := b.Len()
		for i := 0; i < len(v); i += 2 {
			if v[i+1] == nil {
				continue
			}
			b.WriteByte(',')
			if err := writeJSON(b, enc, v[i]); err != nil {
				return err
			}
			b.WriteByte(':')
			if err := writeJSON(b, enc, v[i+1]); err != nil {
				return err
			}
		}
		if b.Len() == begin {
			b.WriteByte('{')
		}
		b.Bytes()[begin] = '{'
		b.WriteByte('}')
		return nil
	case []fields:
		b.WriteByte('[')
		for i, f := range v {
			if i > 0 {
				b.WriteByte(',')
			}
			if err := writeJSON(b, enc, f); err != nil {
				return err
			}
		}
		b.WriteByte(']')
		return nil
	case time.Time:
		value = ""
		if !v.IsZero() {
			value = v.UTC().Format(timestamp)
		}
	}
	if err := enc.Encode(value); err != nil {
		return err
	}
	b.Truncate(b.Len() - 1) // the encoder ends each value with a line feed
	return nil
}

// others gives the members of a JSON object but for those that f has, in the order of their
// names: what a script says cannot overwrite what the station knows.
func (f fields) others(object []byte) (rest fields) {
	var said map[string]json.RawMessage
	if len(object) > 0 && json.Unmarshal(object, &said) != nil {
		return fields{"fields", string(object)} // somebody has edited it
	}
	for i := 0; i < len(f); i += 2 {
		delete(said, f[i].(string)) //nolint:forcetypeassert // a name
	}
	for _, name := range slices.Sorted(maps.Keys(said)) {
		rest = append(rest, name, said[name])
	}
	return rest
}

// noOthers refuses an object with fields that the struct lacks, where something else than what was meant would happen. Errors: errs.Invalid.
func noOthers(body []byte, to any) error {
	d := json.NewDecoder(bytes.NewReader(trimBOM(body)))
	d.DisallowUnknownFields()
	if err := d.Decode(to); err != nil {
		return errs.New(errs.Invalid, "bad_json", "The body has a field that means nothing here: %s.", strings.TrimPrefix(err.Error(), "json: "))
	}
	return nil
}

// textOf gives a JSON object as a line.
func textOf(f fields) ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := writeJSON(&b, enc, f); err != nil {
		return nil, errs.Wrap(errs.Internal, "api.textOf", err, "")
	}
	b.WriteByte('\n')
	return b.Bytes(), nil
}

// some gives a value that is not zero, else nil.
func some[T comparable](value T) any {
	var zero T
	if value == zero {
		return nil
	}
	return value
}

// rows gives each item as JSON.
func rows[T any](list []T, row func(*T) fields) []fields {
	all := make([]fields, len(list))
	for i := range list {
		all[i] = row(&list[i])
	}
	return all
}

// jsonFields reads the fields of a struct from a JSON object, by their exact names, where
// encoding/json takes those in other cases of letters too. Errors: errs.Invalid, also for
// text that is not UTF-8, of which encoding/json would make another text.
func jsonFields(body []byte, what string, to any) error {
	var sent map[string]json.RawMessage
	err := json.Unmarshal(trimBOM(body), &sent)
	if wrong, is := errors.AsType[*json.UnmarshalTypeError](err); is {
		err = fmt.Errorf("it is a JSON %s, and must be an object", wrong.Value)
	}
	if err == nil && !utf8.Valid(body) {
		err = errors.New("it is not UTF-8")
	}
	if err == nil {
		err = setFields(reflect.ValueOf(to).Elem(), sent)
	}
	if err != nil {
		return errs.New(errs.Invalid, "bad_json", "The body is not the JSON of a %s: %v.", what, err)
	}
	return nil
}

func setFields(to reflect.Value, sent map[string]json.RawMessage) error {
	for f, v := range to.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		var err error
		if text, ok := sent[name]; f.Anonymous {
			err = setFields(v, sent)
		} else if ok {
			err = inField(name, json.Unmarshal(text, v.Addr().Interface()))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// inField says in the words of JSON, and not of Go, what is wrong with a field; nil if nothing is.
func inField(name string, err error) error {
	if wrong, is := errors.AsType[*json.UnmarshalTypeError](err); is {
		kinds := map[reflect.Kind]string{
			reflect.String: "a string", reflect.Bool: "true or false", reflect.Slice: "an array", reflect.Map: "an object", reflect.Struct: "an object",
		}
		want := cmp.Or(kinds[wrong.Type.Kind()], "a whole number")
		if wrong.Type == reflect.TypeFor[[]byte]() {
			want = "a string in base64"
		}
		return fmt.Errorf("%q has a JSON %s in place of %s", name, wrong.Value, want)
	}
	if err != nil {
		return fmt.Errorf("in %q is %w", name, err)
	}
	return nil
}
