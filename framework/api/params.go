package api

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/storage"
)

// param declares a parameter of an operation.
type param struct {
	name string
	paramType
}

// paramType describes the values of a parameter.
type paramType struct {
	schema  jsonObject              // for the OpenAPI document
	accepts func(value string) bool // nil if the handler checks the value
	want    string                  // completes "The parameter must be"
}

// params lists parameters in the order in which documents and error messages show them.
type params []param

// Parameter types.
var (
	asString    = paramType{schema: jsonObject{"type": "string"}}
	asStrings   = paramType{schema: jsonObject{"type": "array", "items": asString.schema, "maxItems": maxRepeats}} // can be repeated
	asPositive  = paramType{schema: asAtLeast(1).schema}
	asDirection = asOneOf("asc", "desc")
	asTrue      = paramType{
		schema:  jsonObject{"type": "boolean", "enum": []bool{true}},
		accepts: func(value string) bool { return value == "true" },
		want:    "true or omitted",
	}
	asPageSize = paramType{
		schema:  jsonObject{"type": "integer", "minimum": 1, "maximum": storage.MaxPage},
		accepts: between(1, storage.MaxPage),
		want:    fmt.Sprintf("a number from 1 to %d", storage.MaxPage),
	}
	asTime = paramType{
		schema:  jsonObject{"type": "string", "description": "An RFC 3339 timestamp, or a Unix timestamp in seconds."},
		accepts: func(value string) bool { return !parseTime(value).IsZero() },
		want:    "a time such as 2026-01-31T12:00:00Z or a Unix timestamp in seconds",
	}
	asTTL = paramType{schema: jsonObject{"anyOf": []jsonObject{
		{"type": "number", "minimum": keyspace.MinTTL, "maximum": keyspace.MaxTTL},
		asOneOf("never").schema,
	}}}
)

// asOneOf returns the type of a parameter that accepts only the given strings.
func asOneOf(values ...string) paramType {
	return paramType{
		schema:  jsonObject{"type": "string", "enum": values},
		accepts: func(value string) bool { return slices.Contains(values, value) },
		want:    strings.Join(values, " or "),
	}
}

// asAtLeast returns the type of an integer parameter without a maximum.
func asAtLeast(least int) paramType {
	return paramType{
		schema:  jsonObject{"type": "integer", "minimum": least},
		accepts: between(least, math.MaxInt),
		want:    fmt.Sprintf("a whole number of at least %d", least),
	}
}

func between(least, most int) func(string) bool {
	return func(value string) bool {
		n, err := strconv.Atoi(value)
		return err == nil && least <= n && n <= most
	}
}

// with returns a new list that has more appended to ps.
func (ps params) with(more params) params { return slices.Concat(ps, more) }

// has reports whether ps contains a parameter with the given name.
func (ps params) has(name string) bool {
	return slices.ContainsFunc(ps, func(p param) bool { return p.name == name })
}

func (ps params) names() []string {
	return convertAll(ps, func(p *param) string { return p.name })
}
