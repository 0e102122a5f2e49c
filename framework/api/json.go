package api

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// checkKnownFields returns errs.Invalid if body has a field that is not in the struct. Use this function where ignoring a misspelled
// field would change the meaning of a request.
func checkKnownFields(body []byte, to any) error {
	d := json.NewDecoder(bytes.NewReader(trimBOM(body)))
	d.DisallowUnknownFields()
	if err := d.Decode(to); err != nil {
		return errs.New(errs.Invalid, "bad_json",
			"The request body is invalid: %s.", strings.TrimPrefix(err.Error(), "json: "))
	}
	return nil
}

// encodeJSON returns v as one line of JSON. It returns errs.Internal if v holds a malformed raw value.
func encodeJSON(v any) ([]byte, error) {
	text, err := apitypes.Marshal(v)
	if err != nil {
		return nil, errs.Wrap(errs.Internal, "api.encodeJSON", err, "")
	}
	return text, nil
}

// convertAll converts each item of a list. The result is never nil, so an empty list is encoded as [].
func convertAll[From, To any](list []From, convert func(*From) To) []To {
	all := make([]To, len(list))
	for i := range list {
		all[i] = convert(&list[i])
	}
	return all
}

// orEmpty makes sure that a list is encoded as [] rather than null.
func orEmpty[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// orNil returns nil for an empty list, so that the list is omitted from the JSON output.
func orNil[S ~[]T, T any](list S) S {
	if len(list) == 0 {
		return nil
	}
	return list
}

// milliseconds returns d in milliseconds, rounded to a multiple of precision.
func milliseconds(d, precision time.Duration) float64 {
	return float64(d.Round(precision)) / float64(time.Millisecond)
}

func confirm(message string) apitypes.Confirmation {
	return apitypes.Confirmation{Message: message}
}

func confirmObject(object id.Object, message string) apitypes.ObjectConfirmation {
	return apitypes.ObjectConfirmation{Confirmation: confirm(message), ObjectID: object}
}

// jsonFields decodes a JSON object into a struct. Unlike encoding/json, it matches field names case-sensitively, and
// rejects invalid UTF-8 instead of replacing it. All errors are errs.Invalid.
func jsonFields(body []byte, what string, to any) error {
	var sent map[string]json.RawMessage
	err := json.Unmarshal(trimBOM(body), &sent)
	if wrong, is := errors.AsType[*json.UnmarshalTypeError](err); is {
		err = fmt.Errorf("expected a JSON object, got a JSON %s", wrong.Value)
	}
	if err == nil && !utf8.Valid(body) {
		err = errors.New("invalid UTF-8")
	}
	if err == nil {
		err = setFields(reflect.ValueOf(to).Elem(), sent)
	}
	if err != nil {
		return errs.New(errs.Invalid, "bad_json", "The JSON body of the %s request is invalid: %v.", what, err)
	}
	return nil
}

func setFields(to reflect.Value, sent map[string]json.RawMessage) error {
	for f, v := range to.Fields() {
		name, _ := apitypes.FieldName(f)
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

// inField rephrases a field's decoding error in terms of JSON types instead of Go types. It returns nil if err is nil.
func inField(name string, err error) error {
	if wrong, is := errors.AsType[*json.UnmarshalTypeError](err); is {
		kinds := map[reflect.Kind]string{
			reflect.String: "a string",
			reflect.Bool:   "true or false",
			reflect.Slice:  "an array",
			reflect.Map:    "an object",
			reflect.Struct: "an object",
		}
		want := cmp.Or(kinds[wrong.Type.Kind()], "a whole number")
		if wrong.Type == reflect.TypeFor[[]byte]() {
			want = "a string in base64"
		}
		return fmt.Errorf("in %q, expected %s, got a JSON %s", name, want, wrong.Value)
	}
	if err != nil {
		return fmt.Errorf("field %q: %w", name, err)
	}
	return nil
}
