package api

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/token"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// jsonObject is a JSON object in the OpenAPI document.
type jsonObject = map[string]any

// openapi serves GET /api/openapi.json, an OpenAPI 3.1 description of the operations and of the live objects.
func (x *exchange) openapi(ctx context.Context, _ id.Object, p args) error {
	types := schemas{}
	paths := map[string]jsonObject{callPath: describeCalls(callPath, "call", methods)}
	for _, r := range x.routes {
		paths[r.path] = r.describe(types)
	}
	list, _ := x.Sources.Page(storage.ObjectsQuery{Prefix: p["prefix"]}, x.scope())
	for _, o := range list {
		d, err := x.Sources.DeclaredBy(ctx, o.Object)
		if err != nil {
			return err
		}
		path := "/objects/" + string(o.Object)
		paths[path] = describeCalls(path, "call_"+string(o.Object), d.Methods)
	}
	failure := describeBody(jsonBody[apitypes.Error](), types)
	failure["description"] = "An error."
	text, err := encodeJSON(jsonObject{
		"openapi": "3.1.0",
		"info": jsonObject{
			"title":       "The station " + string(x.station) + " and its objects",
			"description": "Every GET operation also accepts HEAD, and every path accepts OPTIONS.",
			"version":     x.Version,
		},
		"paths":    paths,
		"security": []jsonObject{{"token": []string{}}, {}}, // a local operator needs no token
		"components": jsonObject{
			"schemas":   types,
			"responses": jsonObject{"Error": failure},
			"securitySchemes": jsonObject{
				"token": jsonObject{"type": "http", "scheme": "bearer", "description": `A token from "station token create".`},
			},
		},
	})
	if err == nil {
		x.sendText("application/json", text)
	}
	return err
}

// describeCalls returns the OpenAPI path item for calls to an object. The request and response formats depend on the script.
func describeCalls(path, name string, methods []string) jsonObject {
	item := newPathItem(path)
	for _, method := range methods {
		method = strings.ToLower(method)
		item[method] = jsonObject{
			"operationId": name + "_" + method,
			"responses":   jsonObject{"default": jsonObject{"description": "The script's response, or an error."}},
		}
	}
	return item
}

// describe returns the route's path item, and registers any referenced schemas in types.
func (r *route) describe(types schemas) jsonObject {
	item := newPathItem(r.path)
	for method, op := range r.ops {
		if method != http.MethodHead {
			item[strings.ToLower(method)] = op.describe(types)
		}
	}
	return item
}

// newPathItem returns a path item with the path's parameters and no operations.
func newPathItem(path string) jsonObject {
	parameters := []jsonObject{}
	for segment := range strings.SplitSeq(path, "/") {
		if name := strings.Trim(segment, "{}"); name != segment {
			parameters = append(parameters, describeParameter(name, "path", true))
		}
	}
	return jsonObject{"parameters": parameters}
}

var operationIDs = strings.NewReplacer(" /api/", "_", " /", "_", "/", "_", ".", "_", "{", "", "}", "")

func (op *operation) describe(types schemas) jsonObject {
	parameters := []jsonObject{}
	for name := range strings.FieldsSeq(strings.TrimSuffix(op.params, "*")) {
		parameters = append(parameters, describeParameter(name, "query", name == op.required))
	}
	statuses := op.serve.statuses
	if len(statuses) == 0 {
		statuses = []int{http.StatusOK}
	}
	responses := jsonObject{"default": jsonObject{"$ref": "#/components/responses/Error"}}
	for _, status := range statuses {
		response := jsonObject{}
		if status < http.StatusMultipleChoices {
			response = describeBody(op.serve.response, types)
		}
		response["description"] = http.StatusText(status)
		responses[strconv.Itoa(status)] = response
	}
	operation := jsonObject{
		"operationId": strings.ToLower(strings.TrimSuffix(operationIDs.Replace(op.pattern), "_")),
		"summary":     op.summary,
		"parameters":  parameters,
		"responses":   responses,
	}
	if slices.Contains(token.Rights, token.Right(op.needs)) {
		operation["security"] = []jsonObject{{"token": []right{op.needs}}, {}}
	} else if op.needs != identified {
		operation["security"] = []jsonObject{}
	}
	if op.body != nil && op.body != noBody {
		body := describeBody(op.body, types)
		body["required"] = !op.body.optional
		operation["requestBody"] = body
	}
	return operation
}

// describeParameter returns a parameter object. A parameter has the same type in every operation.
func describeParameter(name, in string, required bool) jsonObject {
	schema := jsonObject{"type": "string"}
	switch name {
	case "limit":
		schema = jsonObject{"type": "integer", "minimum": 1, "maximum": storage.MaxPage}
	case "n", "from", "to":
		schema = jsonObject{"type": "integer", "minimum": 1}
	case "offset":
		schema = jsonObject{"type": "integer", "minimum": 0}
	case "fields", "details", "sizes", "errors", "logs":
		schema = jsonObject{"type": "boolean", "enum": []bool{true}}
	}
	return jsonObject{"name": name, "in": in, "required": required, "schema": schema}
}

// describeBody returns the part that a request body object and a response object have in common.
func describeBody(c *content, types schemas) jsonObject {
	media := jsonObject{}
	switch {
	case c == eventStream: // OpenAPI 3.1 has no keyword for the items of a stream
		media["x-event-data"] = types.of(c.schema)
	case c.schema != nil:
		media["schema"] = types.of(c.schema)
	}
	return jsonObject{"content": jsonObject{c.mediaType: media}}
}
