package api

import (
	"slices"

	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/storage"
)

// param declares a parameter of an operation. The handler parses the value.
type param struct {
	name   string
	schema jsonObject // the parameter's type in the OpenAPI document
}

// params lists parameters in the order in which documents and error messages show them.
type params []param

// Parameter types.
var (
	asString    = jsonObject{"type": "string"}
	asStrings   = jsonObject{"type": "array", "items": asString, "maxItems": maxRepeats} // the parameter can be repeated
	asTrue      = jsonObject{"type": "boolean", "enum": []bool{true}}                    // omit the parameter for false
	asPositive  = jsonObject{"type": "integer", "minimum": 1}
	asOffset    = jsonObject{"type": "integer", "minimum": 0}
	asPageSize  = jsonObject{"type": "integer", "minimum": 1, "maximum": storage.MaxPage}
	asTime      = jsonObject{"type": "string", "description": "An RFC 3339 timestamp, or a Unix timestamp in seconds."}
	asDirection = asOneOf("asc", "desc")
	asTTL       = jsonObject{"anyOf": []jsonObject{
		{"type": "number", "minimum": keyspace.MinTTL, "maximum": keyspace.MaxTTL},
		asOneOf("never"),
	}}
)

// asOneOf returns the type of a parameter that accepts only the given strings.
func asOneOf(values ...string) jsonObject { return jsonObject{"type": "string", "enum": values} }

// with returns a new list that has more appended to ps.
func (ps params) with(more params) params { return slices.Concat(ps, more) }

// has reports whether ps contains a parameter with the given name.
func (ps params) has(name string) bool {
	return slices.ContainsFunc(ps, func(p param) bool { return p.name == name })
}

func (ps params) names() []string {
	return convertAll(ps, func(p *param) string { return p.name })
}
