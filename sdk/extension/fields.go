package extension

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// checkNames returns an error if encoding/json would accept a name in v as another spelling of a field or key of t.
// Lua compares names exactly, so a visitor could use such a spelling to override a value that the script has checked.
func checkNames(v any, t reflect.Type) error {
	switch t.Kind() {
	case reflect.Pointer:
		return checkNames(v, t.Elem())
	case reflect.Slice, reflect.Array:
		list, _ := v.([]any)
		for _, item := range list {
			if err := checkNames(item, t.Elem()); err != nil {
				return err
			}
		}
	case reflect.Map, reflect.Struct:
		object, _ := v.(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(object)) {
			if err := checkMember(name, object[name], t); err != nil {
				return err
			}
		}
	}
	return nil
}

var plainInteger = regexp.MustCompile(`^(0|-?[1-9]\d*)$`)

// checkMember is checkNames for one member of a map or struct. It leaves entirely unknown fields to the decoder.
func checkMember(name string, v any, t reflect.Type) error {
	decodesItself := reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]())
	if t.Kind() == reflect.Map {
		key := kindOf(t.Key())
		hasIntegerKeys := key >= reflect.Int && key <= reflect.Uintptr && !decodesItself
		if hasIntegerKeys && !plainInteger.MatchString(name) {
			return fmt.Errorf("the key %q must be an integer without leading zeros or a plus sign", name)
		}
		return checkNames(v, t.Elem())
	}
	var misspelled error
	for _, f := range fieldsOf(t) {
		if f.Name == name {
			return checkNames(v, f.Type)
		}
		nameIsKnown := isTagged(f) || !decodesItself // an UnmarshalJSON method may give a field any name
		if nameIsKnown && strings.EqualFold(f.Name, name) {
			misspelled = fmt.Errorf("unknown field %q; did you mean %q?", name, f.Name)
		}
	}
	return misspelled
}

var knownFields sync.Map // caches fieldsOf, which runs for every field of every value

// fieldsOf returns a struct's fields, with the names and types that they have in JSON.
func fieldsOf(t reflect.Type) (visible []reflect.StructField) {
	known, _ := knownFields.Load(t)
	if visible, ok := known.([]reflect.StructField); ok {
		return visible
	}
	all := declaredFields(t, nil, nil)
	for _, f := range all {
		hidden := slices.ContainsFunc(all, func(other reflect.StructField) bool { return hides(other, f) })
		if !hidden {
			visible = append(visible, f)
		}
	}
	knownFields.Store(t, visible)
	return visible
}

// declaredFields is like fieldsOf, but includes hidden fields. t is embedded at the given index, inside the given
// types. reflect.VisibleFields is no substitute, because it compares Go names rather than JSON names.
func declaredFields(t reflect.Type, index []int, inside []reflect.Type) (all []reflect.StructField) {
	if slices.Contains(inside, t) {
		return nil
	}
	for f := range t.Fields() {
		tag := f.Tag.Get("json")
		name, options, _ := strings.Cut(tag, ",")
		f.Index = slices.Concat(index, f.Index)
		target := f.Type
		if target.Kind() == reflect.Pointer {
			target = target.Elem()
		}
		embedsStruct := f.Anonymous && target.Kind() == reflect.Struct
		switch {
		case tag == "-":
		case embedsStruct && name == "":
			all = append(all, declaredFields(target, f.Index, append(inside, t))...)
		case embedsStruct || f.IsExported():
			f.Name = cmp.Or(name, f.Name)
			isScalar := target.Kind() <= reflect.Float64 // the string option has no effect on other types
			if isScalar && strings.Contains(options, "string") {
				f.Type = reflect.TypeFor[string]()
			}
			all = append(all, f)
		}
	}
	return all
}

// hides reports whether encoding/json ignores b because of a. Of the fields with one name, the least nested one wins,
// and then the tagged one. In a tie, both are ignored.
func hides(a, b reflect.StructField) bool {
	if a.Name != b.Name || slices.Equal(a.Index, b.Index) {
		return false
	}
	if len(a.Index) != len(b.Index) {
		return len(a.Index) < len(b.Index)
	}
	return isTagged(a) || !isTagged(b)
}

// isTagged reports whether a field's tag sets its name in JSON.
func isTagged(f reflect.StructField) bool {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name != ""
}
