package api

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
)

// TestDryRunsStopOnDisconnect checks that dry runs and tests stop when their client disconnects, so that they do not block other runs.
func TestDryRunsStopOnDisconnect(t *testing.T) {
	s := open(t)
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	for target, body := range map[string]string{
		"/api/try":            `{"object_id": "a", "draft": {"code": "function GET() while true do end end"}}`,
		"/api/objects/a/test": `{"code": "function test_all() while true do end end"}`,
	} {
		r := httptest.NewRequestWithContext(gone, http.MethodPost, "http://localhost"+target, strings.NewReader(body))
		r.RemoteAddr = "127.0.0.1:9"
		if a := s.send(r); strings.Contains(a.body, "_limit") {
			t.Errorf("%s kept running: %s", target, a.body)
		}
	}
}

// TestInvalidDryRuns checks that an error names the invalid field and the expected value.
func TestInvalidDryRuns(t *testing.T) {
	s := open(t, "a.lua", `function GET() end`)
	for wrong, want := range map[string]string{
		`"query": {"a": 1}`:                  `in \"query\", expected a string, got a JSON object.`,
		`"replies": [{"status": "200"}]`:     `in \"replies\", expected a whole number, got a JSON string.`,
		`"body_base64": 1`:                   `in \"body_base64\", expected a string in base64, got a JSON number.`,
		`"draft": "function GET() end"`:      `expected an object, got a JSON string.`,
		`"replies": [{"status": 9999}]`:      `from 100 to 599, not 9999.`,
		`"body": "a", "body_base64": "Yg=="`: `not both.`,
	} {
		a := s.do("POST", "/api/try", `{"object_id": "a", `+wrong+`}`)
		if a.StatusCode != http.StatusBadRequest || !strings.Contains(a.body, want) {
			t.Errorf("%s: got %d %s, want %s", wrong, a.StatusCode, a.body, want)
		}
	}
}

// TestTryUploadWithDraft checks that a draft receives an upload even if the live object would reject the upload, and that
// nothing is stored.
func TestTryUploadWithDraft(t *testing.T) {
	s := open(t, "a.lua", `function GET() end`)
	dryRun := func(object, code string) response {
		return s.do("POST", "/api/try", `{"object_id": "`+object+`", "method": "POST", "draft": {"code": "`+code+`"},
			"headers": {"Content-Type": "multipart/form-data; boundary=X"},
			"body": "--X\r\nContent-Disposition: form-data; name=\"cat\"; filename=\"cat.txt\"\r\n\r\nmiau\r\n--X--\r\n"}`)
	}
	for _, object := range []string{"a", "new"} {
		a := dryRun(object, `function POST(request, call) return files.put('cat', call.files.cat).size end`)
		if a.StatusCode != http.StatusOK || !strings.Contains(a.body, `"body":"4"`) || !strings.Contains(a.body, `"name":"cat"`) {
			t.Errorf("draft of %s with a POST handler: got %d %s", object, a.StatusCode, a.body)
		}
	}
	if a := dryRun("a", `function GET() end`); !strings.Contains(a.body, "The object does not support POST") {
		t.Errorf("draft without a POST handler: got %d %s", a.StatusCode, a.body)
	}
	s.do("GET", "/api/objects/a/files", "").want(t, http.StatusOK, `{"status":"ok","object_id":"a","files":[],"count":0}`)
}

// TestTryUploadAsVisitor checks that an upload does not reveal a private object to a visitor.
func TestTryUploadAsVisitor(t *testing.T) {
	s := open(t, "a.lua", `function POST() end`)
	for visitor, want := range map[string]string{"true": `"status":404`, "false": `"status":405`} {
		a := s.do("POST", "/api/try", `{"object_id": "a", "method": "PATCH", "visitor": `+visitor+`,
			"headers": {"Content-Type": "multipart/form-data; boundary=X"},
			"body": "--X\r\nContent-Disposition: form-data; name=\"cat\"; filename=\"cat.txt\"\r\n\r\nmiau\r\n--X--\r\n"}`)
		if !strings.Contains(a.body, want) {
			t.Errorf("visitor=%s: got %s, want %s", visitor, a.body, want)
		}
	}
}

