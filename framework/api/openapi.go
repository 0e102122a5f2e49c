package api

import (
	"context"
	"strings"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// jsonObject is an object of the document.
type jsonObject = map[string]any

// openapi answers /openapi.json: the table of operations and the objects in service, as OpenAPI 3.1.
// That tells operations apart by path and method alone, so what a flag asks for stands in x-flags.
func (x *exchange) openapi(ctx context.Context, _ id.Object, p args) (fields, error) {
	paths := map[string]jsonObject{}
	for at := range x.rows {
		paths[at.path] = jsonObject{}
	}
	for at, r := range x.rows {
		item := paths[at.path]
		if at.flag != "" {
			flags, _ := item["x-flags"].(jsonObject)
			if flags == nil {
				flags = jsonObject{}
				item["x-flags"] = flags
			}
			flags[at.flag] = r.describe(at)
			continue
		}
		for method, operation := range r.describe(at) {
			item[method] = operation
		}
	}
	paths[objectPath]["parameters"] = []jsonObject{{"name": "id", "in": "path", "required": true, "schema": jsonObject{"type": "string"}}}
	list, _ := x.Sources.Page(storage.ObjectsQuery{Prefix: p["prefix"]})
	for _, o := range list {
		d, err := x.Sources.DeclaredBy(ctx, o.Object)
		if err != nil {
			return nil, err
		}
		at := address{path: "/objects/" + string(o.Object)}
		paths[at.path] = (&row{methods: d.Methods}).describe(at)
	}
	text, err := textOf(fields{
		"openapi", "3.1.0",
		"info", jsonObject{"title": "The station " + string(x.station) + " and its objects", "version": x.Version},
		"paths", paths,
	})
	if err == nil {
		x.sendText("application/json", text)
	}
	return nil, err
}

// describe gives the operations of a row by their methods in small letters.
func (r *row) describe(at address) jsonObject {
	all := jsonObject{}
	for _, method := range r.methods {
		key := strings.ToLower(method)
		operation := jsonObject{
			"operationId": key + strings.NewReplacer("/", "_", "{", "", "}", "").Replace(at.path+"_"+at.flag),
			"responses":   jsonObject{"default": jsonObject{"description": "The answer, or an error as JSON."}},
		}
		var parameters []jsonObject
		if op := r.ops[method]; op != nil {
			for name := range strings.FieldsSeq(strings.TrimSuffix(op.params, "*")) {
				parameters = append(parameters, jsonObject{"name": name, "in": "query", "schema": jsonObject{"type": "string"}})
			}
		}
		if len(parameters) > 0 {
			operation["parameters"] = parameters
		}
		all[key] = operation
	}
	return all
}
