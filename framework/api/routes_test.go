package api

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
)

// fillPath replaces the path parameters of a pattern with sample values.
var fillPath = strings.NewReplacer("{id}", "a", "{selector}", "a", "{n}", "1", "{name}", "f", "{token}", "t").Replace

// TestRoutesAreServed checks that OPTIONS lists the methods of each route and that all other methods are refused.
func TestRoutesAreServed(t *testing.T) {
	s := open(t, "a.lua", echo)
	for _, r := range newRouter() {
		target, allow := fillPath(r.path), strings.Join(r.methods, ", ")
		if a := s.do(http.MethodOptions, target, ""); a.StatusCode != http.StatusNoContent || a.Header.Get("Allow") != allow {
			t.Errorf("OPTIONS %s: %d %q, want 204 %q", target, a.StatusCode, a.Header.Get("Allow"), allow)
		}
		for _, method := range methods {
			op := r.ops[method]
			neverEnds := op != nil && op.timeout == endless && method == http.MethodGet
			if neverEnds || r.path == objectPath && method == http.MethodDelete {
				continue
			}
			a := s.do(method, target, "")
			refused := a.StatusCode == http.StatusMethodNotAllowed
			if refused == slices.Contains(r.methods, method) || refused && a.Header.Get("Allow") != allow {
				t.Errorf("%s %s: %d with Allow %q, but the route has %s", method, target, a.StatusCode, a.Header.Get("Allow"), allow)
			}
		}
	}
	s.wantCalls("a", 0)
}

// TestRoutesAreSound checks that operations are unique, that operations on objects have a placement, and that every alias
// names an operation.
func TestRoutesAreSound(t *testing.T) {
	seen, routes := map[string]bool{}, newRouter()
	for _, op := range operations {
		if seen[op.pattern] {
			t.Errorf("%s is defined twice", op.pattern)
		}
		seen[op.pattern] = true
		_, path, _ := strings.Cut(op.pattern, " ")
		if strings.HasPrefix(path, objectPath) != slices.Contains([]placement{home, syncedHome, anyStation}, op.at) {
			t.Errorf("%s has the placement %q; exactly the operations on an object need one", op.pattern, op.at)
		}
		if r, _ := routes.find(fillPath(path)); r == nil || r.path != path {
			t.Errorf("%s is hidden by another route", op.pattern)
		}
	}
	for _, alias := range flagAliases {
		if !seen[alias.pattern] {
			t.Errorf("the flag %s selects the unknown operation %s", alias.flag, alias.pattern)
		}
	}
	for alias, path := range pathAliases {
		if routes.byPattern(path) == nil {
			t.Errorf("%s is an alias of the unknown path %s", alias, path)
		}
	}
}

// TestUnknownParameters checks that an operation accepts the parameters that the operations table lists for it and refuses all others.
func TestUnknownParameters(t *testing.T) {
	s := open(t, "a.lua", echo)
	for _, op := range operations {
		if op.timeout == endless { // see TestChangesParameters
			continue
		}
		method, target, _ := strings.Cut(fillPath(op.pattern), " ")
		for _, name := range op.params.names() {
			if got := s.do(method, target+"?"+name+"=1", ""); got.StatusCode == 400 && strings.Contains(got.body, "unknown_parameter") {
				t.Errorf("%s does not accept %s: %s", op.pattern, name, got.body)
			}
		}
		got := s.do(method, target+"?surely_not=1", "")
		if !op.otherParams && !strings.Contains(got.body, "unknown_parameter") {
			t.Errorf("%s accepts any parameter: %d %s", op.pattern, got.StatusCode, got.body)
		}
	}
}

// TestUnknownPaths checks that paths are matched exactly and that the error suggests the correct path.
func TestUnknownPaths(t *testing.T) {
	s := open(t, "a.lua", echo)
	for path, hint := range map[string]string{
		"/try":                        "Did you mean /api/try?",
		"/cluster/token":              "Did you mean /api/cluster/token?",
		"/objects/a/state":            "Did you mean /api/objects/a/state?",
		"/unknown":                    "/api/openapi.json",
		"/api":                        "/api/openapi.json",
		"/api/objects/a/":             "/api/openapi.json", // browsers normalize /api/objects/a/files/.. to this
		"/api/objects/a/state/k":      "/api/openapi.json",
		"/api/objects/a/versions/1/2": "/api/openapi.json",
		"/api//objects":               "/api/openapi.json",
	} {
		got := s.do("DELETE", path, "")
		got.wantError(t, 404, "no_such_path")
		if !strings.Contains(got.body, hint) {
			t.Errorf("%s: the error lacks %q: %s", path, hint, got.body)
		}
	}
	s.do("DELETE", "/api/objects/a%2Fstate", "").wantError(t, 400, "bad_object_id")
	s.do("DELETE", "/api/objects/a/files/..", "").wantError(t, 400, "bad_file_name")
	s.do("GET", "/objects/a", "").echoed(t)
}

// TestFileNamesInPaths checks that a name survives escaping, whether or not its slashes are escaped.
func TestFileNamesInPaths(t *testing.T) {
	s := open(t, "a.lua", echo)
	for _, name := range []string{"x/y/z", "a b+c", "100%", "a%2Fb", "what?", "#1", "ä;&=", "state", "{name}"} {
		escaped := url.PathEscape(name)
		if got := s.do("PUT", "/api/objects/a/files/"+escaped, name); got.StatusCode != http.StatusCreated {
			t.Errorf("PUT of %q: %d %s", name, got.StatusCode, got.body)
		}
		s.do("GET", "/api/objects/a/files/"+strings.ReplaceAll(escaped, "%2F", "/"), "").want(t, 200, name)
		s.do("GET", "/objects/a?file="+url.QueryEscape(name), "").want(t, 200, name)
	}
}

// TestStoredFilesAreNotConsoleCode checks that a stored file cannot run with the console's origin.
func TestStoredFilesAreNotConsoleCode(t *testing.T) {
	s := open(t, "a.lua", echo)
	s.do("PUT", "/api/objects/a/files/app.js", "alert(1)", "Content-Type: text/javascript")
	for _, target := range []string{"/api/objects/a/files/app.js", "/objects/a?file=app.js"} {
		for _, destination := range codeDestinations {
			s.do("GET", target, "", "Sec-Fetch-Site: same-origin", "Sec-Fetch-Dest: "+destination).wantError(t, 403, "cross_origin")
		}
		header := s.do("GET", target, "").Header
		if header.Get("Content-Security-Policy") != sandbox[0] || !strings.HasPrefix(header.Get("Content-Disposition"), "attachment") {
			t.Errorf("%s is not a sandboxed download: %v", target, header)
		}
	}
}

// TestSiteOwnsAPIPaths checks that a site's script receives requests under /api/, on both listeners.
func TestSiteOwnsAPIPaths(t *testing.T) {
	s := open(t, "a.lua", `object.access = "public" route("GET /api/objects", function() return "mine" end)`)
	s.do("GET", "/api/objects", "", "Host: a.localhost").want(t, 200, "mine")
	s.at(Serving{ObjectsOnly: true}).do("GET", "/api/objects", "", "Host: a.localhost").want(t, 200, "mine")
}
