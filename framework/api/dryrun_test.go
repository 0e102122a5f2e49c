package api

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
)

// TestTriesEndWithTheirClients: nobody waits for the answer, but others wait for their turn.
func TestTriesEndWithTheirClients(t *testing.T) {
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
			t.Errorf("%s went on: %s", target, a.body)
		}
	}
}

// TestWrongTries: the error names the field, and says what belongs there.
func TestWrongTries(t *testing.T) {
	s := open(t, "a.lua", `function GET() end`)
	for wrong, want := range map[string]string{
		`"query": {"a": 1}`:                  `\"query\" has a JSON object in place of a string.`,
		`"replies": [{"status": "200"}]`:     `\"replies\" has a JSON string in place of a whole number.`,
		`"body_base64": 1`:                   `\"body_base64\" has a JSON number in place of a string in base64.`,
		`"draft": "function GET() end"`:      `has a JSON string in place of an object.`,
		`"replies": [{"status": 9999}]`:      `from 100 to 599, not 9999.`,
		`"body": "a", "body_base64": "Yg=="`: `not both.`,
	} {
		if a := s.do("POST", "/api/try", `{"object_id": "a", `+wrong+`}`); a.StatusCode != http.StatusBadRequest || !strings.Contains(a.body, want) {
			t.Errorf("%s gives %d %s; want %s", wrong, a.StatusCode, a.body, want)
		}
	}
}

// TestTryUploadWithDraft: a draft gets a file that the object would refuse, also one of a new object, and nothing of it stays.
func TestTryUploadWithDraft(t *testing.T) {
	s := open(t, "a.lua", `function GET() end`)
	dryRun := func(object, code string) response {
		return s.do("POST", "/api/try", `{"object_id": "`+object+`", "method": "POST", "headers": {"Content-Type": "multipart/form-data; boundary=X"},
			"body": "--X\r\nContent-Disposition: form-data; name=\"cat\"; filename=\"cat.txt\"\r\n\r\nmiau\r\n--X--\r\n", "draft": {"code": "`+code+`"}}`)
	}
	for _, object := range []string{"a", "new"} {
		if a := dryRun(object, `function POST(request, call) return files.put('cat', call.files.cat).size end`); a.StatusCode != http.StatusOK || !strings.Contains(a.body, `"body":"4"`) || !strings.Contains(a.body, `"name":"cat"`) {
			t.Errorf("a draft of %s that takes files: %d %s", object, a.StatusCode, a.body)
		}
	}
	if a := dryRun("a", `function GET() end`); !strings.Contains(a.body, "The object does not answer POST") {
		t.Errorf("a draft that takes none: %d %s", a.StatusCode, a.body)
	}
	s.do("GET", "/api/objects/a/files", "").want(t, http.StatusOK, `{"status":"ok","object_id":"a","files":[],"count":0}`)
}

// TestTryUploadAsVisitor: who may not call the object learns nothing of it, also if the call has a file.
func TestTryUploadAsVisitor(t *testing.T) {
	s := open(t, "a.lua", `function POST() end`)
	for visitor, want := range map[string]string{"true": `"status":404`, "false": `"status":405`} {
		a := s.do("POST", "/api/try", `{"object_id": "a", "method": "PATCH", "visitor": `+visitor+`, "headers": {"Content-Type": "multipart/form-data; boundary=X"},
			"body": "--X\r\nContent-Disposition: form-data; name=\"cat\"; filename=\"cat.txt\"\r\n\r\nmiau\r\n--X--\r\n"}`)
		if !strings.Contains(a.body, want) {
			t.Errorf("with visitor=%s the answer is %s", visitor, a.body)
		}
	}
}

