package api

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// cafe is a script that produces every kind of error. Its route /admin is not public.
const cafe = `
object.access = { GET = "public", ["POST /order"] = "public", ["GET /admin"] = "operator" }
function GET() return "Welcome" end
route("GET /admin", "secret")
route("GET /bug", function() error("boom") end)
route("GET /long", function() return ("x"):rep(2^21) end)
route("GET /photo", function() return files.response("photo") end)
route("POST /order", function() fail(422, "no_name", "Write your name, <b>please</b>.") end)`

// visibleText returns the visible text of a page, with the request ID replaced by "ID".
func (a response) visibleText() string {
	text := regexp.MustCompile(`(?s)<title>.*</style>|<[^>]+>`).ReplaceAllString(a.body, " ")
	return strings.Join(strings.Fields(strings.ReplaceAll(text, a.Header.Get("X-Request-Id"), "ID")), " ")
}

// TestVisitorErrorPages checks that an error page shows visitors a short message without technical details, and that
// other clients receive JSON.
func TestVisitorErrorPages(t *testing.T) {
	const noPage, start = "Page not found.", " Go to the home page"
	s := open(t, "cafe.lua", cafe, "private_one.lua", echo, "broken.lua", "object.access = 'public' x(")
	public := s.at(Serving{ObjectsOnly: true, MaxBody: 10})
	for _, c := range []struct {
		request, host string
		status        int
		text          string
	}{
		{"GET /mistyped", "cafe.localhost", 404, noPage + start},
		{"GET /admin", "cafe.localhost", 404, noPage + start},
		{"GET /order", "cafe.localhost", 405, noPage + start},
		{"POST /bug", "cafe.localhost", 405, "Something went wrong. Please try again." + start},
		{"POST /order", "cafe.localhost", 422, "Write your name, &lt;b&gt;please&lt;/b&gt;."},
		{"GET /bug", "cafe.localhost", 500, "Something went wrong. Please try again."},
		{"GET /long", "cafe.localhost", 500, "Something went wrong. Please try again."},
		{"GET /photo", "cafe.localhost", 404, "Page not found." + start},
		{"POST /order 12345678901", "cafe.localhost", 413, "The file or form you sent is too large."},
		{"GET /", "private-one.localhost", 404, noPage},
		{"GET /", "private_one.localhost", 404, noPage},
		{"GET /x", "broken.localhost", 404, noPage},
		{"GET /", "other.example.com", 403, "There is no website at this address."},
		{"GET /objects/private_one", "127.0.0.1", 404, noPage},
		{"GET /", "127.0.0.1", 404, noPage},
	} {
		method, target, _ := strings.Cut(c.request, " ")
		target, body, _ := strings.Cut(target, " ")
		got := public.do(method, target, body, "Host: "+c.host, asBrowser)
		if got.StatusCode != c.status || got.visibleText() != c.text+" Request ID" {
			t.Errorf("%s on %s: got %d %q, want %d %q", c.request, c.host, got.StatusCode, got.visibleText(), c.status, c.text)
		}
		if got.Header.Get("Content-Security-Policy") != errorPolicy || got.Header.Get("Cache-Control") != "no-store" {
			t.Errorf("%s on %s has the headers %v", c.request, c.host, got.Header)
		}
		got = public.do(method, target, body, "Host: "+c.host, "Accept: */*")
		if got.Header.Get("Content-Type") != "application/json" || strings.Contains(got.body, "traceback") {
			t.Errorf("%s on %s: got %s, want JSON without a traceback", c.request, c.host, got.body)
		}
	}
	got := s.do("GET", "/api/objects?limit=1", "", asBrowser, "Via: 1.1 x")
	if got.StatusCode != 403 || got.visibleText() != "You do not have permission to view this page. Request ID" {
		t.Errorf("through a proxy: got %d %q", got.StatusCode, got.visibleText())
	}
}

