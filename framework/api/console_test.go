package api

import (
	"compress/gzip"
	"io"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/api/console"
)

// asBrowser is the Accept header that Chromium sends when it navigates to a page.
const asBrowser = "Accept: text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,image/webp,*/*;q=0.8"

func TestRootRedirectsOnlyBrowsers(t *testing.T) {
	s := open(t)
	for _, accept := range []string{asBrowser, "Accept: text/html", "Accept: application/json;q=0.5, TEXT/HTML;q=0.6"} {
		if got := s.do("GET", "/", "", accept); got.StatusCode != 303 || got.Header.Get("Location") != consolePath {
			t.Errorf("%s: %d %s", accept, got.StatusCode, got.body)
		}
	}
	for _, accept := range []string{
		"X: 1", "Accept: */*", "Accept: application/json", "Accept: application/json, text/html", "Accept: text/html;q=0", "Accept: ;",
	} {
		s.do("GET", "/", "", accept).wantError(t, 404, "no_such_path")
	}
}

// TestConsole checks that every path under /console/ serves the same page, which can run only its own scripts.
func TestConsole(t *testing.T) {
	s := open(t)
	page, err := console.Open(console.Page)
	must(t, err)
	for _, path := range []string{
		"/console", "/console/", "/console/logs?level=error", "/console/o/shop_cart/state?key=a%2Fb", "/console/o/%2e%2e/",
		"/console/" + strings.Repeat("a", 1<<16),
	} {
		got := s.do("GET", path, "", asBrowser)
		policy := got.Header.Get("Content-Security-Policy")
		if got.StatusCode != 200 || got.body != string(page.Text) || !strings.Contains(policy, "script-src 'self';") {
			t.Errorf("%s: %d %q %s", path, got.StatusCode, got.Header, got.body)
		}
	}
	for _, path := range []string{
		"/console/-/", "/console/-/console.go", "/console/-/../console.go", "/console/-/app", "/console/-/%2e%2e/api/api.go",
	} {
		s.do("GET", path, "").wantError(t, 404, "no_such_path")
	}
	got := s.do("GET", "/console/-/app/main.js", "", "Accept-Encoding: br, gzip;q=0.8")
	unpacked, err := gzip.NewReader(strings.NewReader(got.body))
	must(t, err)
	text, err := io.ReadAll(unpacked)
	must(t, err)
	plain := s.do("GET", "/console/-/app/main.js", "", "Accept-Encoding: gzip;q=0")
	if plain.body != string(text) || plain.Header.Get("Content-Encoding") != "" {
		t.Errorf("the compressed and uncompressed files differ: %q", plain.Header)
	}
	head := s.do("HEAD", "/console/", "")
	if head.StatusCode != 200 || head.body != "" || head.Header.Get("Content-Type") != "text/html; charset=utf-8" {
		t.Errorf("HEAD: got %d %q %q", head.StatusCode, head.Header, head.body)
	}
	again := s.do("GET", "/console/-/app/main.js", "", "Accept-Encoding: gzip", "If-None-Match: "+got.Header.Get("Etag"))
	if again.StatusCode != 304 || again.body != "" {
		t.Errorf("cached file: got %d, want 304", again.StatusCode)
	}
}
