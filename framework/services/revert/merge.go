package revert

import (
	"bytes"
	"maps"
	"slices"

	"github.com/tidwall/gjson"

	"github.com/dbbasic/station/framework/model/history"
)

// merge reverts one change to a value while preserving later changes (a three-way merge). before and after are the values on either side of
// the change, and current is the present value. All values are canonical JSON, and nil represents a missing key. JSON objects are merged by
// their top-level fields; other values are replaced as a whole. If only is not empty, merge reverts just the field with that name and
// ignores changes that created or deleted the key.
//
// The result overwrites later changes to the same value or field. The caller detects those with footprint.overlaps.
func merge(before, after, current []byte, only string) []byte {
	if only == "" && bytes.Equal(after, current) {
		return before
	}
	changed := footprintOf(before, after, only)
	if len(changed) == 0 {
		return current
	}
	b, c := fieldsOf(before), fieldsOf(current)
	if changed[wholeValue] || c == nil {
		return before
	}
	for name := range changed {
		c[name] = b[name]
		if b[name].value == nil {
			delete(c, name)
		}
	}
	return c.encode()
}

// footprint is a set of changed top-level fields.
type footprint map[string]bool

// wholeValue stands for all fields in a footprint. It is not valid UTF-8, so no field has this name.
const wholeValue = "\xff"

// footprintOf returns what differs between two values. The parameters are those of merge.
func footprintOf(before, after []byte, only string) footprint {
	b, a, changed := fieldsOf(before), fieldsOf(after), footprint{}
	if b == nil || a == nil {
		if only == "" && !bytes.Equal(before, after) {
			changed[wholeValue] = true
		}
		return changed
	}
	for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(b)), maps.Keys(a)) {
		if (only == "" || only == name) && !bytes.Equal(b[name].value, a[name].value) {
			changed[name] = true
		}
	}
	return changed
}

// overlaps reports whether a change may have written any part of the footprint.
func (f footprint) overlaps(c *history.Change) bool {
	if len(f) == 0 {
		return false
	}
	for name := range footprintOf(c.Before, c.After, "") {
		if name == wholeValue || f[name] {
			return true
		}
	}
	return f[wholeValue] || c.Merged() // a merged entry may hide a field that was changed back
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