// TestRareErrors checks the visitor messages for errors that occur only on a busy, failing or starting station.
func TestRareErrors(t *testing.T) {
	for _, c := range []struct {
		err  *errs.Error
		want string
	}{
		{errs.New(errs.Busy, "rate_limit", "Too many requests from this address."), "This website is busy. "},
		{errs.New(errs.Unavailable, "home_down", "The station is unreachable."), "This website is not available right now. "},
		{errs.New(errs.Timeout, "time_limit", "The script ran too long."), "The request took too long. "},
		{errs.New(errs.BodyTimeout, "", "The body came too slowly."), "The request took too long. "},
		{errs.New(errs.Unknown, "", "It may be stored."), "We could not confirm that your request went through. "},
		{errs.New(errs.Refused, "no_name", ""), "Something went wrong. "},
		{&errs.Error{}, "Something went wrong. "},
	} {
		x := exchange{r: &http.Request{Method: http.MethodPost}, invoked: true}
		if got := x.visitorMessage(c.err.HTTPStatus(), c.err); !strings.HasPrefix(got, c.want) {
			t.Errorf("%v is %q for a visitor, want %q", c.err, got, c.want)
		}
	}
}

// TestOperatorSeesCause checks that the operator's error page shows the cause and its location.
func TestOperatorSeesCause(t *testing.T) {
	s := open(t, "cafe.lua", cafe)
	for request, want := range map[string]string{
		"GET /bug":      "cafe.lua:5: boom stack traceback: .* Error 500, script_failed Request ID",
		"GET /mistyped": "There is nothing at &#34;/mistyped&#34;. Go to the home page Error 404, no_such_path Request ID",
		"POST /order":   "Write your name, &lt;b&gt;please&lt;/b&gt;. Error 422, no_name Request ID",
	} {
		method, target, _ := strings.Cut(request, " ")
		got := s.do(method, target, "", "Host: cafe.localhost", asBrowser).visibleText()
		if !regexp.MustCompile("^" + want + "$").MatchString(got) {
			t.Errorf("%s: got %q, want %q", request, got, want)
		}
	}
}

// TestEmptyResultPage checks that the operator's browser shows a hint if a script returns nothing, while all other
// clients receive the 204.
func TestEmptyResultPage(t *testing.T) {
	s := open(t, "cafe.lua", `object.access = "public"
		function GET() html.render("Welcome", {}) end
		route("GET /stay", function() return nil, 204 end)`)
	opens := []string{"Host: cafe.localhost", asBrowser, "Sec-Fetch-Dest: document"}
	got := s.do("GET", "/", "", opens...)
	policy := got.Header.Get("Content-Security-Policy")
	if got.StatusCode != 200 || !strings.HasPrefix(got.visibleText(), "The script returned nothing") || policy != errorPolicy {
		t.Errorf("operator: got %d %q", got.StatusCode, got.visibleText())
	}
	for who, got := range map[string]response{
		"a visitor":       s.at(Serving{ObjectsOnly: true}).do("GET", "/", "", opens...),
		"a program":       s.do("GET", "/", "", "Host: cafe.localhost", asBrowser),
		"an explicit 204": s.do("GET", "/stay", "", opens...),
	} {
		if got.StatusCode != 204 || got.body != "" {
			t.Errorf("%s: got %d %q, want an empty 204", who, got.StatusCode, got.body)
		}
	}
}

