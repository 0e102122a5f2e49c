package api

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// TestOpenAPI: the document is valid OpenAPI 3.1, and has all operations of the table and all pages of objects.
func TestOpenAPI(t *testing.T) {
	const objects = 201
	var scripts []string
	for i := range objects {
		scripts = append(scripts, fmt.Sprintf("o%03d.lua", i), "function GET() end")
	}
	s := open(t, scripts...)
	a := s.do("GET", "/api/openapi.json?prefix=o", "")
	schema, err := jsonschema.NewCompiler().Compile("testdata/openapi-3.1.json")
	must(t, err)
	value, err := jsonschema.UnmarshalJSON(strings.NewReader(a.body))
	must(t, err)
	if err := schema.Validate(value); err != nil {
		t.Errorf("%v\n%.2000s", err, a.body)
	}
	var document struct {
		Paths map[string]map[string]json.RawMessage
	}
	must(t, json.Unmarshal([]byte(a.body), &document))
	for _, op := range operations {
		method, path, _ := strings.Cut(op.pattern, " ")
		if document.Paths[path][strings.ToLower(method)] == nil {
			t.Errorf("the document lacks %s", op.pattern)
		}
	}
	for i := range objects {
		if path := fmt.Sprintf("/objects/o%03d", i); document.Paths[path]["get"] == nil {
			t.Errorf("the document lacks %s", path)
		}
	}
}
