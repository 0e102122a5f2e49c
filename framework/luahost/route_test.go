package luahost

import (
	"context"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// callPath sends a request such as "GET /items/7?a=b" to a script.
func callPath(vm *VM, target string) (model.Result, *errs.Error) {
	method, path, _ := strings.Cut(target, " ")
	r := request(method)
	r.Call.Route, r.Call.RawQuery, _ = strings.Cut(path, "?")
	if r.Call.RawQuery != "" {
		r.Call.Query = []model.Field{{Name: "id", Value: "of the query"}}
	}
	res, err := vm.Call(context.Background(), newFake(), r)
	return res, errs.From(err)
}

const shop = `
object = { actions = { "clear" } }
function clear() return "cleared" end
function GET() return "home" end
local item = route("GET /items/{id}", function(request, call) return request.id .. " " .. call.method end)
route("POST /items/{id}", function(request) return item(request, { method = "by its name" }) end)
route("GET /app.js", "let x")
route("DELETE /admin/", function() end)`

func TestRoutes(t *testing.T) {
	vm := load(t, shop)
	for target, want := range map[string]string{
		"GET /":             "200 home",
		"HEAD /":            "200 home",
		"GET /items/7":      "200 7 GET",
		"GET /items/7?id=x": "200 7 GET",
		"HEAD /items/7":     "200 7 HEAD",
		"POST /items/7":     "200 7 by its name",
		"GET /app.js":       "200 let x",
		"GET /nothing":      `404 no_such_path There is nothing at "/nothing".`,
		"POST /objects/shop": `404 no_such_path There is nothing at "/objects/shop". ` +
			`This site serves a single object, and its paths start at "/".`,
		"OPTIONS /nothing": `404 no_such_path There is nothing at "/nothing".`,
		"PUT /items/7":     `405 method_not_allowed "/items/7" does not support PUT. Allowed methods: GET, HEAD, POST, OPTIONS.`,
		"PUT /":            `405 method_not_allowed The object does not support PUT. Allowed methods: GET, HEAD, POST, OPTIONS.`,
		"POST /":           `405 method_not_allowed A POST to this object must specify one of these actions: clear.`,
		"OPTIONS /items/7": "204 Allow: GET, HEAD, POST, OPTIONS",
		"OPTIONS /admin/x": "204 Allow: DELETE, OPTIONS",
		"GET /x/..":        "307 Location: /",

		"DELETE /admin?a=b%20c&d":   "307 Location: /admin/?a=b%20c&d",
		"GET //items/./a%20b?q=%2F": "307 Location: /items/a%20b?q=%2F",
	} {
		res, err := callPath(vm, target)
		got := ""
		switch {
		case err != nil:
			got = strings.Join([]string{strings.Fields(want)[0], err.CodeOf(), err.Text()}, " ")
			if !strings.HasPrefix(want, map[errs.Kind]string{errs.NotFound: "404", errs.MethodNotAllowed: "405"}[err.Kind]) {
				got = err.Error()
			}
		case len(res.Body) > 0:
			got = "200 " + string(res.Body)
		default:
			got = map[int]string{204: "204 ", 307: "307 "}[res.Status] + res.Header[0].Name + ": " + res.Header[0].Value
		}
		if got != want {
			t.Errorf("%s\n got %s\nwant %s", target, got, want)
		}
	}
	if d := cmp.Diff([]string{"GET", "HEAD", "POST", "OPTIONS"}, vm.Methods()); d != "" {
		t.Errorf("methods at \"/\" (-want +got):\n%s", d)
	}
}

// TestOtherRoutes checks that a 405 error lists other routes with the requested method, but only for operators.
func TestOtherRoutes(t *testing.T) {
	r := request("DELETE")
	for text, roles := range map[string][]string{
		"The object does not support DELETE. Allowed methods: GET, HEAD, POST, OPTIONS.": nil,

		"The object does not support DELETE. Allowed methods: GET, HEAD, POST, OPTIONS. Other routes with this method: " +
			"DELETE /admin/.": {id.RoleOperator},
	} {
		r.Call.Caller.Roles = roles
		if _, err := load(t, shop).Call(t.Context(), newFake(), r); err == nil || errs.From(err).Text() != text {
			t.Errorf("roles %q: got %v, want %s", roles, err, text)
		}
	}
}

// TestRoutesWithoutFunctions checks that an object needs no handler for "/", and that one route can handle all paths.
func TestRoutesWithoutFunctions(t *testing.T) {
	if _, err := callPath(load(t, `route("GET /x", "x")`), "GET /"); err == nil || err.Code != "no_such_path" {
		t.Errorf("GET /: got %v, want no_such_path", err)
	}
	all := load(t, `function HEAD() return "head" end route("GET /{path...}", function(request) return "<" .. request.path .. ">" end)`)
	for target, want := range map[string]string{"GET /": "<>", "GET /a/b": "<a/b>", "HEAD /": "head", "HEAD /a": "<a>"} {
		if res, err := callPath(all, target); err != nil || string(res.Body) != want {
			t.Errorf("%s: got %s, %v", target, res.Body, err)
		}
	}
}

// TestStringHandlers checks that a route with a string handler is served with an ETag, and with a content type that is derived
// from the route's path in the same way on every machine.
func TestStringHandlers(t *testing.T) {
	for path, want := range map[string]string{
		"/": "text/html; charset=utf-8", "/about": "text/html; charset=utf-8", "/a.html": "text/html; charset=utf-8",
		"/{x...}": "text/html; charset=utf-8", "/a.js": "text/javascript; charset=utf-8", "/a.mjs": "text/javascript; charset=utf-8",
		"/a.css": "text/css; charset=utf-8", "/a.json": "application/json", "/a.svg": "image/svg+xml",
		"/a.txt": "text/plain; charset=utf-8", "/a.md": "text/markdown; charset=utf-8", "/a.xml": "application/xml",
		"/a.webmanifest": "application/manifest+json", "/a.csv": "text/csv; charset=utf-8",
	} {
		vm := load(t, `route("GET `+path+`", "some text")`)
		for range 2 {
			res, err := callPath(vm, "GET "+strings.ReplaceAll(path, "{x...}", "y"))
			if d := cmp.Diff(model.Result{Reuse: model.Cacheable, Status: 200, Body: []byte("some text"), Header: []model.Field{
				{Name: "Content-Type", Value: want}, {Name: "Etag", Value: `"` + storage.Hash([]byte("some text")) + `"`},
			}}, res); err != nil || d != "" {
				t.Errorf("%s: %v\n%s", path, err, d)
			}
		}
	}
}

// TestInvalidRoutes checks that an invalid route prevents the script from loading, and that the error reports the route's line.
func TestInvalidRoutes(t *testing.T) {
	for source, want := range map[string]string{
		"\nroute('GET /{a', function() end)":         `script.lua:2: route: "GET /{a": bad wildcard segment`,
		"route('GET /a', 'x')\nroute('GET /a', 'y')": `script.lua:2: route: "GET /a": it conflicts with "GET /a"`,
		"\nroute('GET /a', page)\nfunction page() end": `script.lua:2: route: "GET /a": the handler is nil; ` +
			`define the function above this line`,
		"\nroute('GET /a', {})": `script.lua:2: route: "GET /a": ` +
			`the handler must be a function or a string, not a table`,
		"\nroute('FETCH /a', 'x')":                 `script.lua:2: route: "FETCH /a": a pattern must be a method and a path`,
		"\nroute('GET example.com/', 'x')":         `script.lua:2: route: "GET example.com/": the path must begin`,
		"\nroute(function() end)":                  `script.lua:2: route: the pattern must be a string, not a function`,
		"\nroute('GET /a', ('x'):rep(2 ^ 20 + 1))": `script.lua:2: route: "GET /a": the response string exceeds limits.response_size`,
		"route('GET /{$}', 'x')\n\nfunction GET() end": `script.lua:3: ` +
			`the function GET handles "/" like the route "GET /{$}", but it conflicts with "GET /{$}"`,

		"object.actions = { 'f' } function f() end\nroute('POST /{$}', f)": "script.lua: " +
			"`object.actions` handles \"/\" like the route \"POST /{$}\", but it conflicts",
	} {
		p, err := Compile([]byte(source))
		if err != nil {
			t.Fatal(err)
		}
		if _, err = p.NewVM(testLimits(), nil); !errs.Is(err, errs.Source) || !strings.HasPrefix(errs.From(err).Text(), want) {
			t.Errorf("%s\n got %v\nwant %s", source, err, want)
		}
	}
	_ = wantError(t, newFake(), "route('GET /a', 'x')", errs.Script, "routes must be declared at the top level of a script")
	_ = wantError(t, newFake(), "route('GET /a')", errs.Script, "there is no such route")
}

// TestRouteReturnsHandler checks that route(pattern) returns the handler, so that a test can call an anonymous handler.
func TestRouteReturnsHandler(t *testing.T) {
	vm := load(t, shop+"\nfunction PUT(_, call) return route('GET /items/{id}')({ id = 7 }, call) .. route('GET /app.js') end")
	if res, err := callPath(vm, "PUT /"); string(res.Body) != "7 PUTlet x" {
		t.Errorf("got %s, %v", res.Body, err)
	}
}

// TestRoutesCountAsMemory checks that handlers count toward the VM's size even if no variable refers to them.
func TestRoutesCountAsMemory(t *testing.T) {
	vm := load(t, `for i = 1, 8 do route("GET /" .. i, ("x"):rep(2 ^ 20 - i)) end function GET() return #("y"):rep(4 * 2 ^ 20) end`)
	for range 2 {
		if _, err := callPath(vm, "GET /"); err != nil || vm.Size() < 7<<20 {
			t.Errorf("got size %d, %v, want at least 7 MiB", vm.Size(), err)
		}
	}
}

// TestRouteAccess checks that each key in object.access must be either a method or the exact pattern of a route.
func TestRouteAccess(t *testing.T) {
	vm := load(t, shop+"\nobject.access = { GET = 'public', ['GET /items/{id}'] = 'operator', ['POST /items/{id}'] = 'public' }")
	visitor, err := callPath(vm, "OPTIONS /items/7")
	r := request("OPTIONS")
	r.Call.Route, r.Call.Caller.Roles = "/items/7", []string{id.RoleOperator}
	operator, failed := vm.Call(t.Context(), newFake(), r)
	if err != nil || failed != nil || visitor.Header[0].Value != "POST, OPTIONS" || operator.Header[0].Value != "GET, HEAD, POST, OPTIONS" {
		t.Errorf("visitor got %v, operator got %v (%v, %v)", visitor.Header, operator.Header, err, failed)
	}
	for entry, want := range map[string]string{
		"['GET /{$}'] = 'public'": "",
		"['GET /'] = 'public'": "script.lua:11: `object.access` refers to \"GET /\", which is not a route of this script; " +
			"use the pattern exactly as it is passed to route, or \"GET /{$}\" for the GET function",
		"['GET /items/7'] = 'public'": "script.lua:11: `object.access` refers to \"GET /items/7\", which is not a route",
		"['GET /app.js'] = 'everybody'": "script.lua:11: `object.access` specifies the string \"everybody\" for \"GET /app.js\"; " +
			"use \"public\" or \"operator\"",
	} {
		_, err := load(t, shop+"\nobject.access = {\n POST = 'public',\n "+entry+" }").Access()
		if got := errs.From(err); (want == "") != (err == nil) || err != nil && !strings.HasPrefix(got.Text(), want) {
			t.Errorf("%s\n got %v\nwant %s", entry, err, want)
		}
	}
}
