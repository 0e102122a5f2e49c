package api

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/plugin"
)

// TestHost checks that the operator listener accepts only host names that are immune to DNS rebinding.
func TestHost(t *testing.T) {
	s := open(t, "a.lua", echo)
	good := []string{"localhost", "LocalHost", "localhost:1", "127.0.0.1", "127.8.9.10:80", "[::1]", "[::1]:8001"}
	for _, name := range good {
		s.do("GET", "/objects/a", "", "Host: "+name).echoed(t)
	}
	for _, name := range []string{
		"", "evil.example", "localhost.evil.example", "x..evil.localhost", "127.0.0.1.evil.example", "192.168.1.1",
		"10.0.0.1:80", "0.0.0.0", "[::2]", "127.1", "2130706433", "0x7f.1", "::1", "[::1", "[::1%25eth0]",
		"[localhost]", "[127.0.0.1]", "localhost:", "localhost:x", "localhost:1:2", "localhost:99999", "localhost.",
		"[::ffff:127.0.0.1]", "[::ffff:7f00:1]:8001",
	} {
		s.do("GET", "/objects/a", "", "Host: "+name).wantError(t, 403, "unknown_host")
		s.do("GET", "/health", "", "Host: "+name).wantError(t, 403, "unknown_host")
	}
	s.do("GET", "http://evil.example/objects/a", "").wantError(t, 403, "unknown_host")
	s.do("GET", "http:///objects/a", "").wantError(t, 403, "unknown_host")
	s.wantCalls("a", len(good))
}

// TestOrigin checks that a cross-site request is anonymous.
func TestOrigin(t *testing.T) {
	s := open(t, "a.lua", echo)
	foreign := [][]string{
		{"Origin: https://evil.example"}, {"Origin: null"}, {"Sec-Fetch-Site: cross-site"}, {"Sec-Fetch-Site: same-site"},
		{"Sec-Fetch-Site: cross-site", "Origin: http://localhost"}, {"Origin: http://localhost:9"},
	}
	for _, headers := range foreign {
		for _, method := range []string{"POST", "PUT", "PATCH", "DELETE"} {
			s.do(method, "/objects/a", "", headers...).wantError(t, 403, "cross_origin")
		}
		s.do("PUT", "/api/objects/a/source", `{"code":""}`, headers...).wantError(t, 403, "cross_origin")
	}
	for _, headers := range foreign {
		s.do("GET", "/objects/a", "", headers...).wantError(t, 403, "cross_origin")
	}
	s.wantCalls("a", 0)
	for _, headers := range [][]string{nil, {"Sec-Fetch-Site: same-origin"}, {"Sec-Fetch-Site: none"}, {"Origin: http://localhost"}} {
		s.do("POST", "/objects/a", "", headers...).echoed(t)
	}
}

func TestPaths(t *testing.T) {
	s := open(t, "a.lua", echo)
	for _, path := range []string{
		"/", "/object", "//objects", "/objects/a/b", "/objects/a/b/",
		"/./objects", "/healthy", "/health/", "/Objects", "/objects%2fa", "*",
	} {
		s.do("GET", path, "").wantError(t, 404, "no_such_path")
	}
	for _, path := range []string{
		"/objects/", "/objects/..", "/objects/A", "/objects/a%2fb", "/objects/a%2f", "/objects//", "/objects//a", "/objects/a%00",
	} {
		s.do("GET", path, "").wantError(t, 400, "bad_object_id")
	}
	s.do("GET", "/objects/a@", "").wantError(t, 400, "bad_station_id")
	s.wantCalls("a", 0)
	for _, path := range []string{
		"/objects/%61", "/objects/a@here", "http://localhost/objects/a", "/objects/a/", "/objects/%61/", "/objects/a@here/",
	} {
		s.do("GET", path, "").echoed(t)
	}
	if got := s.do("POST", "/objects/a/?b=1", "").echoed(t); got.Path != "/objects/a/" || got.Request["b"] != "1" {
		t.Errorf("with a trailing slash, the script received %+v", got)
	}
	s.do("GET", "/objects/a/?state=true&key=calls", "").want(t, 200, `{"status":"ok","object_id":"a","state":{"calls":7}}`)
}

// TestNoHost checks that an HTTP/1.0 request without a host (typical of load balancers) is treated as a visitor request. HTTP/1.1
// requests must name a known host.
func TestNoHost(t *testing.T) {
	s := open(t, "a.lua", "object.access = 'public'"+echo, "b.lua", echo)
	for _, at := range []*station{s, s.at(Serving{ObjectsOnly: true})} {
		if got := at.raw("GET /health HTTP/1.0\r\n\r\n"); got.StatusCode != http.StatusOK {
			t.Errorf("/health got %d %s", got.StatusCode, got.body)
		}
		if roles := at.raw("GET /objects/a HTTP/1.0\r\n\r\n").echoed(t).Roles; len(roles) > 0 {
			t.Errorf("the caller has the roles %q", roles)
		}
		at.raw("GET /objects/b HTTP/1.0\r\n\r\n").wantError(t, 404, "not_found")
		at.raw("GET /health HTTP/1.0\r\nHost: evil.example\r\n\r\n").wantError(t, 403, "unknown_host")
		at.raw("GET http:///health HTTP/1.0\r\n\r\n").wantError(t, 403, "unknown_host")
		at.raw("GET /health HTTP/1.1\r\nHost:\r\n\r\n").wantError(t, 403, "unknown_host")
	}
}

