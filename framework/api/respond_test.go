package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// responderScript is a script that returns the response described in its query.
const responderScript = `
function GET(_, call)
  local r = json.decode(call.query.say[1])
  return r.body, r.status, r.headers
end
POST = GET
`

// responseSpec describes a response for responderScript to return.
type responseSpec struct {
	Body    any            `json:"body,omitempty"`
	Status  int            `json:"status,omitempty"`
	Headers map[string]any `json:"headers,omitempty"`
}

// callResponder calls the object "say", on its site if the headers include that host.
func (s *station) callResponder(method string, what responseSpec, headers ...string) response {
	s.t.Helper()
	path := "/objects/say"
	if slices.Contains(headers, "Host: say.localhost") {
		path = "/"
	}
	text, err := json.Marshal(what)
	must(s.t, err)
	return s.do(method, path+"?say="+url.QueryEscape(string(text)), "", headers...)
}

// TestSandbox checks that every content type that a browser could run is sandboxed.
func TestSandbox(t *testing.T) {
	s := open(t, "say.lua", responderScript)
	for contentType, want := range map[string]bool{
		"text/html": true, "text/html; charset=utf-8": true, "TEXT/HTML": true, " text/html": true, "image/svg+xml": true,
		"application/xhtml+xml": true, "text/xml": true, "application/pdf": true, "x": true, "text/plain;,text/html": true,
		"text/plain, text/html": true, "application/json": false, "text/plain; charset=utf-8": false, "image/png": false, "": false,
	} {
		got := s.callResponder("GET", responseSpec{Body: "<script>", Headers: map[string]any{
			"Content-Type": contentType, "content-security-policy": "default-src *", "X-Content-Type-Options": "no",
		}})
		policy := got.Header.Values("Content-Security-Policy")
		if want && !slices.Equal(policy, sandbox) || !want && policy != nil {
			t.Errorf("%q has the policy %q", contentType, policy)
		}
		if ct := got.Header.Get("Content-Type"); ct != cmp.Or(strings.TrimSpace(contentType), "application/octet-stream") {
			t.Errorf("%q became %q", contentType, ct)
		}
		if sniff := got.Header.Values("X-Content-Type-Options"); !slices.Equal(sniff, nosniff) {
			t.Errorf("%q: X-Content-Type-Options is %q", contentType, sniff)
		}
	}
}

// TestResponseHeaders checks that a script can neither set the station's headers nor split the response.
func TestResponseHeaders(t *testing.T) {
	s := open(t, "say.lua", responderScript)
	for name, value := range map[string]string{
		"X-Split": "a\r\nX-Injected: 1", "X-Null": "a\x00b", "X Bad\r\nX-Injected": "1",
		"X-Injected: 1\r\nX": "1", "Trailer:X-Injected": "1", "": "x",
		"content-length": "1", "Connection": "close", "transfer-encoding": "chunked", "Trailer": "X", "UPGRADE": "h2c",
	} {
		got := s.callResponder("GET", responseSpec{Body: "body", Headers: map[string]any{name: value}})
		got.wantError(t, 500, "script_failed")
		if _, injected := got.Header["X-Injected"]; injected || got.Header.Get("Connection") != "" {
			t.Errorf("%q set the headers %v", name, got.Header)
		}
	}
	headers := map[string]any{"content-type": "text/plain", "x-mine": []string{"1", "2"}}
	for _, name := range []string{
		"Date", "x-request-id", "X-Station-Id", "X-Routed-From", "X-Error-From", "Set-Cookie", "Strict-Transport-Security",
		"Clear-Site-Data", "Alt-Svc", "Service-Worker-Allowed", "Nel", "Report-To", "Reporting-Endpoints",
	} {
		headers[name] = "mine"
	}
	got := s.callResponder("GET", responseSpec{Body: "body", Headers: headers}, "X-Request-Id: r")
	want := http.Header{
		"Content-Type": {"text/plain"}, "Cache-Control": {"no-store"}, "X-Mine": {"1", "2"}, "Content-Length": {"4"},
		"X-Content-Type-Options": {"nosniff"}, "X-Request-Id": {"r"}, "X-Station-Id": {"here"},
	}
	if diff := gocmp.Diff(want, got.Header); diff != "" || got.body != "body" {
		t.Errorf("body %q, headers (-want +got):\n%s", got.body, diff)
	}
	for _, sent := range []string{"", "a b", strings.Repeat("x", 129), "a\", \"b"} {
		if id := s.do("GET", "/health", "", "X-Request-Id: "+sent).Header.Get("X-Request-Id"); id == sent || len(id) != 36 {
			t.Errorf("the request ID %q became %q", sent, id)
		}
	}
}