// TestNewCall checks that the operator can make a live call to a route, including as a visitor, and that a live call rejects a draft.
func TestNewCall(t *testing.T) {
	s := open(t, "a.lua", `object.access = { ["GET /open"] = "public" }
		route("GET /open", function() return "public" end)
		route("POST /items/{id}", function(request, call)
			state.set(request.id, request.n)
			return (call.files.cat and call.files.cat.name or "") .. (call.host or "")
		end)`)
	send := func(body string) response { return s.do("POST", "/api/objects/a/calls", body) }
	has := func(a response, texts ...string) {
		t.Helper()
		for _, text := range texts {
			if a.StatusCode != http.StatusOK || !strings.Contains(a.body, text) {
				t.Errorf("got %d %s, want %s", a.StatusCode, a.body, text)
			}
		}
	}
	has(send(`{"method": "POST", "path": "/items/7", "body": {"n": 3}}`), `"status":200`, `"body":"a.localhost`)
	s.do("GET", "/api/objects/a/state?key=7", "").want(t, http.StatusOK, `{"status":"ok","object_id":"a","state":{"7":3}}`)
	has(send(`{"method": "GET", "path": "/open", "visitor": true}`), `"body":"public"`)
	has(send(`{"method": "POST", "path": "/items/7", "visitor": true}`), `"status":404`)
	has(send(`{"method": "POST", "path": "/items/8", "headers": {"Content-Type": "multipart/form-data; boundary=X"},
		"body": "--X\r\nContent-Disposition: form-data; name=\"cat\"; filename=\"cat.txt\"\r\n\r\nmiau\r\n--X--\r\n"}`), "cat.txt")
	send(`{"method": "GET", "path": "/open", "draft": {"code": ""}}`).wantError(t, http.StatusBadRequest, "bad_json")
	send(`{}`).wantError(t, http.StatusBadRequest, "bad_body")
}

// TestReplayIsMasked checks that named fields and headers are masked in a replay's result, while the script receives the real values.
func TestReplayIsMasked(t *testing.T) {
	s := open(t, "a.lua", `object.redact = { "pin" } function POST() error("no account") end`)
	s.do("POST", "/", `{"user": "ada", "password": "open-sesame", "pin": 471147}`, "Host: a.localhost", asJSON, "X-Request-Id: night").
		wantError(t, http.StatusInternalServerError, "script_failed")
	echo := `function POST(request, call)
		call.cookies.session = "sesame-cookie"
		log.info("got", request)
		state.set("last", request)
		state.set("password", request.password)
		schedule.after(1, "POST", request)
		http.send{ url = "https://a.example/", query = request, json = request, headers = { authorization = request.password } }
		if request.fetches then http.fetch{ url = "https://a.example/", form = request } end
		return request, 200, { Location = "/next?token=" .. request.password }
	end`
	draft := func(code string) string {
		return `{"object_id": "a", "replay": "night", "draft": {"code": ` + strconv.Quote(code) + `}}`
	}
	for what, a := range map[string]response{
		"a draft":              s.do("POST", "/api/try", draft(echo)),
		"a draft that fetches": s.do("POST", "/api/try", draft(strings.Replace(echo, "request.fetches", "true", 1))),
	} {
		leaked := strings.Contains(a.body, "sesame") || strings.Contains(a.body, "471147")
		if a.StatusCode != http.StatusOK || leaked || !strings.Contains(a.body, "…") {
			t.Errorf("%s: got %d %s, want the secrets masked", what, a.StatusCode, a.body)
		}
	}
	s.do("PUT", "/api/objects/a/source", `{"code": `+strconv.Quote(echo)+`}`)
	a := s.do("POST", "/api/objects/a/calls", `{"replay": "night"}`)
	if !strings.Contains(a.body, `\"user\":\"ada\"`) || strings.Contains(a.body, "sesame") || strings.Contains(a.body, "471147") {
		t.Errorf("replay: got %s, want the secrets masked", a.body)
	}
	if a := s.do("GET", "/api/objects/a/state", ""); !strings.Contains(a.body, `"password":"open-sesame"`) {
		t.Errorf("the script did not receive the real password: %s", a.body)
	}
}
