package api

import (
	"encoding/json"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

const asJSON = "Content-Type: application/json"

// TestQueryMalformed checks that a malformed query is parsed leniently for a call, but refused by API operations.
func TestQueryMalformed(t *testing.T) {
	s := open(t, "a.lua", echo)
	calls := 0
	for q, want := range map[string]map[string][]string{
		"a=%": {"a": {"%"}}, "a=100%+sure": {"a": {"100% sure"}}, "a=%2": {"a": {"%2"}},
		"a=%zz%41": {"a": {"%zzA"}}, "%g0=%%41": {"%g0": {"%A"}},
		"a=%E9t%E9": {"a": {"été"}}, "a=\xe9": {"a": {"é"}}, "%c3=%80+1": {"Ã": {"€ 1"}}, "a=%81": {"a": {"\ufffd"}},
	} {
		calls++
		if diff := cmp.Diff(want, s.do("GET", "/objects/a?"+q, "").echoed(t).Query); diff != "" {
			t.Errorf("%s (-want +got):\n%s", q, diff)
		}
		s.do("GET", "/api/objects?"+q, "").wantError(t, 400, "bad_query")
		s.do("DELETE", "/api/objects/a/state?key="+q, "").wantError(t, 400, "bad_query")
	}
	s.do("GET", "/objects/a?"+strings.Repeat("a&", maxFields+1), "").wantError(t, 413, "too_large")
	s.wantCalls("a", calls)
}

// TestRawQuery checks that a script receives the query unchanged, so that it can verify a signature.
func TestRawQuery(t *testing.T) {
	s := open(t, "a.lua", "function POST(_, call) return call.raw_query end")
	for _, q := range []string{"", "step=2&lang=de", "lang=de&step=2", "lang=d%65&&step=2+", "a=%&b;c=%C3%bc&=", "?"} {
		s.do("POST", "/objects/a?"+q, "").want(t, 200, q)
	}
}

// TestBody checks how each content type is presented to a script.
func TestBody(t *testing.T) {
	const multi = "--B\r\nContent-Disposition: form-data; name=\"a\"\r\n\r\n1\r\n" +
		"--B\r\nContent-Disposition: form-data; name=\"b\"\r\n\r\nü\r\nx\r\n--B--\r\n"
	type fields = map[string][]string
	multiFields := fields{"a": {"1"}, "b": {"ü\r\nx"}}
	s := open(t, "a.lua", echo)
	for _, c := range []struct {
		name, contentType, body string
		json                    string // the expected call.json; empty if the body is not JSON
		form                    fields
	}{
		{"JSON", "application/json", `{"a":1}`, `{"a":1}`, nil},
		{"JSON with charset", "Application/JSON; charset=UTF-8", `{"a":1}`, `{"a":1}`, nil},
		{"other JSON", "application/problem+json", `[2]`, `[2]`, nil},
		{"JSON with a byte order mark", "", "\ufeff[2]", `[2]`, nil},
		{"form", formType, "a=1&b=x+y&a=%26", "", fields{"a": {"1", "&"}, "b": {"x y"}}},
		{"form with charset", formType + "; charset=utf-8", "a=1", "", fields{"a": {"1"}}},
		{"form with brackets", formType, "a[]=1", "", fields{"a[]": {"1"}}},
		{"form with a Latin-1 byte and a bare percent sign", formType, "name=Jos%e9&off=5%&b=\x93x\x94", "",
			fields{"name": {"José"}, "off": {"5%"}, "b": {"“x”"}}},
		{"form that declares Latin-1", formType + "; charset=windows-1252", "a=%e9", "", fields{"a": {"é"}}},
		{"curl -d of JSON", formType, ` {"a":1}`, `{"a":1}`, nil},
		{"curl -d of a JSON array", formType, `[1,2]`, `[1,2]`, nil},
		{"no type, JSON", "", `{"a":1}`, `{"a":1}`, nil},
		{"no type, JSON array", "", "\n[1,2]", `[1,2]`, nil},
		{"no type", "", "a=1", "", nil},
		{"JSON as text", "text/plain;charset=UTF-8", `{"a":1}`, `{"a":1}`, nil},
		{"a JSON array as text", "text/plain", ` [1,2]`, `[1,2]`, nil},
		{"text that starts like JSON", "text/plain", "[2026-12-23] started", "", nil},
		{"lines of JSON", "text/plain", "{\"a\":1}\n{\"a\":2}\n", "", nil},
		{"lines of JSON without a type", "", "{\"a\":1}\n{\"a\":2}\n", "", nil},
		{"JSON in Latin-1 as text", "text/plain", "[\"\xe9\"]", "", nil},
		{"JSON as bytes", "application/octet-stream", `[1,2]`, "", nil},
		{"text", "text/plain; charset=latin1", "\xff", "", nil},
		{"bytes", "application/octet-stream", "\x00\xff", "", nil},
		{"multipart", "multipart/form-data; boundary=B", multi, "", multiFields},
		{"multipart with a boundary that needs quotes", "multipart/form-data; boundary=--=_B",
			strings.ReplaceAll(multi, "--B", "----=_B"), "", multiFields},
		{"multipart with a Latin-1 byte", "multipart/form-data; boundary=B; charset=iso-8859-1",
			strings.ReplaceAll(multi, "ü", "\xfc"), "", multiFields},
	} {
		var headers []string
		if c.contentType != "" {
			headers = []string{"Content-Type: " + c.contentType}
		}
		got := s.do("POST", "/objects/a", c.body, headers...).echoed(t)
		var want any
		if c.json != "" {
			must(t, json.Unmarshal([]byte(c.json), &want))
		}
		body := c.body
		if strings.HasPrefix(c.contentType, "multipart") { // a multipart body is streamed, not kept
			body = ""
		}
		wantBody, gotBody := echoed{JSON: want, Form: c.form, Body: []byte(body)}, echoed{JSON: got.JSON, Form: got.Form, Body: got.Body}
		if diff := cmp.Diff(wantBody, gotBody, cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("%s (-want +got):\n%s", c.name, diff)
		}
	}
	for _, bad := range []string{`{"a"`, `{"a":1,}`} {
		s.do("POST", "/objects/a", bad, asJSON).wantError(t, 400, "bad_json")
		s.do("POST", "/objects/a", bad, "Content-Type: "+formType).wantError(t, 400, "bad_json")
	}
}

// TestContentTypes checks that unusual and malformed Content-Type headers from real senders are tolerated.
func TestContentTypes(t *testing.T) {
	s := open(t, "a.lua", echo)
	for sent, isJSON := range map[string]bool{
		"application/json; charset=utf8": true, "application/json;charset=\"UTF-8\"": true, "application/json; charset=us-ascii": true,
		"application/json; charset=ISO-8859-1": true, "application/json;": true, "application/json; charset": true,
		"application/json; charset=utf-8; charset=utf-8": true,
		"application/json, application/json":             true, "text/json": true, "application/csp-report": true,
		"application/vnd.api+json": true, "application/cloudevents+json; charset=UTF-8": true,
		"json": true, ";;": true, "text/plain; charset=a; charset=b": true, "text/csv; charset=a; charset=b": false,
	} {
		for _, encoding := range []string{"identity", "UTF-8"} {
			got := s.do("POST", "/objects/a", `{"a":1}`, "Content-Type: "+sent, "Content-Encoding: "+encoding).echoed(t)
			if (got.JSON != nil) != isJSON || string(got.Body) != `{"a":1}` {
				t.Errorf("%s became %v with the body %q", sent, got.JSON, got.Body)
			}
		}
	}
}

func TestBodyRefused(t *testing.T) {
	const multi = "Content-Type: multipart/form-data"
	s := open(t, "a.lua", echo)
	for _, c := range []struct {
		name, body string
		headers    []string
		status     int
		code       string
	}{
		{"no boundary", "x", []string{multi}, 400, "bad_form"},
		{"malformed boundary", "x", []string{multi + "; boundary=a b"}, 400, "bad_form"},
		{"an unknown encoding", "x", []string{"Content-Encoding: br"}, 415, "unsupported_content_encoding"},
		{"fields", strings.Repeat("a&", maxFields+1), []string{"Content-Type: " + formType}, 413, "too_large"},
		{"length", strings.Repeat("x", 100), []string{"Content-Length: " + itoa(maxBody+1)}, 413, "too_large"},
		{"cut", strings.Repeat("x", 100), []string{"Content-Length: 101"}, 400, "bad_body"},
		{"bad chunk", "zz\r\n", []string{"Transfer-Encoding: chunked"}, 400, "bad_body"},
		{"cut between chunks", "1\r\nx\r\n", []string{"Transfer-Encoding: chunked"}, 400, "bad_body"},
		{"chunked", chunked(maxBody + 1), []string{"Transfer-Encoding: chunked"}, 413, "too_large"},
		{"chunked, more", chunked(2 * maxBody), []string{"Transfer-Encoding: chunked"}, 413, "too_large"},
	} {
		t.Run(c.name, func(t *testing.T) { s.do("POST", "/objects/a", c.body, c.headers...).wantError(t, c.status, c.code) })
	}
	s.wantCalls("a", 0)
}

// chunked returns n bytes as two chunks.
func chunked(n int) string {
	return chunk(strings.Repeat("x", n-1)) + "1\r\nx\r\n0\r\n\r\n"
}

func chunk(s string) string { return strconv.FormatInt(int64(len(s)), 16) + "\r\n" + s + "\r\n" }

// TestMaxBody checks that max_body limits plain, chunked and multipart bodies, and that the error names the limit.
func TestMaxBody(t *testing.T) {
	const maxSize = 70_000
	s := open(t, "a.lua", "function POST(_, call) return tostring(#call.body) end")
	small := s.at(Serving{MaxBody: maxSize})
	const head, tail = "--b\r\nContent-Disposition: form-data; name=a\r\n\r\n", "\r\n--b--\r\n"
	for _, c := range []struct {
		headers []string
		body    func(n int) string // returns a body of n bytes
	}{
		{nil, func(n int) string { return strings.Repeat("x", n) }},
		{[]string{"Transfer-Encoding: chunked"}, chunked},
		{[]string{"Content-Type: multipart/form-data; boundary=b"}, func(n int) string {
			return head + strings.Repeat("x", n-len(head)-len(tail)) + tail
		}},
	} {
		got := small.do("POST", "/objects/a", c.body(maxSize), c.headers...)
		if got.StatusCode != 200 || c.headers == nil && got.body != "70000" {
			t.Errorf("%q: %d %s", c.headers, got.StatusCode, got.body)
		}
		got = small.do("POST", "/objects/a", c.body(maxSize+1), c.headers...)
		got.wantError(t, 413, "too_large")
		if !strings.Contains(got.body, "the limit of 70000 bytes") {
			t.Errorf("%q: %s", c.headers, got.body)
		}
	}
}

// TestBodyBudget checks that large bodies share a memory budget and release it.
func TestBodyBudget(t *testing.T) {
	s := open(t, "a.lua", "function POST() return 'taken' end")
	a := s.Handler.(*frontend).shared
	must(t, a.operators.acquire(share{}, bodyMemory, maxMemory-100_000, 0))
	s.do("POST", "/objects/a", strings.Repeat("x", 100_000)).want(t, 200, "taken")
	s.do("POST", "/objects/a", strings.Repeat("x", 100)).want(t, 200, "taken")
	got := s.do("POST", "/objects/a", strings.Repeat("x", 100_001))
	got.wantError(t, 429, "busy")
	if got.Header.Get("Retry-After") != "1" {
		t.Errorf("Retry-After is %q", got.Header.Get("Retry-After"))
	}
	must(t, a.operators.acquire(share{}, bodyDisk, maxDisk-100_000, 0))
	s.do("POST", "/objects/a", strings.Repeat("x", 100_001)).wantError(t, 429, "busy")
	if memory, disk := a.operators.used[bodyMemory], a.operators.used[bodyDisk]; memory != maxMemory-100_000 || disk != maxDisk-100_000 {
		t.Errorf("%d and %d bytes are still held", memory-maxMemory+100_000, disk-maxDisk+100_000)
	}
}

// TestRollback checks which requests count as the rollback action, and which reach the script.
func TestRollback(t *testing.T) {
	s, calls := open(t, "a.lua", echo), 0
	const asForm = "Content-Type: " + formType
	for _, c := range []struct {
		method, query, body, header string
		code                        string // the error code (no case supplies a version); empty if the script is called
	}{
		{"POST", "action=rollback", "", asJSON, "bad_version"},
		{"POST", "action=x&action=rollback", "", asJSON, "bad_version"},
		{"POST", "action=rollback", `{"a":1}`, asJSON, "bad_version"},
		{"POST", "action=rollback", `[1]`, asJSON, "bad_json"},
		{"POST", "action=rollback", "a=1", asForm, "bad_version"},
		{"POST", "action=rollback", "bytes", "Content-Type: text/plain", "bad_version"},
		{"POST", "action=x", `{"action":"rollback"}`, asJSON, "bad_version"},
		{"POST", "", `{"action":"roll\u0062ack"}`, asJSON, "bad_version"},
		{"POST", "", "\ufeff" + `{"action":"rollback"}`, asJSON, "bad_version"},
		{"POST", "", `{"action":"rollback"}`, "Content-Type: application/vnd.x+json", "bad_version"},
		{"POST", "", `action=x&action=rollback`, asForm, "bad_version"},
		{"POST", "action=rollback&action=x", "", asJSON, ""},
		{"POST", "action=rollback", `{"action":"x"}`, asJSON, ""},
		{"POST", "action=rollback", `{"action":null}`, asJSON, ""},
		{"POST", "action=rollback", `{"action":5}`, asJSON, ""},
		{"POST", "action=rollback", "action=x", asForm, ""},
		{"POST", "x=rollback", `{"x":"rollback"}`, asJSON, ""},
		{"GET", "action=rollback", "", asJSON, ""},
	} {
		got := s.do(c.method, "/objects/a?"+c.query, c.body, c.header)
		if c.code != "" {
			got.wantError(t, 400, c.code)
			continue
		}
		got.echoed(t)
		calls++
	}
	s.wantCalls("a", calls)
}

// TestRequestHeaders checks that a script sees all headers except hop-by-hop headers and credentials that browsers add automatically.
func TestRequestHeaders(t *testing.T) {
	s := open(t, "a.lua", echo)
	got := s.do("GET", "/objects/a", "", "x-lower: 1", "Authorization: Basic eA==", "Cookie: a=b", "Proxy-Authorization: x",
		"Connection: close", "Keep-Alive: 1", "X-Latin: M\xfcnchen", "User-Agent: t").echoed(t)
	want := map[string]string{"Host": "localhost", "User-Agent": "t", "X-Latin": "München", "X-Lower": "1"}
	if diff := cmp.Diff(want, got.Headers); diff != "" {
		t.Errorf("headers (-want +got):\n%s", diff)
	}
	if got := s.do("GET", "/objects/a", "", "Authorization: bearer t").echoed(t).Headers["Authorization"]; got != "bearer t" {
		t.Errorf("the script sees the token %q", got)
	}
}

// TestFlags checks that an alias flag requires the value "true", and that operations refuse unknown and invalid parameters.
func TestFlags(t *testing.T) {
	s := open(t, "a.lua", echo)
	refused := func(method, code string, status int, targets ...string) {
		t.Helper()
		for _, target := range targets {
			s.do(method, "/api/objects"+target, "1").wantError(t, status, code)
		}
	}
	refused("GET", "unknown_parameter", 400,
		"?x=1", "/a/source?x=1", "/a/versions?x=1", "/a/versions/1?x=1", "/a/source?key=1", "/a/state?level=INFO",
		"/a/logs?entry_id=x", "/a/diff?from=1&to=2&x=1", "/a?x=1", "/a/files?x=1", "/a/files/x?prefix=x", "/a/status?x=1")
	refused("GET", "bad_parameter", 400, "/a/state?key=k&prefix=p", "/a/logs?limit=0", "/a/logs?limit=1001",
		"/a/logs?limit=x", "/a/logs?level=LOUD", "/a/logs?level=", "/a/logs?order=up", "/a/logs?since=",
		"/a/logs?since=yesterday", "/a/logs?until=2026-01-31",
		"/a/logs?until=-1", "/a/logs?since=1.", "/a/logs?since=0x1", "/a/logs?since=1969-12-31T23:59:59Z", "/a/logs?until=253402300800",
		"/a/logs?since=1.0000000001", "/a/state?limit=-1")
	refused("GET", "bad_cursor", 400, "?cursor=A", "/a/files?cursor=*", "/a/state?cursor=*", "/a/state?cursor=_w")
	for _, method := range []string{"PUT", "DELETE"} {
		refused(method, "bad_parameter", 400, "/a/state")
		refused(method, "unknown_parameter", 400, "/a/state?key=k&prefix=k")
		refused(method, "no_such_station", 404, "/a@there/state?key=k", "/a@there/files/f")
	}
	refused("GET", "no_such_station", 404, "/a@there/source")
	refused("POST", "unknown_parameter", 400, "/a/test?name=x")
	s.do("GET", "/objects/a?test=true&name=x", "").wantError(t, 400, "unknown_parameter")
	s.do("GET", "/objects/a?source=true&logs=true", "").wantError(t, 400, "bad_parameter")
	s.do("GET", "/objects/a?version=1&state=true", "").wantError(t, 400, "bad_parameter")
	if got := s.do("GET", "/api/objects/a/state?q=x&user=eve&q=y", ""); !strings.Contains(got.body, `\"q\", \"user\";`) {
		t.Errorf("the error does not name the parameters: %s", got.body)
	}
	s.wantCalls("a", 0)

	got := s.do("GET", "/objects/a?&source=1&&logs=TRUE&state=true&state=no&prefix=x", "").echoed(t)
	want := map[string][]string{"source": {"1"}, "logs": {"TRUE"}, "state": {"true", "no"}, "prefix": {"x"}}
	if diff := cmp.Diff(want, got.Query); diff != "" {
		t.Errorf("flags without their value (-want +got):\n%s", diff)
	}
}

func FuzzParseFields(f *testing.F) {
	for _, s := range []string{"", "a=1&b=2", "a=%41+b&&=&c", "%", "a;b", "a=%ff", "ключ=✓"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		fields, err := parseFields(raw, "query")
		if err != nil { // too many fields
			return
		}
		again := make([]string, len(fields))
		for i, g := range fields {
			if !utf8.ValidString(g.Name) || !utf8.ValidString(g.Value) {
				t.Fatalf("%q decoded to %q, which is not UTF-8", raw, g)
			}
			again[i] = url.QueryEscape(g.Name) + "=" + url.QueryEscape(g.Value)
		}
		back, err := parseFields(strings.Join(again, "&"), "query")
		if diff := cmp.Diff(fields, back, cmpopts.EquateEmpty()); err != nil || diff != "" {
			t.Fatalf("%q does not survive encoding: %v\n%s", raw, err, diff)
		}
	})
}
