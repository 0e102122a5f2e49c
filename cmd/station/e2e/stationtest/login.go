package stationtest

import (
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const clubScript = `
object.access, object.host = "public", "club.example"
local login = require "station.login"

function GET(_, call)
  local name = login.user(call)
  if not name then return login.page(call) end
  return "<h1>Notes of " .. name .. '</h1><form method="post" action="/logout"><button>Log out</button></form>', 200, "text/html"
end
route("GET /bills", GET)`

// LaunchClub starts a station with a site that uses station.login, and adds the member ada. It returns the site's URL and ada's cookie.
func LaunchClub(t *testing.T) (s *Station, site, cookie string) {
	t.Helper()
	work, scripts := WorkDir(t)
	for file, text := range map[string]string{
		filepath.Join(work, "station.hcl"): "transport \"http\" {\n  listen = \"127.0.0.1:0\"\n  serves = \"objects\"\n  rate = 0\n}\n",
		filepath.Join(scripts, "club.lua"): clubScript,
	} {
		if err := WriteNew(file, text); err != nil {
			t.Fatal(err)
		}
	}
	s = LaunchIn(t, work)
	return s, ExampleSite("club", s.PublicURL), AddMember(t, LoopbackClient(), s, "club", "ada")
}

// MemberLink matches the invitation link on a page of station.login.
var MemberLink = regexp.MustCompile(`<a href="https?://[^/]*(/login/[^"]*)`)

// AddMember adds a member with the password "correct horse" to a site that uses station.login, and returns the session cookie.
func AddMember(t *testing.T, c *http.Client, s *Station, object, name string) (cookie string) {
	t.Helper()
	page := Send(t, c, "POST", SiteURL(object, s.URL)+"/login/accounts", "action=add&name="+name, nil)
	link := MemberLink.FindStringSubmatch(page.Body)
	if link == nil {
		t.Fatalf("no invitation link for %s: %s", name, page)
	}
	r := Send(t, c, "POST", SiteURL(object, s.PublicURL)+link[1], "password=correct+horse", nil)
	cookie, _, _ = strings.Cut(r.Header.Get("Set-Cookie"), ";")
	if r.Status != http.StatusSeeOther || cookie == "" {
		t.Fatalf("%s cannot choose a password: %s", name, r)
	}
	return cookie
}

// ExampleHost returns a name for `object.host`. Requests with X-Forwarded-For cannot use names that end in .localhost.
func ExampleHost(object string) string { return strings.ReplaceAll(object, "_", "-") + ".example" }

// ExampleSite returns the URL of an object whose host name is ExampleHost(object).
func ExampleSite(object, address string) string {
	return strings.Replace(address, "127.0.0.1", ExampleHost(object), 1)
}

// LogIn submits a site's login form on behalf of the client whose address is given in from.
func LogIn(t *testing.T, site, name, password, from, cookie string) Response {
	t.Helper()
	form := url.Values{"name": {name}, "password": {password}}.Encode()
	return Send(t, LoopbackClient(), "POST", site+"/login", form, map[string]string{"X-Forwarded-For": from, "Cookie": cookie})
}
