package integration_test

import (
	"fmt"
	"testing"

	"github.com/dbbasic/station/framework/model"
)

// TestRedactionAfterRouteChange checks that a secret in a path stays masked if a later version of the script has no such
// route.
func TestRedactionAfterRouteChange(t *testing.T) {
	const script = `route("GET /%s/{token}", function() error("no") end) route("GET /help", function() return "?" end)`
	b := newFixture(t, "a.lua", fmt.Sprintf(script, "reset"))
	for _, path := range []string{"/reset/hunter%202", "/help"} { // the first one fails
		_, _ = b.Kernel.Invoke(t.Context(), model.Call{
			Object: "a", Method: "GET", Path: path, Route: path, Caller: operator,
			Header: []model.Field{{Name: "Referer", Value: "http://a.example" + path}},
		})
	}
	want := func(paths ...string) {
		t.Helper()
		calls, err := b.Views.Calls(t.Context(), "a", "")
		b.must(err)
		for i, c := range calls {
			if c.Path != paths[i] || c.Sent != nil && c.Sent.Header[0].Value != "http://a.example"+c.Path {
				t.Errorf("call %d went to %s, want %s: %+v", i, c.Path, paths[i], c.Sent)
			}
		}
	}
	want("/help", "/reset/…")
	b.must(b.put("a", fmt.Sprintf(script, "password")))
	want("/help", "/reset/…")
}

// TestTokenInFirstSegment checks that the first segment of an unmatched path is masked too if a route has a token there.
func TestTokenInFirstSegment(t *testing.T) {
	b := newFixture(t, "a.lua", `route("GET /{token}/edit", "form")`)
	for path, want := range map[string]string{"/sesame/edit": "/…/edit", "/sesame/edit/": "/…", "/": "/"} {
		got := b.Views.RedactedPath(t.Context(), "a", "GET", path)
		if got != want {
			t.Errorf("%s is shown as %s, want %s", path, got, want)
		}
	}
}

// TestCatchAllHidesMistypedLinks checks that a route for every path does not reveal the token in a link that misses its own route.
func TestCatchAllHidesMistypedLinks(t *testing.T) {
	b := newFixture(t, "a.lua", `route("GET /{path...}", "app") route("GET /reset/{token}", "form") route("GET /docs/{path...}", "page")`)
	for path, want := range map[string]string{"/reset/sesame/": "/reset/…", "/docs/a/b": "/docs/a/b", "/about": "/about"} {
		if got := b.Views.RedactedPath(t.Context(), "a", "GET", path); got != want {
			t.Errorf("%s is shown as %s, want %s", path, got, want)
		}
	}
}