// TestCauseInLog checks that the cause hidden from a visitor is logged with the request ID, and that these entries are rate limited.
func TestCauseInLog(t *testing.T) {
	s := open(t, "private_one.lua", echo, "cafe.lua", cafe)
	public := s.at(Serving{ObjectsOnly: true})
	public.do("GET", "/", "", "Host: private_one.localhost", asBrowser, "X-Request-Id: mine")
	want := regexp.MustCompile("level=INFO msg=\"request failed\" request_id=mine .*host=private_one.localhost .*`object.access = ")
	if got := s.log.String(); !want.MatchString(got) {
		t.Errorf("the log has %s", got)
	}
	before := strings.Count(s.log.String(), "level=INFO msg=\"request failed\"")
	public.do("GET", "/bug", "", "Host: cafe.localhost", asBrowser) // goes to the object's own log
	public.do("GET", "/", "", "Host: private_one.localhost")        // the JSON response includes the cause
	if n := strings.Count(s.log.String(), "level=INFO msg=\"request failed\""); n != before {
		t.Errorf("got %d new log entries, want 0", n-before)
	}
	for range 1000 {
		public.do("GET", "/", "", "Host: private_one.localhost", asBrowser)
	}
	if n := strings.Count(s.log.String(), "level=INFO msg=\"request failed\""); n > 500 { // a burst of 20, then one per second
		t.Errorf("1000 requests logged %d entries, want at most 500", n)
	}
}

// TestStorageErrorsAreHidden checks that the text of a storage error is shown only to callers who may read the object's data.
func TestStorageErrorsAreHidden(t *testing.T) {
	const cause = "PostgreSQL rejected the user name or password in the URL."
	s := open(t, "a.lua", `object.access = "public" function GET() return files.response("f") end`)
	s.do("PUT", "/api/objects/a/files/f", "content").wantStatus(t, 201)
	caller, reader := s.newToken("caller", "call", ""), s.createToken(`{"name": "reader", "can": ["call", "read"]}`)
	public := s.at(Serving{ObjectsOnly: true})
	s.store.fail(errs.New(errs.Unavailable, "storage_down", cause))
	for _, c := range []struct {
		who  string
		got  response
		sees bool
	}{
		{"a visitor", public.do("GET", "/objects/a", "", "X-Request-Id: mine"), false},
		{"a visitor behind a proxy", s.do("GET", "/objects/a", "", "Via: 1.1 x"), false},
		{"a call token", public.do("GET", "/objects/a", "", bearer(caller)), false},
		{"a read token", public.do("GET", "/objects/a", "", bearer(reader)), true},
		{"the operator", s.do("GET", "/objects/a", ""), true},
	} {
		c.got.wantError(t, 503, "storage_down")
		if strings.Contains(c.got.body, cause) != c.sees {
			t.Errorf("%s got %s", c.who, c.got.body)
		}
	}
	if got := s.log.String(); !regexp.MustCompile(`level=INFO msg="request failed" request_id=mine .*` + cause).MatchString(got) {
		t.Errorf("the log lacks the cause: %s", got)
	}
}

// ownPage is a script fragment that sets a custom error page.
const ownPage = `object.error_page = "<h1>Oh no</h1> {{status}} {{code}} {{message}} {{request_id}}"` + "\n"

// TestOwnErrorPage checks that a custom error page is used for all errors on its site, with the same policy as the site's other
// pages. The operator also sees the cause.
func TestOwnErrorPage(t *testing.T) {
	s := open(t, "cafe.lua", ownPage+cafe)
	public := s.at(Serving{ObjectsOnly: true, MaxBody: 10})
	for request, want := range map[string]string{
		"GET /mistyped":           "404 no_such_path Page not found.",
		"GET /admin":              "404 no_such_path Page not found.",
		"GET /order":              "405 method_not_allowed Page not found.",
		"GET /bug":                "500 script_failed Something went wrong. Please try again.",
		"POST /order":             "422 no_name Write your name, &lt;b&gt;please&lt;/b&gt;.",
		"POST /order 12345678901": "413 too_large The file or form you sent is too large.",
	} {
		method, target, _ := strings.Cut(request, " ")
		target, body, _ := strings.Cut(target, " ")
		got := public.do(method, target, body, "Host: cafe.localhost", asBrowser)
		if got.visibleText() != "Oh no "+want+" ID" || itoa(got.StatusCode) != want[:3] {
			t.Errorf("%s: got %d %q, want %q", request, got.StatusCode, got.visibleText(), want)
		}
		h := got.Header
		if h.Get("Content-Security-Policy") != "frame-ancestors 'self'" || h.Get("Cache-Control") != "no-store" ||
			h.Get("Content-Type") != "text/html; charset=utf-8" {
			t.Errorf("%s has the headers %v", request, h)
		}
	}
	public.do("GET", "/mistyped", "", "Host: cafe.localhost").wantError(t, 404, "no_such_path") // not a browser
	withCause := regexp.MustCompile("^Oh no 500 .* ID .*500, script_failed cafe.lua:6: boom stack traceback:")
	if got := s.do("GET", "/bug", "", "Host: cafe.localhost", asBrowser).visibleText(); !withCause.MatchString(got) {
		t.Errorf("operator: got %q, want the cause below the page", got)
	}
	if got := s.do("POST", "/order", "", "Host: cafe.localhost", asBrowser).visibleText(); !strings.HasSuffix(got, " ID") {
		t.Errorf("script's own error: got %q, want nothing below the page", got)
	}
}

