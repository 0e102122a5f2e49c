package api

import (
	"encoding/json"
	"reflect"

	"github.com/dbbasic/station/framework/api/apitypes"
)

// schemas holds the JSON Schemas of named struct types, by type name.
type schemas map[string]jsonObject

// customSchemas describes the types whose encoding does not follow from their kind.
var customSchemas = map[reflect.Type]jsonObject{
	reflect.TypeFor[apitypes.StatusOK](): {"type": "string", "const": "ok"},
	reflect.TypeFor[apitypes.State]():    {"type": "object", "description": "Values by key."},
	reflect.TypeFor[apitypes.Value]():    {"description": "Any JSON value."},
	reflect.TypeFor[any]():               {},
	reflect.TypeFor[json.Number]():       {"type": "integer"},
	reflect.TypeFor[[]byte]():            {"type": "string", "contentEncoding": "base64"},
	reflect.TypeFor[apitypes.Time](): {
		"type":        "string",
		"description": "An RFC 3339 time in UTC with six fractional digits. Empty if unknown.",
		"pattern":     `^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z)?$`,
	},
}

// of returns the schema of t. For a struct it adds the definition to s and returns a reference to that definition.
// It panics on a reflect.Kind that package apitypes does not use.
func (s schemas) of(t reflect.Type) jsonObject {
	if schema, ok := customSchemas[t]; ok {
		return schema
	}
	switch t.Kind() {
	case reflect.String:
		return jsonObject{"type": "string"}
	case reflect.Bool:
		return jsonObject{"type": "boolean"}
	case reflect.Int, reflect.Int64, reflect.Uint64:
		return jsonObject{"type": "integer", "format": "int64"}
	case reflect.Float64:
		return jsonObject{"type": "number"}
	case reflect.Pointer:
		return s.of(t.Elem())
	case reflect.Slice:
		return jsonObject{"type": "array", "items": s.of(t.Elem())}
	case reflect.Map:
		return jsonObject{"type": "object", "additionalProperties": s.of(t.Elem())}
	case reflect.Struct:
		s.define(t)
		return jsonObject{"$ref": "#/components/schemas/" + t.Name()}
	}
	panic("api: no JSON Schema for " + t.String())
}

// define adds the schema of a struct type, unless s already has it.
func (s schemas) define(t reflect.Type) {
	if s[t.Name()] != nil {
		return
	}
	properties, required, extensible := jsonObject{}, []string{}, false
	s[t.Name()] = jsonObject{} // ends the recursion for a type that refers to itself

	var addFields func(t reflect.Type, allOptional bool)
	addFields = func(t reflect.Type, allOptional bool) {
		for field := range t.Fields() {
			name, optional := apitypes.FieldName(field)
			switch {
			case field.Type == reflect.TypeFor[apitypes.Extra]():
				extensible = true
			case field.Anonymous && field.Type.Kind() == reflect.Pointer:
				addFields(field.Type.Elem(), true)
			case field.Anonymous:
				addFields(field.Type, allOptional)
			default:
				properties[name] = s.of(field.Type)
				if !optional && !allOptional {
					required = append(required, name)
				}
			}
		}
	}
	addFields(t, false)
	s[t.Name()] = jsonObject{"type": "object", "properties": properties, "required": required, "additionalProperties": extensible}
}
