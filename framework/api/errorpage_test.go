package api

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// cafe meets all errors. Visitors may not see its route /admin.
const cafe = `
object.access = { GET = "public", ["POST /order"] = "public", ["GET /admin"] = "operator" }
function GET() return "Welcome" end
route("GET /admin", "secret")
route("GET /bug", function() error("boom") end)
route("GET /long", function() return ("x"):rep(2^21) end)
route("GET /photo", function() return files.response("photo") end)
route("POST /order", function() fail(422, "no_name", "Write your name, <b>please</b>.") end)`

// read gives what somebody reads on a page, with the request's id as ID.
func (a response) read() string {
	text := regexp.MustCompile(`(?s)<title>.*</style>|<[^>]+>`).ReplaceAllString(a.body, " ")
	return strings.Join(strings.Fields(strings.ReplaceAll(text, a.Header.Get("X-Request-Id"), "ID")), " ")
}

// TestVisitorReadsOneSentence: a customer who mistypes a link, or meets any other error, reads what it means for him, and nothing that
// is meant for developers. Programs get JSON.
func TestVisitorReadsOneSentence(t *testing.T) {
	const noPage, start = "There is no such page.", " Go to the start page"
	s := open(t, "cafe.lua", cafe, "private_one.lua", echo, "broken.lua", "object.access = 'public' x(")
	public := s.at(Serving{ObjectsOnly: true, MaxBody: 10})
	for _, c := range []struct {
		asks, host string
		status     int
		reads      string
	}{
		{"GET /mistyped", "cafe.localhost", 404, noPage + start},
		{"GET /admin", "cafe.localhost", 404, noPage + start},
		{"GET /order", "cafe.localhost", 405, noPage + start},
		{"POST /bug", "cafe.localhost", 405, "This did not work. Please try again." + start},
		{"POST /order", "cafe.localhost", 422, "Write your name, &lt;b&gt;please&lt;/b&gt;."},
		{"GET /bug", "cafe.localhost", 500, "This did not work. Please try again."},
		{"GET /long", "cafe.localhost", 500, "This did not work. Please try again."},
		{"GET /photo", "cafe.localhost", 404, "There is no such page." + start},
		{"POST /order 12345678901", "cafe.localhost", 413, "What you sent is too large."},
		{"GET /", "private-one.localhost", 404, noPage},
		{"GET /", "private_one.localhost", 404, noPage},
		{"GET /x", "broken.localhost", 404, noPage},
		{"GET /", "other.example.com", 403, "There is no website at this address."},
		{"GET /objects/private_one", "127.0.0.1", 404, noPage},
		{"GET /", "127.0.0.1", 404, noPage},
	} {
		method, target, _ := strings.Cut(c.asks, " ")
		target, body, _ := strings.Cut(target, " ")
		got := public.do(method, target, body, "Host: "+c.host, asBrowser)
		if got.StatusCode != c.status || got.read() != c.reads+" Request ID" {
			t.Errorf("%s of %s gives %d %q, want %d %q", c.asks, c.host, got.StatusCode, got.read(), c.status, c.reads)
		}
		if got.Header.Get("Content-Security-Policy") != errorPolicy || got.Header.Get("Cache-Control") != "no-store" {
			t.Errorf("%s of %s has the headers %v", c.asks, c.host, got.Header)
		}
		if got := public.do(method, target, body, "Host: "+c.host, "Accept: */*"); got.Header.Get("Content-Type") != "application/json" || strings.Contains(got.body, "traceback") {
			t.Errorf("%s of %s gives a program %s", c.asks, c.host, got.body)
		}
	}
	if got := s.do("GET", "/api/objects?limit=1", "", asBrowser, "Via: 1.1 x"); got.StatusCode != 403 || got.read() != "You may not open this page. Request ID" {
		t.Errorf("who comes through a proxy reads %d %q", got.StatusCode, got.read())
	}
}

// TestRareErrors: these take a busy, failing or starting station.
func TestRareErrors(t *testing.T) {
	for _, c := range []struct {
		err  *errs.Error
		want string
	}{
		{errs.New(errs.Busy, "rate_limit", "Too many requests came from this address."), "This website is busy. "},
		{errs.New(errs.Unavailable, "home_down", "The station does not answer."), "This website is not available right now. "},
		{errs.New(errs.Timeout, "time_limit", "The script ran too long."), "This took too long. "},
		{errs.New(errs.BodyTimeout, "", "The body came too slowly."), "This took too long. "},
		{errs.New(errs.Unknown, "", "It may be stored."), "It is not certain whether this worked. "},
		{errs.New(errs.Refused, "no_name", ""), "This did not work. "},
		{&errs.Error{}, "This did not work. "},
	} {
		x := exchange{r: &http.Request{Method: http.MethodPost}, invoked: true}
		if got := x.visitorMessage(c.err.HTTPStatus(), c.err); !strings.HasPrefix(got, c.want) {
			t.Errorf("%v is %q for a visitor, want %q", c.err, got, c.want)
		}
	}
}