// TestOwnErrorPageOfPrivateObject checks that a custom error page does not reveal a private object to visitors.
func TestOwnErrorPageOfPrivateObject(t *testing.T) {
	s := open(t, "secret.lua", ownPage+echo)
	public := s.at(Serving{ObjectsOnly: true})
	for _, path := range []string{"/", "/x"} {
		there := public.do("GET", path, "", "Host: secret.localhost", asBrowser, "X-Request-Id: 1")
		absent := public.do("GET", path, "", "Host: nobody.localhost", asBrowser, "X-Request-Id: 1")
		if there.body != absent.body || there.StatusCode != absent.StatusCode {
			t.Errorf("%s: got %d %s for a private object, but %d %s for a missing one",
				path, there.StatusCode, there.body, absent.StatusCode, absent.body)
		}
	}
	if got := s.do("GET", "/x", "", "Host: secret.localhost", asBrowser).visibleText(); !strings.HasPrefix(got, "Oh no 404 ") {
		t.Errorf("operator: got %q, want the custom page", got)
	}
}

// TestOwnErrorPageFails checks that if a custom error page fails to render, the built-in page is shown and the failure is logged.
func TestOwnErrorPageFails(t *testing.T) {
	s := open(t, "cafe.lua", `object.access = "public"
		object.error_page = "<p>" .. ("{{message}}"):rep(20000)
		function GET() fail(409, "full", ("We are full. "):rep(300)) end`)
	got := s.at(Serving{ObjectsOnly: true}).do("GET", "/", "", "Host: cafe.localhost", asBrowser)
	policy := got.Header.Get("Content-Security-Policy")
	if got.StatusCode != 409 || !strings.HasPrefix(got.visibleText(), "We are full. We are full.") || policy != errorPolicy {
		t.Errorf("got %d %.1000s", got.StatusCode, got.body)
	}
	if !strings.Contains(s.log.String(), `msg="cannot render the object's error page" object=cafe`) {
		t.Errorf("the log has %s", s.log.String())
	}
}

// TestOwnErrorPageInCluster checks that every station serves the custom error page, even if the object's home is down.
func TestOwnErrorPageInCluster(t *testing.T) {
	c := newFakeCluster(t, []id.Station{"a", "b"}, "cafe.lua", ownPage+cafe)
	c.move("cafe", "b")
	public := c.stations["a"].at(Serving{ObjectsOnly: true})
	got := public.do("GET", "/bug", "", "Host: cafe.localhost", asBrowser)
	got.wantFrom(t, "b", "a")
	if text := got.visibleText(); text != "Oh no 500 script_failed Something went wrong. Please try again. ID" {
		t.Errorf("home up: got %q", text)
	}
	must(t, c.peers["b"].Close())
	_ = c.peers["b"].Broken(t.Context()) // waits until the connection is down
	text := public.do("GET", "/bug", "", "Host: cafe.localhost", asBrowser).visibleText()
	if text != "Oh no 503 home_down This website is not available right now. Please try again in a moment. ID" {
		t.Errorf("home down: got %q", text)
	}
}
