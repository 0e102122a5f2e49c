package api

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// TestSiteHasOnlyItsOwnNames checks that a visitor cannot bypass a proxy's rule for a host name by using another name for the site.
func TestSiteHasOnlyItsOwnNames(t *testing.T) {
	const page = " function GET() return 'page' end"
	s := open(t,
		"staff.lua", "object = { access = 'public', cors = '*', host = { 'staff.example.com', '192.0.2.9', '2001:db8::9' } }"+page,
		"api.lua", "object.access = 'public'"+page)
	public := s.at(Serving{ObjectsOnly: true})
	const (
		proxied = "proxied"
		remote  = "remote"
		local   = "local"
	)
	for _, c := range []struct {
		at                   *station
		from, method, target string
		status               int
	}{
		{public, proxied, "GET", "staff.example.com/", 200},
		{public, proxied, "GET", "STAFF.example.com:443/", 200},
		{public, proxied, "GET", "[2001:db8::9]/", 200},
		{public, proxied, "GET", "203.0.113.5/objects/api", 200},
		{public, remote, "GET", "staff.example.com./", 200},
		{public, local, "GET", "staff.localhost/", 200},
		{s, local, "GET", "localhost/objects/staff", 200},

		{public, proxied, "GET", "staff.localhost/", 404},
		{public, proxied, "GET", "STAFF.LocalHost:8080/", 404},
		{public, proxied, "GET", "api.localhost/", 404},
		{public, remote, "GET", "staff.localhost/", 404},
		{s, proxied, "GET", "staff.localhost/", 404},

		{public, proxied, "GET", "203.0.113.5/objects/staff", 404},
		{public, proxied, "GET", "localhost/objects/st%61ff/", 404},
		{public, proxied, "POST", "203.0.113.5/objects/staff", 404},
		{public, proxied, "OPTIONS", "203.0.113.5/objects/staff", 404},
		{public, remote, "GET", "203.0.113.5/objects/staff", 404},
		{s, proxied, "GET", "localhost/objects/staff", 404},
		{s, proxied, "GET", "localhost/objects/staff@here", 404},

		{public, proxied, "GET", "staff.example.com./", 403},
		{public, proxied, "GET", "staff.localhost./", 403},
		{public, proxied, "GET", "[::ffff:192.0.2.9]/", 404},
		{public, proxied, "GET", "[2001:db8:0::9]/", 404},
		{public, proxied, "GET", "2001:db8::9:80/", 403},
		{public, local, "GET", "ap\u0130.localhost/", 403}, // the lowercase form of this letter is i
	} {
		host, path, _ := strings.Cut(c.target, "/")
		r := httptest.NewRequestWithContext(t.Context(), c.method, "/"+path, http.NoBody)
		r.Host = host
		if c.from != remote {
			r.RemoteAddr = "127.0.0.1:9"
		}
		if c.from == proxied {
			r.Header.Set("X-Forwarded-For", "127.0.0.1") // a careless proxy lets the client set this header
		}
		if c.method == http.MethodOptions {
			r.Header.Set("Origin", "https://other.example")
			r.Header.Set("Access-Control-Request-Method", "GET")
		}
		if got := c.at.send(r); got.StatusCode != c.status {
			t.Errorf("%s %s (%s): got %d %s, want %d", c.method, c.target, c.from, got.StatusCode, got.body, c.status)
		}
	}
}

// TestEscapedSlashSurvivesUnescapedBytes checks that %2F stays escaped, no matter what other bytes the path contains.
func TestEscapedSlashSurvivesUnescapedBytes(t *testing.T) {
	for c := range 256 {
		u, err := url.ParseRequestURI("/a%2Fb" + string([]byte{byte(c)}))
		if err != nil { // such a request is rejected
			continue
		}
		u.RawPath = completeEscaping(u.RawPath)
		if path := u.EscapedPath(); !strings.HasPrefix(path, "/a%2Fb") {
			t.Errorf("with the byte %#x the path is %q", c, path)
		}
	}
}

func TestRepeatedContentEncodingIsRejected(t *testing.T) {
	x := exchange{r: &http.Request{Header: http.Header{"Content-Encoding": {"identity", "gzip"}}}}
	if err := x.unpackBody(); !errs.Is(err, errs.Unsupported) {
		t.Errorf("got %v, want a 415", err)
	}
}
