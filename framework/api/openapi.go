package api

import (
	"context"
	"strings"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// jsonObject is an object of the document.
type jsonObject = map[string]any

// openapi serves GET /api/openapi.json, an OpenAPI 3.1 description of the operations and of the objects in service.
func (x *exchange) openapi(ctx context.Context, _ id.Object, p args) (fields, error) {
	paths := map[string]jsonObject{callPath: (&route{path: callPath, methods: methods}).describe()}
	for _, r := range x.routes {
		paths[r.path] = r.describe()
	}
	list, _ := x.Sources.Page(storage.ObjectsQuery{Prefix: p["prefix"]})
	for _, o := range list {
		d, err := x.Sources.DeclaredBy(ctx, o.Object)
		if err != nil {
			return nil, err
		}
		r := route{path: "/objects/" + string(o.Object), methods: d.Methods}
		paths[r.path] = r.describe()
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

// describe returns the route's OpenAPI path item.
func (r *route) describe() jsonObject {
	all := jsonObject{}
	var inPath []jsonObject
	for segment := range strings.SplitSeq(r.path, "/") {
		if name := strings.Trim(segment, "{}"); name != segment {
			inPath = append(inPath, jsonObject{"name": name, "in": "path", "required": true, "schema": jsonObject{"type": "string"}})
		}
	}
	if len(inPath) > 0 {
		all["parameters"] = inPath
	}
	for _, method := range r.methods {
		key := strings.ToLower(method)
		operation := jsonObject{
			"operationId": key + strings.NewReplacer("/", "_", "{", "", "}", "").Replace(r.path),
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