// TestErrorFrom checks that X-Error-From distinguishes an object's errors from the station's, regardless of status and code.
func TestErrorFrom(t *testing.T) {
	s := open(t, "say.lua", responderScript, "broken.lua", "function GET( end", "fails.lua", `
function GET() fail(404, "not_found", "Mine.") end
function POST() error("boom") end
function PUT() return string.rep('x', 2000000) end
function PATCH() return files.response("none") end`)
	for _, c := range []struct {
		got    response
		status int
		from   string
	}{
		{s.callResponder("GET", responseSpec{Headers: map[string]any{"X-Error-From": "station"}}), 204, ""},
		{s.callResponder("GET", responseSpec{Status: 404, Headers: map[string]any{"X-Error-From": "station"}}), 404, "object"},
		{s.do("GET", "/objects/fails", ""), 404, "object"}, {s.do("POST", "/objects/fails", ""), 500, "object"},
		{s.do("PUT", "/objects/fails", ""), 500, "object"},
		{s.do("PATCH", "/objects/fails", ""), 404, "object"}, {s.do("GET", "/objects/broken", ""), 422, "object"},
		{s.do("DELETE", "/objects/fails", ""), 405, "station"}, {s.do("GET", "/objects/none", ""), 404, "station"},
		{s.do("GET", "/objects/No", ""), 400, "station"},
		{s.do("GET", "/api/objects/fails/state?limit=0", ""), 400, "station"},
		{s.do("PUT", "/api/objects/fails/source", `{"code":"x("}`, asJSON), 422, "object"},
	} {
		if from := strings.Join(c.got.Header["X-Error-From"], ","); from != c.from || c.got.StatusCode != c.status {
			t.Errorf("%s %s: %d from %q, want %d from %q",
				c.got.Request.Method, c.got.Request.RequestURI, c.got.StatusCode, from, c.status, c.from)
		}
	}
	timeout := errs.New(errs.Timeout, "time_limit", "It ran too long.")
	x := exchange{invoked: true}
	if !slices.Equal(x.errorSource(timeout), fromObject) || !slices.Equal(x.errorSource(&errs.Error{Kind: errs.Timeout}), fromStation) {
		t.Error("want a script's time limit attributed to the object, and other timeouts to the station")
	}
}

func TestHead(t *testing.T) {
	s := open(t, "say.lua", responderScript)
	got := s.callResponder("HEAD", responseSpec{Body: "body", Headers: map[string]any{"Content-Type": "text/html"}})
	if got.Header.Get("Content-Length") != "4" || got.Header.Get("Content-Type") != "text/html" {
		t.Errorf("HEAD got %v", got.Header)
	}
	if got := s.callResponder("HEAD", responseSpec{Status: 200}); got.Header["Content-Length"] != nil {
		t.Errorf("HEAD without a body has a Content-Length: %v", got.Header)
	}
	s.do("HEAD", "/objects/none", "").wantError(t, 404, "")
	s.do("HEAD", "/api/objects", "").want(t, 200, "")
}

func TestStatus(t *testing.T) {
	s := open(t, "say.lua", responderScript)
	for _, status := range []int{204, 304} {
		got := s.callResponder("GET", responseSpec{Body: "x", Status: status, Headers: map[string]any{"Content-Type": "text/plain"}})
		if got.StatusCode != status || got.body != "" || got.Header["Content-Type"] != nil {
			t.Errorf("status %d: got %d %q %v", status, got.StatusCode, got.body, got.Header)
		}
	}
	for _, status := range []int{99, 101, 199, 600, 1000} {
		s.callResponder("GET", responseSpec{Status: status}).wantError(t, 500, "script_failed")
	}
}

// TestPanic checks that a panic fails only its request, and is logged but not shown to the client.
func TestPanic(t *testing.T) {
	s := open(t, "a.lua", echo)
	serve := func(x objectHandler, _ context.Context, _ id.Object, p args) error {
		if _, late := p["late"]; late {
			x.req.sendJSON(200, jsonObject{"half": "one"})
		}
		panic("secret")
	}
	op := &operation{needs: read, params: params{{"late", asString}}, serve: writes(serve, noBody)}
	s.Handler.(*frontend).routes.byPattern("/api/objects").ops["GET"] = op
	got := s.do("GET", "/api/objects", "")
	got.wantError(t, 500, "internal")
	if strings.Contains(got.body, "secret") || strings.Contains(got.body, "goroutine") {
		t.Errorf("the client sees %s", got.body)
	}
	if log := s.log.String(); !strings.Contains(log, "secret") || !strings.Contains(log, got.Header.Get("X-Request-Id")) {
		t.Errorf("the log lacks the panic or its request: %s", log)
	}
	if got := s.do("GET", "/api/objects?late=1", ""); !got.broken {
		t.Errorf("a partial response was not aborted: %q", got.body)
	}
}

// TestCauseIsLogged checks that a storage error is logged with the request ID and not shown to the client.
func TestCauseIsLogged(t *testing.T) {
	s := open(t, "a.lua", echo)
	s.store.fail(errors.New("the cause"))
	got := s.do("GET", "/api/objects/a/logs", "")
	got.wantError(t, 500, "internal")
	log := s.log.String()
	if !strings.Contains(log, "the cause") || !strings.Contains(log, got.Header.Get("X-Request-Id")) ||
		strings.Contains(got.body, "the cause") {
		t.Errorf("the client sees %s, the log is: %s", got.body, log)
	}
}
