package routes

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/model"
)

// table returns a Table with the given patterns, and global functions for the given methods.
func table(t testing.TB, functions string, patterns ...string) *Table {
	t.Helper()
	made := &Table{}
	for _, p := range patterns {
		if err := made.Add(p); err != nil {
			t.Fatalf("%s: %v", p, err)
		}
	}
	for _, m := range strings.Fields(functions) {
		if err := made.AddFunction(m); err != nil {
			t.Fatalf("function %s: %v", m, err)
		}
	}
	return made
}

func TestMatch(t *testing.T) {
	shop := table(t, "GET POST", "GET /items/{id}", "GET /admin/", "GET /a b/{größe}", "POST /{rest...}", "GET /files/{path...}",
		"HEAD /beat")
	plain := table(t, "GET")
	for _, c := range []struct {
		table   *Table
		request string
		want    Match
	}{
		{shop, "GET /", Match{Pattern: "GET /{$}"}},
		{shop, "HEAD /", Match{Pattern: "GET /{$}"}},
		{shop, "POST /", Match{Pattern: "POST /{$}"}},
		{shop, "PUT /", Match{}},
		{shop, "GET /items/7", Match{Pattern: "GET /items/{id}", Values: []model.Field{{Name: "id", Value: "7"}}}},
		{shop, "HEAD /items/a%252Fb%20c", Match{Pattern: "GET /items/{id}", Values: []model.Field{{Name: "id", Value: "a%2Fb c"}}}},
		{shop, "GET /items/%2e%2e%2e", Match{Pattern: "GET /items/{id}", Values: []model.Field{{Name: "id", Value: "..."}}}},
		{shop, "GET /items/a%2Fb", Match{}},
		{shop, "GET /items/a%2fb", Match{}},
		{shop, "GET /items/%2e%2e", Match{}},
		{shop, "GET /files/.%2E/x", Match{}},
		{shop, "GET /files/%2e/x", Match{}},
		{shop, "GET /files/a%5Cb", Match{}},
		{shop, "GET /files/a%00.png", Match{}},
		{shop, "GET /files/a%0D%0Ab", Match{}},
		{shop, "GET /files/a%2Fb/../c", Match{}},
		{shop, "GET /%2F", Match{}},
		{shop, "GET /items/%FF", Match{Pattern: "GET /items/{id}", Values: []model.Field{{Name: "id", Value: "\ufffd"}}}},
		{shop, "GET /items/", Match{}},
		{shop, "GET /items/7/", Match{}},
		{shop, "POST /items/7/", Match{Pattern: "POST /{rest...}", Values: []model.Field{{Name: "rest", Value: "items/7/"}}}},
		{shop, "GET /a%20b/x", Match{Pattern: "GET /a b/{größe}", Values: []model.Field{{Name: "größe", Value: "x"}}}},
		{shop, "GET //a%20b//x", Match{Pattern: "GET /a b/{größe}", Moved: "/a%20b/x"}},
		{shop, "GET /admin", Match{Pattern: "GET /admin/", Moved: "/admin/"}},
		{shop, "GET //x/../admin", Match{Pattern: "GET /admin/", Moved: "/admin/"}},
		{shop, "GET /%61dmin/x", Match{Pattern: "GET /admin/"}},
		{shop, "GET /admin%2Fx", Match{}},
		{shop, "GET //evil.example/..", Match{Pattern: "GET /{$}", Moved: "/"}},
		{shop, "GET //evil.example", Match{}},
		{shop, "GET /files//x", Match{Pattern: "GET /files/{path...}", Moved: "/files/x"}},
		{shop, "GET /beat", Match{}},
		{shop, "HEAD /beat", Match{Pattern: "HEAD /beat"}},
		{shop, "GET *", Match{}},
		{shop, "GET ", Match{}},
		{shop, "GET /%zz", Match{}},
		{shop, "CONNECT /items/7", Match{}},
		{plain, "GET /", Match{Pattern: "GET /{$}"}},
		{plain, "HEAD /", Match{Pattern: "GET /{$}"}},
		{plain, "GET /x/..", Match{Pattern: "GET /{$}", Moved: "/"}},
		{plain, "GET /x", Match{}},
		{plain, "POST /", Match{}},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		if d := cmp.Diff(c.want, c.table.Match(method, path)); d != "" {
			t.Errorf("%s:\n%s", c.request, d)
		}
	}
}

// TestInvalidPatterns checks that errors describe the problem in the script author's terms.
func TestInvalidPatterns(t *testing.T) {
	made := table(t, "", "GET /items/{id}", "GET /x")
	for pattern, want := range map[string]string{
		"":                  `a pattern must be a method and a path, as in "GET /items/{id}"; valid methods are GET, HEAD, `,
		"/x":                "a pattern must be a method and a path",
		"get /x":            "a pattern must be a method and a path",
		"CONNECT /x":        "a pattern must be a method and a path",
		"GET example.com/x": `the path must begin with "/"`,
		"GET  /x":           `the path must begin with "/"`,
		"GET":               `the path must begin with "/"`,
		"GET /x?y=1":        "a pattern cannot contain a query",
		"GET /items/:id":    "use {name} for one path segment",
		"GET /static/*":     "use {name} for one path segment",
		"GET //x/../y":      `this path can never match a request; use "GET /y"`,
		"GET /a%2Fb":        "this pattern can never match",
		"GET /{id":          "bad wildcard segment (must end with '}')",
		"GET /{a}/{a}":      `duplicate wildcard name "a"`,
		"GET /x-{a}":        "bad wildcard segment (must start with '{')",
		"GET /x":            `it conflicts with "GET /x": GET /x matches the same requests as GET /x`,
		"GET /{a}/7":        `it conflicts with "GET /items/{id}": GET /{a}/7 and GET /items/{id} both match some paths, like "/items/7".`,
		"GET /" + strings.Repeat("x", MaxPatterns): "a script's patterns are limited to 16 KiB in total",
	} {
		err := made.Add(pattern)
		if err == nil || !strings.HasPrefix(err.Error(), want) || strings.Contains(err.Error(), "\n") ||
			strings.Contains(err.Error(), ".go") {
			t.Errorf("%q: got %v\nwant %s", pattern, err, want)
		}
	}
	if len(made.Patterns) != 2 {
		t.Errorf("invalid patterns were added: %q", made.Patterns)
	}
	for i, left := 0, MaxPatterns-len("GET /items/{id}GET /x"); left > 0; i++ {
		pattern := "GET /" + strconv.Itoa(i) + strings.Repeat("n", 1000)
		pattern = pattern[:min(left, len(pattern))]
		if err := made.Add(pattern); err != nil {
			t.Fatal(err)
		}
		left -= len(pattern)
	}
	if err := made.Add("GET /last"); err == nil || !strings.Contains(err.Error(), "16 KiB in total") {
		t.Errorf("route over the limit: got %v, want a size error", err)
	}
}