// TestOperatorReadsTheCause: where the operator asks, the page says what went wrong, and where.
func TestOperatorReadsTheCause(t *testing.T) {
	s := open(t, "cafe.lua", cafe)
	for asks, want := range map[string]string{
		"GET /bug":      "cafe.lua:5: boom stack traceback: .* Error 500, script_failed Request ID",
		"GET /mistyped": "There is nothing at &#34;/mistyped&#34;. Go to the start page Error 404, no_such_path Request ID",
		"POST /order":   "Write your name, &lt;b&gt;please&lt;/b&gt;. Error 422, no_name Request ID",
	} {
		method, target, _ := strings.Cut(asks, " ")
		if got := s.do(method, target, "", "Host: cafe.localhost", asBrowser).read(); !regexp.MustCompile("^" + want + "$").MatchString(got) {
			t.Errorf("%s: the operator reads %q, want %q", asks, got, want)
		}
	}
}

// TestOperatorReadsOfNothing: a script that lacks a return looks as if the station did not answer. Whoever writes it reads why, and all
// others get the 204.
func TestOperatorReadsOfNothing(t *testing.T) {
	s := open(t, "cafe.lua", `object.access = "public" function GET() html.render("Welcome", {}) end route("GET /stay", function() return nil, 204 end)`)
	opens := []string{"Host: cafe.localhost", asBrowser, "Sec-Fetch-Dest: document"}
	got := s.do("GET", "/", "", opens...)
	if got.StatusCode != 200 || !strings.HasPrefix(got.read(), "The script returned nothing") || got.Header.Get("Content-Security-Policy") != errorPolicy {
		t.Errorf("the operator reads %d %q", got.StatusCode, got.read())
	}
	for who, got := range map[string]response{
		"a visitor": s.at(Serving{ObjectsOnly: true}).do("GET", "/", "", opens...),
		"a program": s.do("GET", "/", "", "Host: cafe.localhost", asBrowser),
		"an operator of a script that wants this": s.do("GET", "/stay", "", opens...),
	} {
		if got.StatusCode != 204 || got.body != "" {
			t.Errorf("%s gets %d %q", who, got.StatusCode, got.body)
		}
	}
}

// TestCauseInLog: what a visitor's page does not say is in the log under the request's id, and visitors cannot fill it.
func TestCauseInLog(t *testing.T) {
	s := open(t, "private_one.lua", echo, "cafe.lua", cafe)
	public := s.at(Serving{ObjectsOnly: true})
	public.do("GET", "/", "", "Host: private_one.localhost", asBrowser, "X-Request-Id: mine")
	if got := s.log.String(); !regexp.MustCompile("level=INFO msg=\"request failed\" request_id=mine .*host=private_one.localhost .*`object.access = ").MatchString(got) {
		t.Errorf("the log has %s", got)
	}
	before := strings.Count(s.log.String(), "level=INFO msg=\"request failed\"")
	public.do("GET", "/bug", "", "Host: cafe.localhost", asBrowser) // which the object's log has
	public.do("GET", "/", "", "Host: private_one.localhost")        // whose client was told
	if n := strings.Count(s.log.String(), "level=INFO msg=\"request failed\""); n != before {
		t.Errorf("the log has %d entries more", n-before)
	}
	for range 1000 {
		public.do("GET", "/", "", "Host: private_one.localhost", asBrowser)
	}
	if n := strings.Count(s.log.String(), "level=INFO msg=\"request failed\""); n > 500 { // 20, and one a second
		t.Errorf("1000 requests have left %d entries", n)
	}
}

// ownPage is a script's part that sets the page of its errors.
const ownPage = `object.error_page = "<h1>Oh no</h1> {{status}} {{code}} {{message}} {{request_id}}"` + "\n"