// TestNewCall: an operator makes a call at a path of the object's website, also as a visitor, and nobody takes it for a try.
func TestNewCall(t *testing.T) {
	s := open(t, "a.lua", `object.access = { ["GET /open"] = "public" }
		route("GET /open", function() return "anybody" end)
		route("POST /items/{id}", function(request, call)
			state.set(request.id, request.n)
			return (call.files.cat and call.files.cat.name or "") .. (call.host or "")
		end)`)
	send := func(body string) response { return s.do("POST", "/api/objects/a/calls", body) }
	has := func(a response, texts ...string) {
		t.Helper()
		for _, text := range texts {
			if a.StatusCode != http.StatusOK || !strings.Contains(a.body, text) {
				t.Errorf("the answer is %d %s; want %s", a.StatusCode, a.body, text)
			}
		}
	}
	has(send(`{"method": "POST", "path": "/items/7", "body": {"n": 3}}`), `"status":200`, `"body":"a.localhost`)
	s.do("GET", "/api/objects/a/state?key=7", "").want(t, http.StatusOK, `{"status":"ok","object_id":"a","state":{"7":3}}`)
	has(send(`{"method": "GET", "path": "/open", "visitor": true}`), `"body":"anybody"`)
	has(send(`{"method": "POST", "path": "/items/7", "visitor": true}`), `"status":404`)
	has(send(`{"method": "POST", "path": "/items/8", "headers": {"Content-Type": "multipart/form-data; boundary=X"},
		"body": "--X\r\nContent-Disposition: form-data; name=\"cat\"; filename=\"cat.txt\"\r\n\r\nmiau\r\n--X--\r\n"}`), "cat.txt")
	send(`{"method": "GET", "path": "/open", "draft": {"code": ""}}`).wantError(t, http.StatusBadRequest, "bad_json")
	send(`{}`).wantError(t, http.StatusBadRequest, "bad_body")
}

// TestReplayIsMasked checks that the result of a replay masks named fields and headers, while the script gets the real values.
func TestReplayIsMasked(t *testing.T) {
	s := open(t, "a.lua", `object.redact = { "pin" } function POST() error("no account") end`)
	s.do("POST", "/", `{"user": "ada", "password": "open-sesame", "pin": 471147}`, "Host: a.localhost", "Content-Type: application/json", "X-Request-Id: night").wantError(t, http.StatusInternalServerError, "script_failed")
	echo := `function POST(request, call)
		call.cookies.session = "sesame-cookie"
		log.info("got", request)
		state.set("last", request)
		state.set("password", request.password)
		schedule.after(1, "POST", request)
		http.send{ url = "https://a.example/", query = request, json = request, headers = { authorization = request.password } }
		if request.asks then http.fetch{ url = "https://a.example/", form = request } end
		return request, 200, { Location = "/next?token=" .. request.password }
	end`
	draft := func(code string) string {
		return `{"object_id": "a", "replay": "night", "draft": {"code": ` + strconv.Quote(code) + `}}`
	}
	for what, a := range map[string]response{
		"a draft":           s.do("POST", "/api/try", draft(echo)),
		"a draft that asks": s.do("POST", "/api/try", draft(strings.Replace(echo, "request.asks", "true", 1))),
	} {
		if a.StatusCode != http.StatusOK || strings.Contains(a.body, "sesame") || strings.Contains(a.body, "471147") || !strings.Contains(a.body, "…") {
			t.Errorf("%s shows %d %s", what, a.StatusCode, a.body)
		}
	}
	s.do("PUT", "/api/objects/a/source", `{"code": `+strconv.Quote(echo)+`}`)
	a := s.do("POST", "/api/objects/a/calls", `{"replay": "night"}`)
	if !strings.Contains(a.body, `\"user\":\"ada\"`) || strings.Contains(a.body, "sesame") || strings.Contains(a.body, "471147") {
		t.Errorf("the call shows %s", a.body)
	}
	if a := s.do("GET", "/api/objects/a/state", ""); !strings.Contains(a.body, `"password":"open-sesame"`) {
		t.Errorf("it did not have the real password: %s", a.body)
	}
}