// TestAccess checks that the access entry for a route takes precedence over the entry for the route's method, and that an
// entry for one route never makes another route public.
func TestAccess(t *testing.T) {
	made := table(t, "GET POST", "GET /admin", "POST /admin", "GET /{page}", "HEAD /admin", "GET /", "POST /order")
	for _, c := range []struct {
		access Access
		path   string
		want   string
	}{
		{nil, "/", ""},
		{Access{}, "/admin", ""},
		{Public, "/", "GET HEAD POST OPTIONS"},
		{Public, "/order", "GET HEAD POST OPTIONS"},
		{Public, "/a/b", "GET HEAD OPTIONS"},
		{Access{"GET": true}, "/admin", "GET HEAD OPTIONS"},
		{Access{"GET": true, "GET /admin": false}, "/admin", ""}, // also restricts HEAD, although HEAD has its own route
		{Access{"GET": true, "GET /admin": false}, "/other", "GET HEAD OPTIONS"},
		{Access{"GET": true, "GET /admin": false, "HEAD /admin": true}, "/admin", "HEAD OPTIONS"},
		{Access{"GET /": true}, "/a/b", "GET HEAD OPTIONS"},
		{Access{"GET /": true}, "/", ""},
		{Access{"GET /": true}, "/admin", ""},
		{Access{"GET /{$}": true}, "/", "GET HEAD OPTIONS"},
		{Access{"GET /{$}": true}, "/admin", ""},
		{Access{"POST /order": true}, "/order", "POST OPTIONS"},
		{Access{"POST /order": true}, "/admin", ""},
		{Access{"POST /order": true, "OPTIONS": false}, "/order", "POST"},
		{Access{"OPTIONS": true}, "/", ""},
		{Access{"HEAD": true}, "/", "HEAD OPTIONS"},
	} {
		if got := strings.Join(made.Methods(c.path, c.access), " "); got != c.want {
			t.Errorf("%v at %s: got %q, want %q", c.access, c.path, got, c.want)
		}
	}
}

// FuzzWildcards checks that a wildcard never captures a path that belongs to another route or escapes the route's directory.
func FuzzWildcards(f *testing.F) {
	made := table(f, "", "GET /admin/{private...}", "GET /one/{segment}", "GET /{rest...}")
	for _, path := range []string{"/admin%2Fx", "/one/a%2fb", "/%2e%2e/x", "/x/.%2e", "/a%5Cb", "/%2Fadmin/x", "/admin%2F\"", "/a%00"} {
		f.Add(path)
	}
	f.Fuzz(func(t *testing.T, path string) {
		u, err := url.ParseRequestURI(path)
		if err != nil {
			return
		}
		for _, v := range made.Match("GET", u.EscapedPath()).Values {
			isClean := clean("/"+v.Value) == "/"+v.Value && !strings.ContainsAny(v.Value, "\\\x00")
			hasSlash := v.Name == "segment" && strings.Contains(v.Value, "/")
			isPrivate := v.Name == "rest" && strings.HasPrefix(v.Value, "admin/")
			if !isClean || hasSlash || isPrivate {
				t.Errorf("%q sets {%s} to %q", path, v.Name, v.Value)
			}
		}
	})
}

// FuzzMatch checks that a redirect stays on the same site and leads directly to the matched route.
func FuzzMatch(f *testing.F) {
	made := table(f, "GET", "GET /admin/", "GET /{a}", "GET /x/{b}", "GET /files/{path...}", "GET /x/{a}/y/{$}")
	for _, path := range []string{
		"//evil.example", "/\\evil.example", "/admin", "/a/../b", "/%2F/admin", "/x/y", "/files/..//", "/.", "/%2e%2e/admin", "/é/ /",
	} {
		f.Add(path)
	}
	f.Fuzz(func(t *testing.T, path string) {
		u, err := url.ParseRequestURI(path)
		if err != nil || u.Scheme != "" {
			return
		}
		m := made.Match("GET", u.EscapedPath())
		if m.Moved == "" {
			return
		}
		if !strings.HasPrefix(m.Moved, "/") || strings.HasPrefix(m.Moved, "//") || strings.Contains(m.Moved, `\`) {
			t.Errorf("%q redirects to %q, which may be another site", path, m.Moved)
		}
		if again := made.Match("GET", m.Moved); again.Moved != "" || again.Pattern != m.Pattern {
			t.Errorf("%q redirects to %q for %q, but that matches %+v", path, m.Moved, m.Pattern, again)
		}
		if !slices.Contains(made.Methods(u.EscapedPath(), Public), "GET") {
			t.Errorf("%q has no GET", path)
		}
	})
}
