package revert

import (
	"bytes"
	"maps"
	"slices"

	"github.com/tidwall/gjson"
)

// merge reverts one change to a value while preserving later changes (a three-way merge). before and after are the values on either side of
// the change, and current is the present value. All values are canonical JSON, and nil represents a missing key. JSON objects are merged by
// their top-level fields; other values are replaced as a whole. If only is not empty, merge reverts just the field with that name and
// ignores changes that created or deleted the key.
//
// clean is false if the same value or field was changed again later. In that case, the result overwrites the later change.
func merge(before, after, current []byte, only string) (result []byte, clean bool) {
	if only == "" {
		result, clean = mergeValue(before, after, current)
		if clean {
			return result, true
		}
	}
	b, a, c := fieldsOf(before), fieldsOf(after), fieldsOf(current)
	switch {
	case only != "" && (b == nil || a == nil || bytes.Equal(b[only].value, a[only].value)):
		return current, true
	case b == nil || a == nil || c == nil:
		return before, false
	}
	names := []string{only}
	if only == "" {
		names = slices.AppendSeq(slices.Collect(maps.Keys(b)), maps.Keys(a))
	}
	clean = true
	for _, name := range names {
		value, ok := mergeValue(b[name].value, a[name].value, c[name].value)
		clean = clean && ok
		switch {
		case value == nil:
			delete(c, name)
		case !bytes.Equal(value, c[name].value):
			c[name] = b[name]
		}
	}
	return c.encode(), clean
}

// mergeValue is like merge, but compares and replaces whole values instead of individual fields.
func mergeValue(before, after, current []byte) (result []byte, clean bool) {
	if bytes.Equal(before, after) {
		return current, true
	}
	return before, bytes.Equal(current, after) || bytes.Equal(current, before)
}

// fields holds the top-level fields of a JSON object by name.
type fields map[string]field

// field holds a JSON field in its original encoding so that a merged value is canonical and its numbers lose no digits.
type field struct {
	quotedName string
	value      []byte
}

// fieldsOf returns the fields of a value, or nil if the value is not an object.
func fieldsOf(value []byte) fields {
	if !bytes.HasPrefix(value, []byte("{")) {
		return nil
	}
	all := fields{}
	gjson.ParseBytes(value).ForEach(func(name, v gjson.Result) bool {
		all[name.Str] = field{name.Raw, []byte(v.Raw)}
		return true
	})
	return all
}

// encode returns the object as canonical JSON.
func (f fields) encode() []byte {
	b := []byte{'{'}
	for i, name := range slices.Sorted(maps.Keys(f)) {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(b, f[name].quotedName...)
		b = append(b, ':')
		b = append(b, f[name].value...)
	}
	return append(b, '}')
}