func TestMethods(t *testing.T) {
	s := open(t, "a.lua", echo)
	const all = "GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS"
	for _, c := range []struct{ method, path, allow string }{
		{"POST", "/api/objects", "GET, HEAD, OPTIONS"}, {"TRACE", "/api/objects", "GET, HEAD, OPTIONS"},
		{"TRACE", "/objects/a", all}, {"get", "/objects/a", all}, {"PROPFIND", "/objects/a?source=true", all},
		{"POST", "/api/objects/a/source", "GET, HEAD, PUT, OPTIONS"}, {"PUT", "/api/objects/a/logs", "GET, HEAD, OPTIONS"},
	} {
		got := s.do(c.method, c.path, "")
		got.wantError(t, 405, "method_not_allowed")
		if allow := got.Header.Get("Allow"); allow != c.allow {
			t.Errorf("%s %s: Allow is %q, want %q", c.method, c.path, allow, c.allow)
		}
	}
	s.wantCalls("a", 0)
}

// TestProxyHeaders checks that every proxy header makes the caller a visitor, regardless of the header's capitalization and value.
func TestProxyHeaders(t *testing.T) {
	s := open(t, "a.lua", "object.access = 'public'"+echo)
	for _, header := range []string{
		"Forwarded: for=192.0.2.1", "forwarded:", "Via: 1.1 proxy", "VIA: ", "X-Real-IP: 192.0.2.1", "x-real-ip:",
		"X-Forwarded-For: 127.0.0.1", "x-forwarded-for:", "X-FORWARDED-PROTO: https", "X-Forwarded-Host: localhost",
		"X-Forwarded-Anything: 1", "X-Forwarded: for=192.0.2.1",
	} {
		s.do("GET", "/api/objects", "", header).wantError(t, 403, "operators_only")
		if roles := s.do("GET", "/objects/a?source=x", "", header).echoed(t).Roles; len(roles) > 0 {
			t.Errorf("%s: the caller has the roles %q", header, roles)
		}
	}
	for _, header := range []string{"X-Forward: 1", "X-Via: 1", "User-Agent: via"} {
		if roles := s.do("GET", "/objects/a", "", header).echoed(t).Roles; len(roles) != 1 {
			t.Errorf("%s: the caller has the roles %q", header, roles)
		}
	}
	s.raw("GET /api/objects HTTP/1.0\r\nHost: localhost\r\n\r\n").wantError(t, 403, "operators_only")
}

// TestHealthHidesDetails checks that a load balancer sees which check fails, but not why.
func TestHealthHidesDetails(t *testing.T) {
	s := open(t)
	s.plugins = plugins{{Spec: pluginhost.Spec{Kind: plugin.Storage, Name: "tsv"}, Problem: "panic in /home/ada/secret"}}
	public := s.at(Serving{ObjectsOnly: true})
	for _, got := range []response{s.do("GET", "/health", "", "Via: 1.1 x"), public.do("GET", "/health", "")} {
		if got.StatusCode != http.StatusOK || !strings.Contains(got.body, `"name":"plugins","ok":false`) ||
			strings.Contains(got.body, "secret") {
			t.Errorf("/health got %d %s", got.StatusCode, got.body)
		}
	}
	got := s.do("GET", "/health/ready", "", "Via: 1.1 x")
	got.wantError(t, 503, "not_ready")
	if strings.Contains(got.body, "secret") {
		t.Errorf("/health/ready got %s", got.body)
	}
	public.do("GET", "/health/status", "").want(t, 503,
		`{"status":"error","error":"There is a critical problem. Run \"station health\" for details.","code":"unhealthy"}`)
	if got := s.do("GET", "/health", ""); !strings.Contains(got.body, "secret") {
		t.Errorf("an operator got %s", got.body)
	}
}

func FuzzHostName(f *testing.F) {
	for _, s := range []string{"localhost", "[::1]:80", "127.0.0.1:1", "a:b:c", "[", "]:", "", "LOCALHOST:0", "app.example.com"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, host string) {
		x := exchange{listener: &listener{Serving: Serving{ObjectsOnly: true}}, r: &http.Request{Host: host, URL: &url.URL{}}}
		if x.checkHost() != nil {
			return
		}
		// An accepted host must not need a DNS lookup.
		u, err := url.Parse("http://" + host + "/")
		if err != nil || strings.Trim(u.Hostname(), "0123456789abcdefABCDEF.:") != "" && !strings.EqualFold(u.Hostname(), "localhost") {
			t.Errorf("the host %q was accepted; parse error: %v", host, err)
		}
	})
}