// TestOwnErrorPage: an object's own page is that of all errors at its site, and may use what its other pages use. The operator
// reads the cause below it.
func TestOwnErrorPage(t *testing.T) {
	s := open(t, "cafe.lua", ownPage+cafe)
	public := s.at(Serving{ObjectsOnly: true, MaxBody: 10})
	for asks, want := range map[string]string{
		"GET /mistyped":           "404 no_such_path There is no such page.",
		"GET /admin":              "404 no_such_path There is no such page.",
		"GET /order":              "405 method_not_allowed There is no such page.",
		"GET /bug":                "500 script_failed This did not work. Please try again.",
		"POST /order":             "422 no_name Write your name, &lt;b&gt;please&lt;/b&gt;.",
		"POST /order 12345678901": "413 too_large What you sent is too large.",
	} {
		method, target, _ := strings.Cut(asks, " ")
		target, body, _ := strings.Cut(target, " ")
		got := public.do(method, target, body, "Host: cafe.localhost", asBrowser)
		if got.read() != "Oh no "+want+" ID" || itoa(got.StatusCode) != want[:3] {
			t.Errorf("%s gives %d %q, want %q", asks, got.StatusCode, got.read(), want)
		}
		if h := got.Header; h.Get("Content-Security-Policy") != "frame-ancestors 'self'" || h.Get("Cache-Control") != "no-store" || h.Get("Content-Type") != "text/html; charset=utf-8" {
			t.Errorf("%s has the headers %v", asks, h)
		}
	}
	public.do("GET", "/mistyped", "", "Host: cafe.localhost").wantError(t, 404, "no_such_path") // a program
	if got := s.do("GET", "/bug", "", "Host: cafe.localhost", asBrowser).read(); !regexp.MustCompile("^Oh no 500 .* ID .*500, script_failed cafe.lua:6: boom stack traceback:").MatchString(got) {
		t.Errorf("the operator reads %q", got)
	}
	if got := s.do("POST", "/order", "", "Host: cafe.localhost", asBrowser).read(); !strings.HasSuffix(got, " ID") {
		t.Errorf("of the script's own error the operator reads %q", got)
	}
}

// TestOwnErrorPageOfPrivateObject: a visitor does not learn from it that the object is there.
func TestOwnErrorPageOfPrivateObject(t *testing.T) {
	s := open(t, "secret.lua", ownPage+echo)
	public := s.at(Serving{ObjectsOnly: true})
	for _, path := range []string{"/", "/x"} {
		there := public.do("GET", path, "", "Host: secret.localhost", asBrowser, "X-Request-Id: 1")
		absent := public.do("GET", path, "", "Host: nobody.localhost", asBrowser, "X-Request-Id: 1")
		if there.body != absent.body || there.StatusCode != absent.StatusCode {
			t.Errorf("%s of a private object gives %d %s, and of none %d %s", path, there.StatusCode, there.body, absent.StatusCode, absent.body)
		}
	}
	if got := s.do("GET", "/x", "", "Host: secret.localhost", asBrowser).read(); !strings.HasPrefix(got, "Oh no 404 ") {
		t.Errorf("the operator reads %q", got)
	}
}

// TestOwnErrorPageFails: the error is shown all the same, and the log says why.
func TestOwnErrorPageFails(t *testing.T) {
	s := open(t, "cafe.lua", `object.access = "public"
		object.error_page = "<p>" .. ("{{message}}"):rep(20000)
		function GET() fail(409, "full", ("We are full. "):rep(300)) end`)
	got := s.at(Serving{ObjectsOnly: true}).do("GET", "/", "", "Host: cafe.localhost", asBrowser)
	if got.StatusCode != 409 || !strings.HasPrefix(got.read(), "We are full. We are full.") || got.Header.Get("Content-Security-Policy") != errorPolicy {
		t.Errorf("got %d %.1000s", got.StatusCode, got.body)
	}
	if !strings.Contains(s.log.String(), `msg="the error page of an object cannot be shown" object=cafe`) {
		t.Errorf("the log has %s", s.log.String())
	}
}

// TestOwnErrorPageInCluster: visitors see it whichever station they ask, also if the object's home is down.
func TestOwnErrorPageInCluster(t *testing.T) {
	c := tie(t, []id.Station{"a", "b"}, "cafe.lua", ownPage+cafe)
	c.move("cafe", "b")
	public := c.stations["a"].at(Serving{ObjectsOnly: true})
	got := public.do("GET", "/bug", "", "Host: cafe.localhost", asBrowser)
	got.wantFrom(t, "b", "a")
	if text := got.read(); text != "Oh no 500 script_failed This did not work. Please try again. ID" {
		t.Errorf("a visitor reads %q", text)
	}
	must(t, c.peers["b"].Close())
	_ = c.peers["b"].Broken(t.Context()) // it says why
	if text := public.do("GET", "/bug", "", "Host: cafe.localhost", asBrowser).read(); text != "Oh no 503 home_down This website is not available right now. Please try again in a moment. ID" {
		t.Errorf("without the home a visitor reads %q", text)
	}
}
