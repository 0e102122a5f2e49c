//go:build slow || external || browser || soak

package httpapi_test

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// badRequest is one request, or several on one connection, with the expected response.
type badRequest struct {
	Name   string
	Text   string // the raw bytes to send
	Status int    // expected status
	// Code is the expected code in the JSON error, which must include a request ID. Code is empty for Plain requests and for harmless
	// requests that succeed.
	Code string
	// Plain is set if net/http rejects the request before any handler runs. The response is then plain text without a request ID.
	Plain  bool
	Header map[string]string // expected response headers
	Then   []int             // statuses of any further responses on the connection
	Cut    bool              // the client half-closes the connection after Text
}

// Check describes how a response differs from the expected one. It returns "" if the response is correct.
func (r badRequest) Check(res *http.Response, body string) string {
	if res.StatusCode != r.Status {
		return fmt.Sprintf("got %d %.200q, want %d %s", res.StatusCode, body, r.Status, r.Code)
	}
	if r.Plain {
		return ""
	}
	for _, name := range []string{"X-Request-Id", "X-Station-Id"} {
		if v := res.Header.Get(name); v == "" || strings.ContainsAny(v, "<>") {
			return fmt.Sprintf("%s is %q", name, v)
		}
	}
	if got := res.Header.Get("X-Content-Type-Options"); got != "nosniff" {
		return fmt.Sprintf("X-Content-Type-Options is %q", got)
	}
	for name, want := range r.Header {
		if got := res.Header.Get(name); got != want {
			return fmt.Sprintf("%s is %q, want %q", name, got, want)
		}
	}
	if r.Status < http.StatusBadRequest {
		return ""
	}
	var e struct{ Status, Error, Code string }
	if err := json.Unmarshal([]byte(body), &e); err != nil || e.Status != "error" || e.Error == "" || e.Code != r.Code {
		return fmt.Sprintf("got %.200q (%v), want the error %s in JSON", body, err, r.Code)
	}
	if got := res.Header.Get("Content-Type"); got != "application/json" {
		return fmt.Sprintf("the error's Content-Type is %q", got)
	}
	return ""
}

// badObjects maps object IDs to the scripts that the requests refer to. The album has three files: f (ten bytes), evil.svg and evil.html.
var badObjects = map[string]string{
	// Any call that reaches "target" leaves traces in that object's state, log and files.
	"target": `
local function touch(request, call)
  state.incr("touched")
  log.info("touched")
  for _, file in pairs(call.files) do files.put("touched", file) end
  return { touched = true }
end
GET, POST, PUT, PATCH, DELETE, OPTIONS = touch, touch, touch, touch, touch, touch`,
	// The object "still" has no side effects.
	"still": `
function GET() return { still = true } end
function POST() return { still = true } end`,
	"album": `
function GET(request) return files.response(request.name or "f") end
function PUT(request, call)
  for _, file in pairs(call.files) do files.put(file.name, file) end
end`,
}

// badRequests returns all test cases.
func badRequests() []badRequest {
	var all []badRequest
	for _, family := range [][]badRequest{
		ids(), paths(), targets(), methods(), queries(), reads(), sources(),
		bodies(), jsonTexts(), types(), forms(), badParts(), hosts(), origins(), headers(), framing(), badConnections(), ranges(), files(),
		stateWrites(), fileChanges(), logQueries(), stations(), streams(),
	} {
		all = append(all, family...)
	}
	return all
}

// requestOf formats a request. It adds Host and Content-Length headers if they are missing.
func requestOf(method, target, body string, headers ...string) string {
	var b strings.Builder
	b.WriteString(method + " " + target + " HTTP/1.1\r\n")
	has := func(name string) bool {
		return slices.ContainsFunc(headers, func(h string) bool { return strings.HasPrefix(strings.ToLower(h), strings.ToLower(name)) })
	}
	if !has("Host:") {
		b.WriteString("Host: localhost\r\n")
	}
	if body != "" && !has("Transfer-Encoding") && !has("Content-Length") {
		b.WriteString("Content-Length: " + strconv.Itoa(len(body)) + "\r\n")
	}
	for _, h := range headers {
		b.WriteString(h + "\r\n")
	}
	b.WriteString("\r\n" + body)
	return b.String()
}

func getOf(target string, headers ...string) string { return requestOf("GET", target, "", headers...) }

func post(body string, headers ...string) string {
	return requestOf("POST", "/objects/target", body, headers...)
}

// bad returns a request that the station rejects.
func bad(name, text string, status int, code string) badRequest {
	return badRequest{Name: name, Text: text, Status: status, Code: code}
}

// plain returns a request that net/http rejects.
func plain(name, text string, status int) badRequest {
	return badRequest{Name: name, Text: text, Status: status, Plain: true}
}

// fine returns a request that looks suspicious but succeeds.
func fine(name, text string, status int) badRequest {
	return badRequest{Name: name, Text: text, Status: status}
}

// each builds one request for each string in texts.
func each(what string, texts []string, build func(text string) badRequest) []badRequest {
	all := make([]badRequest, 0, len(texts))
	for _, text := range texts {
		r := build(text)
		r.Name = what + " " + short(text)
		all = append(all, r)
	}
	return all
}

// short abbreviates a string for use in a test case name.
func short(s string) string {
	if len(s) > 80 {
		return fmt.Sprintf("%q… (%d bytes)", s[:80], len(s))
	}
	return strconv.QuoteToASCII(s)
}

// byCode builds requests from a table that maps error codes to strings.
func byCode(what string, table map[string][]string, build func(code, text string) badRequest) []badRequest {
	var all []badRequest
	for _, code := range slices.Sorted(maps.Keys(table)) {
		all = append(all, each(what, table[code], func(text string) badRequest { return build(code, text) })...)
	}
	return all
}

// malformed lists query strings and forms that the station parses leniently for object calls.
var malformed = []string{
	"%", "%2", "%zz", "a=%", "a=%g1", "%=1", "a=1&b=%", "a=%u0041", "a=%ff", "%ff=1", "a=%C0%80", "a=%ED%A0%80", "a=%F8%88%80%80%80",
	"a=1&%FE", "a=%00%FF", "a=\xc3\x28",
}

// queries returns requests with malformed or oversized query strings.
func queries() []badRequest {
	all := each("query", malformed, func(text string) badRequest { return fine("", getOf("/objects/still?"+text), 200) })
	all = append(all, each("API query", malformed, func(text string) badRequest {
		return bad("", getOf("/api/objects/target/source?"+text), 400, "bad_query")
	})...)
	return append(all,
		bad("10,001 fields", getOf("/objects/target?"+strings.Repeat("a&", 10_001)), 413, "too_large"),
		fine("10,000 fields", getOf("/objects/still?"+strings.Repeat("a&", 10_000)), 200),
		fine("a NUL in a query", getOf("/objects/still?a=%00"), 200),
	)
}

// reads returns read requests with conflicting flags or invalid parameters.
func reads() []badRequest {
	all := byCode("read", map[string][]string{
		"bad_parameter": {
			"state=true&logs=true", "logs=true&state=true", "source=true&file=f", "version=1&source=true", "metadata=true&test=true",
			"files=true&version=1", "state=true&versions=true", "source=true&logs=true&state=true",
			"logs=true&limit=0", "logs=true&limit=-1", "logs=true&limit=1001", "logs=true&limit=x", "logs=true&limit=",
			"logs=true&limit=1e3", "logs=true&limit=0x10", "logs=true&limit=99999999999999999999", "logs=true&limit=%201",
			"logs=true&limit=10&limit=0", "state=true&limit=0", "state=true&limit=1.5", "versions=true&limit=1001", "logs=true&order=up",
			"logs=true&order=", "logs=true&order=ASC", "logs=true&level=LOUD", "logs=true&level=INFO,",
			"logs=true&level=", "state=true&key=a&limit=1", "state=true&key=a&prefix=b", "state=true&key=&cursor=YQ", "state=true&order=up",
			"state=true&key=a&delimiter=:",
		},
		"bad_cursor": {
			"logs=true&cursor=x", "logs=true&cursor=%00", "logs=true&cursor=..", "logs=true&cursor=" + strings.Repeat("A", 4096),
			"state=true&cursor=", "state=true&cursor=!", "state=true&cursor=YQ%3D%3D", "state=true&cursor=_w", "versions=true&cursor=0",
			"versions=true&cursor=-1", "versions=true&cursor=x", "versions=true&cursor=99999999999999999999",
		},
		"bad_version": {
			"version=0", "version=-1", "version=", "version=x", "version=1.0", "version=%2B1", "version=01x",
			"version=18446744073709551616", "version=true", "version=1&version=0",
		},
		"unknown_parameter": {
			"source=true&x=1", "metadata=true&limit=1", "test=true&name=x", "version=1&x=", "versions=true&order=asc",
			"state=true&level=INFO",
		},
	}, func(code, text string) badRequest { return bad("", getOf("/objects/target?"+text), 400, code) })
	all = append(all, byCode("diff", map[string][]string{
		"bad_version": {
			"", "from=", "from=x&to=y", "from=0&to=1", "from=1&to=0", "to=1", "from=&to=", "from=1&to=.2", "from=-1&to=2",
			"from=1&to=18446744073709551616", "from=1..2",
		},
		"unknown_parameter": {"from=1&to=2&context=3"},
	}, func(code, text string) badRequest { return bad("", getOf("/api/objects/target/diff?"+text), 400, code) })...)
	all = append(all, each("list", []string{"limit=0", "limit=1001", "limit=x", "limit="}, func(text string) badRequest {
		return bad("", getOf("/api/objects?"+text), 400, "bad_parameter")
	})...)
	all = append(all, each("list", []string{"cursor=", "cursor=A", "cursor=..%2f", "cursor=%00"}, func(text string) badRequest {
		return bad("", getOf("/api/objects?"+text), 400, "bad_cursor")
	})...)
	return append(all,
		bad("a list with an unknown parameter", getOf("/api/objects?x=1"), 400, "unknown_parameter"),
		bad("a list with a bad escape", getOf("/api/objects?prefix=%"), 400, "bad_query"),
		bad("health with a parameter", getOf("/health?x=1"), 400, "unknown_parameter"),
		bad("plugins with a bad escape", getOf("/api/plugins?%"), 400, "bad_query"),
		bad("a missing key", getOf("/api/objects/target/state?key=absent"), 404, "no_such_key"),
		bad("a key of 10,000 bytes", getOf("/api/objects/target/state?key="+strings.Repeat("k", 10_000)), 404, "no_such_key"),
		bad("a missing version", getOf("/api/objects/target/versions/999"), 404, "no_such_version"),
		bad("a version of 2^64-1", getOf("/api/objects/target/versions/18446744073709551615"), 404, "no_such_version"),
		bad("a diff with a missing version", getOf("/api/objects/target/diff?from=1&to=999"), 404, "no_such_version"),
		bad("the state of a missing object", getOf("/api/objects/absent/state"), 404, "not_found"),
		bad("the log of a missing object", getOf("/api/objects/absent/logs"), 404, "not_found"),
		bad("a read on an unknown station", getOf("/api/objects/target@elsewhere/state"), 404, "no_such_station"),
		bad("a call on an unknown station", requestOf("POST", "/objects/target@elsewhere", ""), 404, "no_such_station"),
	)
}

// sources returns script changes that must be rejected.
func sources() []badRequest {
	put := func(body string, headers ...string) string {
		return requestOf("PUT", "/api/objects/target/source", body, headers...)
	}
	all := byCode("source", map[string][]string{
		"missing_code": {`{}`, `{"cod":"x"}`, `{"code":null}`, `{"CODE":"x"}`, `{"Code":"x"}`},
		"bad_json": {
			`{"code":1}`, `{"code":["x"]}`, `{"code":{}}`, `{"code":true}`, `[]`, `["code"]`, `{"code":"x"`, `{"code":"x"}}`,
			`{"code":"x"} {}`, `{"code":"x",}`, `{code:"x"}`, `{'code':'x'}`, `{"code":"x","message":{}}`,
			`{"code":"x","files":[]}`, `{"code":"x","files":{"a":1}}`, "{\"code\":\"\xff\"}", "{\"code\":\"a\nb\"}", `{"code":"\x"}`,
			`{"code":"\u12"}`, strings.Repeat(`{"code":`, 20_000), `{"code":` + strings.Repeat("[", 20_000),
		},
		"not_embedded": {
			`{"code":"function GET() end","files":{"a.html":"a"}}`, `{"code":"return embed 'lib/a.css'","files":{"lib/a.css":"a"}}`,
		},
		"bad_version_text": {
			`{"code":"x","message":"` + strings.Repeat("m", 4097) + `"}`,
		},
	}, func(code, text string) badRequest { return bad("", put(text), 400, code) })
	all = append(all, each("source", []string{
		"function GET(", "x = = 1", "return )", "goto x", "error('no')", "while", "\x1bLua", "function GET() return 1 end end",
		"local x <const> = 1", "x = 0xZ",
	}, func(text string) badRequest { return bad("", put(`{"code":`+quote(text)+`}`), 422, "source_invalid") })...)
	paths := []string{
		"x", "absent", "/absent.lua", "./absent.lua", "../absent.lua", "a/../absent.lua", "absent.lua/", ".absent.lua", "lib/absent.lua",
		"ABSENT.lua", "absent.txt", strings.Repeat("../", 1000) + "absent.lua",
	}
	all = append(all, each("path of a source", paths, func(text string) badRequest {
		return bad("", requestOf("PUT", "/api/objects/absent/source", `{"code":"function GET() end","path":`+quote(text)+`}`), 400,
			"bad_path")
	})...)
	all = append(all, each("path of a draft", paths, func(text string) badRequest {
		return bad("", requestOf("POST", "/api/objects/absent/test", `{"code":"function GET() end","path":`+quote(text)+`}`), 400,
			"bad_path")
	})...)
	all = append(all, each("If-Match", []string{"x, y", `"a", "b"`, "", `""`, `"a`, `W/"a"`, `a"b`, ","}, func(text string) badRequest {
		return bad("", put(`{"code":"function GET() end"}`, "If-Match: "+text), 400, "bad_if_match")
	})...)
	rollback := func(body string) string {
		return post(body, "Content-Type: application/json")
	}
	all = append(all, byCode("rollback", map[string][]string{
		"bad_version": {
			`{"action":"rollback"}`, `{"action":"rollback","version_id":0}`, `{"action":"rollback","version_id":-1}`,
			`{"action":"rollback","version_id":1.5}`, `{"action":"rollback","version_id":1e3}`,
			`{"action":"rollback","version_id":18446744073709551616}`, `{"action":"rollback","version_id":null}`,
		},
		"bad_json": {
			`{"action":"rollback","version_id":"x"}`, `{"action":"rollback","version_id":""}`, `{"action":"rollback","version_id":[1]}`,
			`{"action":"rollback","version_id":true}`, `{"action":"rollback","version_id":1,"message":1}`,
			`{"action":"rollback","version_id":1`, "{\"action\":\"rollback\",\"version_id\":1,\"author\":\"\xff\"}",
			`{"\u0061ction":"\u0072ollback","version_id":{}}`,
		},
	}, func(code, text string) badRequest { return bad("", rollback(text), 400, code) })...)
	return append(all,
		bad("a source as text", put("function GET() end", "Content-Type: text/plain"), 415, "unsupported_content_type"),
		bad("a source without a content type", put("function GET() end"), 415, "unsupported_content_type"),
		bad("a source as a form", put("code=x", "Content-Type: application/x-www-form-urlencoded"), 415, "unsupported_content_type"),
		bad("a source as a multipart form", put("--b--", "Content-Type: multipart/form-data; boundary=b"), 415, "unsupported_content_type"),
		bad("a source without a body", put(""), 415, "unsupported_content_type"),
		bad("a source one byte over 256 KiB", put(`{"code":"--`+strings.Repeat("x", 256<<10-1)+`"}`), 422, "source_too_large"),
		bad("an old version", put(`{"code":"function GET() end"}`, "If-Match: "+strings.Repeat("0", 64)), 412, "precondition_failed"),
		bad("a conditional update of a missing object",
			requestOf("PUT", "/api/objects/absent/source", `{"code":"function GET() end"}`, "If-Match: *"), 412, "precondition_failed"),
		bad("a source with a bad ID",
			requestOf("PUT", "/api/objects/..%2fevil/source", `{"code":"function GET() end"}`), 400, "bad_object_id"),
		bad("a module outside lib", requestOf("PUT", "/api/objects/lib_x/source", `{"code":"return {}","path":"x.lua"}`), 400, "bad_path"),
		bad("a source for an unknown station",
			requestOf("PUT", "/api/objects/target@elsewhere/source", `{"code":"function GET() end"}`), 404, "no_such_station"),
		bad("a source with an unknown parameter",
			requestOf("PUT", "/api/objects/target/source?force=true", `{"code":"function GET() end"}`), 400, "unknown_parameter"),
		bad("a different path for an existing script", put(`{"code":"function GET() end","path":"tar/get.lua"}`), 400, "bad_path"),
		bad("a draft that does not load", requestOf("POST", "/api/objects/target/test", `{"code":"function GET("}`), 422, "source_invalid"),
		bad("a draft with a bad ID",
			requestOf("POST", "/api/objects/..%2fevil/test", `{"code":"function GET() end"}`), 400, "bad_object_id"),
		bad("an empty draft of a module", requestOf("POST", "/api/objects/lib_x/test", `{"code":""}`), 422, "source_invalid"),
		bad("a draft as text", requestOf("POST", "/api/objects/target/test", "function GET() end"), 415, "unsupported_content_type"),
		bad("POST of a source",
			requestOf("POST", "/api/objects/target/source", `{"code":"function GET() end"}`), 405, "method_not_allowed"),
		bad("a deletion of an old version",
			requestOf("DELETE", "/api/objects/target", "", "If-Match: "+strings.Repeat("0", 64)), 412, "precondition_failed"),
		bad("a deletion with a malformed If-Match", requestOf("DELETE", "/api/objects/target", "", "If-Match: a, b"), 400, "bad_if_match"),
		bad("a deletion of a missing object", requestOf("DELETE", "/api/objects/absent", ""), 404, "not_found"),
		bad("a deletion with an unknown parameter", requestOf("DELETE", "/api/objects/target?x=1", ""), 400, "unknown_parameter"),
		bad("a deletion with source=true", requestOf("DELETE", "/api/objects/target?source=true", ""), 400, "unknown_parameter"),
		bad("a rollback to a missing version", rollback(`{"action":"rollback","version_id":999}`), 404, "no_such_version"),
		bad("a rollback of a missing object", requestOf("POST", "/objects/absent?action=rollback&version_id=1", ""), 404, "not_found"),
		bad("a rollback on an unknown station",
			requestOf("POST", "/objects/target@elsewhere?action=rollback&version_id=1", ""), 404, "no_such_station"),
		bad("a non-numeric rollback in a form", post("action=rollback&version_id=x", typeForm), 400, "bad_version"),
		bad("a rollback in the query", requestOf("POST", "/objects/target?action=rollback&version_id=x", ""), 400, "bad_version"),
	)
}

// stateWrites returns state writes that must be rejected.
func stateWrites() []badRequest {
	put := func(key, body string, headers ...string) string {
		return requestOf("PUT", "/api/objects/target/state"+key, body, headers...)
	}
	all := each("value", []string{
		"", "x", "{", "[1,]", "nul", "1 2", `"a`, "NaN", "1e400", "-", "01", "\xff", "\"\xff\"", "{}x",
		strings.Repeat("[", 200) + strings.Repeat("]", 200), `{"a":`, "\x00",
	}, func(text string) badRequest { return bad("", put("?key=k", text, typeJSON), 400, "bad_json") })
	all = append(all, each("value", []string{"1e300", "[1,9.1e15]", `{"a":{"b":-1e20}}`}, func(text string) badRequest {
		return bad("", put("?key=k", text, typeJSON), 422, "bad_value")
	})...)
	return append(all,
		bad("a value without a key", put("", "1", typeJSON), 400, "bad_parameter"),
		bad("an empty key", put("?key=", "1", typeJSON), 400, "bad_key"),
		bad("a key of 513 bytes", put("?key="+strings.Repeat("k", 513), "1", typeJSON), 413, "key_limit"),
		bad("a key that is not UTF-8", put("?key=%ff", "1", typeJSON), 400, "bad_query"),
		bad("a value above 256 KiB", put("?key=k", `"`+strings.Repeat("x", 256<<10)+`"`, typeJSON), 413, "value_limit"),
		bad("a value above 8 MiB", put("?key=k", strings.Repeat(" ", 8<<20+1), typeJSON), 413, "too_large"),
		bad("a value that is a form", put("?key=k", end, typeMultipart), 415, "unsupported_content_type"),
		bad("a value that is an image", put("?key=k", "1", "Content-Type: image/png"), 415, "unsupported_content_type"),
		bad("a compressed value", put("?key=k", "1", "Content-Encoding: gzip"), 415, "unsupported_content_encoding"),
		bad("a value with an unknown parameter", put("?key=k&prefix=x", "1"), 400, "unknown_parameter"),
		bad("a value from another site", put("?key=k", "1", "Origin: null"), 403, "cross_origin"),
		bad("a value for a missing object", requestOf("PUT", "/api/objects/absent/state?key=k", "1"), 404, "not_found"),
		bad("a value for an unknown station", requestOf("PUT", "/api/objects/target@elsewhere/state?key=k", "1"), 404, "no_such_station"),
		bad("a value with a malformed If-Match", put("?key=k", "1", "If-Match: a, b"), 400, "bad_if_match"),
		bad("If-Match on a missing key", put("?key=absent", "1", "If-Match: *"), 412, "precondition_failed"),
		bad("a stale If-Match on a key", put("?key=touched", "1", "If-Match: "+strings.Repeat("0", 64)), 412, "precondition_failed"),
		bad("a value by POST", requestOf("POST", "/api/objects/target/state?key=k", "1"), 405, "method_not_allowed"),
		bad("a deletion of all keys", requestOf("DELETE", "/api/objects/target/state", ""), 400, "bad_parameter"),
		bad("a deletion of keys by prefix", requestOf("DELETE", "/api/objects/target/state?key=k&prefix=t", ""), 400, "unknown_parameter"),
		bad("a deletion of a missing key", requestOf("DELETE", "/api/objects/target/state?key=absent", ""), 404, "no_such_key"),
		bad("a deletion of a key from another site",
			requestOf("DELETE", "/api/objects/target/state?key=touched", "", "Origin: http://evil.example"), 403, "cross_origin"),
		cutShort(bad("a value shorter than its Content-Length", put("?key=k", "1", "Content-Length: 10"), 400, "bad_body")),
	)
}

// fileChanges returns requests with invalid file names, and file changes that must be rejected.
func fileChanges() []badRequest {
	put := func(name, body string, headers ...string) string {
		return requestOf("PUT", "/api/objects/album/files/"+name, body, headers...)
	}
	names := []string{
		"", ".", "..", "%2f", "a%2f", "a%2f%2fb", "%2fetc%2fpasswd", "..%2ff", "..%2f..%2f..%2fetc%2fpasswd", "a%5cb", "..%5cf",
		"/etc/passwd", "../f", "a/../f", "f%00", "%00", "f%00.png", "f%0d%0aX-Evil:1", "f%0a", "%7f", strings.Repeat("n", 1025),
		strings.Repeat("%2e%2e%2f", 100),
	}
	all := each("file to put", names, func(text string) badRequest { return bad("", put(text, "x"), 400, "bad_file_name") })
	all = append(all, each("file to get", names, func(text string) badRequest {
		return bad("", getOf("/api/objects/album/files/"+text), 400, "bad_file_name")
	})...)
	all = append(all, each("file to delete", names, func(text string) badRequest {
		return bad("", requestOf("DELETE", "/api/objects/album/files/"+text, ""), 400, "bad_file_name")
	})...)
	all = append(all, each("type of a file", []string{
		"x", "/", "text/", "text/plain; =", "a/b, c/d", "multipart/form-data; boundary=b",
	}, func(text string) badRequest {
		return bad("", put("f", "x", "Content-Type: "+text), 415, "unsupported_content_type")
	})...)
	all = append(all, each("If-Match of a file", []string{`"a", "b"`, "", ","}, func(text string) badRequest {
		return bad("", put("f", "x", "If-Match: "+text), 400, "bad_if_match")
	})...)
	return append(all,
		bad("a file name that is not UTF-8", put("%ff", "x"), 400, "bad_file_name"),
		bad("a missing file", getOf("/api/objects/album/files/absent"), 404, "no_such_file"),
		bad("a deletion of a missing file", requestOf("DELETE", "/api/objects/album/files/absent", ""), 404, "no_such_file"),
		bad("a stale If-Match on a file", put("f", "x", "If-Match: "+strings.Repeat("0", 64)), 412, "precondition_failed"),
		bad("If-Match on a missing file", put("absent", "x", "If-Match: *"), 412, "precondition_failed"),
		bad("If-None-Match on an existing file", put("f", "x", "If-None-Match: *"), 412, "precondition_failed"),
		bad("If-None-Match with an ETag", put("f", "x", "If-None-Match: \"x\""), 400, "bad_if_match"),
		bad("a partial upload", put("f", "x", "Content-Range: bytes 0-0/10"), 400, "bad_body"),
		bad("a compressed file", put("f", "x", "Content-Encoding: gzip"), 415, "unsupported_content_encoding"),
		bad("a file from another site", put("f", "x", "Origin: http://evil.example"), 403, "cross_origin"),
		bad("a deletion of a file from another site",
			requestOf("DELETE", "/api/objects/album/files/f", "", "Sec-Fetch-Site: cross-site"), 403, "cross_origin"),
		bad("a file of a missing object", requestOf("PUT", "/api/objects/absent/files/f", "x"), 404, "not_found"),
		bad("a file of an unknown station", requestOf("PUT", "/api/objects/album@elsewhere/files/f", "x"), 404, "no_such_station"),
		bad("a file by POST", requestOf("POST", "/api/objects/album/files/f", "x"), 405, "method_not_allowed"),
		bad("a file with state=true", put("f?state=true", "x"), 400, "unknown_parameter"),
		bad("a file with an unknown parameter", put("f?x=1", "x"), 400, "unknown_parameter"),
		bad("a file list with a limit of 0", getOf("/api/objects/album/files?limit=0"), 400, "bad_parameter"),
		bad("a file list with a bad cursor", getOf("/api/objects/album/files?cursor=!"), 400, "bad_cursor"),
		bad("a deletion of all files", requestOf("DELETE", "/api/objects/album/files", ""), 405, "method_not_allowed"),
		bad("a range outside a file", getOf("/api/objects/album/files/f", "Range: bytes=10-"), 416, "bad_range"),
		bad("the status with an unknown parameter", getOf("/api/objects/album/status?x=1"), 400, "unknown_parameter"),
		bad("a POST to the status", requestOf("POST", "/api/objects/album/status", ""), 405, "method_not_allowed"),
		cutShort(bad("a file shorter than its Content-Length", put("g", "x", "Content-Length: 10"), 400, "bad_body")),
		cutShort(bad("a file whose chunks end early", put("g", chunk("x"), "Transfer-Encoding: chunked"), 400, "bad_body")),
		badRequest{Name: "an HTML file", Text: getOf("/api/objects/album/files/evil.html"), Status: 200, Header: attachment("evil.html")},
		badRequest{Name: "an SVG file", Text: getOf("/api/objects/album/files/evil.svg"), Status: 200, Header: attachment("evil.svg")},
	)
}

// attachment returns the headers that keep a browser from running an uploaded file.
func attachment(name string) map[string]string {
	return map[string]string{
		"Content-Disposition":    "attachment; filename=" + name,
		"X-Content-Type-Options": "nosniff",
		"Content-Security-Policy": "sandbox allow-forms allow-scripts allow-downloads allow-modals allow-popups " +
			"allow-popups-to-escape-sandbox",
	}
}

// logQueries returns requests with invalid log filters.
func logQueries() []badRequest {
	return byCode("log", map[string][]string{
		"bad_parameter": {
			"since=x", "since=", "until=yesterday", "since=2026-13-01T00:00:00Z", "since=2026-02-30T00:00:00Z", "since=-1", "since=NaN",
			"since=1e400", "until=Inf", "since=2026-01-01", "until=99999999999999999999",
		},
		"unknown_parameter": {"entry_id=x", "timestamp=1", "message=x"},
		"bad_field":         {manyFields()},
	}, func(code, text string) badRequest {
		return bad("", getOf("/api/objects/target/logs?"+text), 400, code)
	})
}

func manyFields() string {
	var b strings.Builder
	for i := range 26 * 26 {
		b.WriteString("&x" + string(rune('a'+i%26)) + string(rune('a'+i/26)) + "=1")
	}
	return b.String()
}

// ranges returns range and conditional requests for a ten-byte file.
func ranges() []badRequest {
	all := each("Range", []string{
		"bytes=10-", "bytes=10-20", "bytes=100-", "bytes=9223372036854775807-", "bytes=9223372036854775808-", "bytes=-0", "Bytes= 10-",
	},
		func(text string) badRequest {
			return bad("", getOf("/objects/album", "Range: "+text), 416, "bad_range")
		})
	all = append(all, each("Range", []string{
		"items=0-1", "lines=0-1", "bytes=5-4", "bytes=a-b", "bytes=-", "bytes=--1", "bytes=1-2-3", "bytes=0x0-1", "bytes", "bytes:0-1",
		"0-1", "=0-1", "",
	}, func(text string) badRequest {
		return fine("", getOf("/objects/album", "Range: "+text), 200)
	})...)
	all = append(all, each("several ranges", []string{
		"bytes=0-1,2-3", "bytes=0-,0-,0-,0-", "bytes=,", "bytes=10-,20-", "bytes=x,y",
	}, func(text string) badRequest {
		return fine("", getOf("/objects/album", "Range: "+text), 200)
	})...)
	return append(all,
		fine("a range with a failing If-Range", getOf("/objects/album", "Range: bytes=10-", "If-Range: \"x\""), 200),
		fine("a range whose end overflows", getOf("/objects/album", "Range: BYTES=0-18446744073709551616"), 206),
		fine("a range in the file", getOf("/objects/album", "Range: bytes=9-"), 206),
		fine("a suffix range longer than the file", getOf("/objects/album", "Range: bytes=-20"), 206),
		bad("a failing If-Match", getOf("/objects/album", "If-Match: \"x\""), 412, "precondition_failed"),
		bad("an old date", getOf("/objects/album", "If-Unmodified-Since: Mon, 01 Jan 2001 00:00:00 GMT"), 412, "precondition_failed"),
		fine("a malformed If-Unmodified-Since", getOf("/objects/album", "If-Unmodified-Since: yesterday"), 200),
		fine("a malformed If-None-Match", getOf("/objects/album", "If-None-Match: x"), 200),
		fine("unsatisfiable Accept headers",
			getOf("/objects/album", "Accept: x/y", "Accept-Encoding: x, identity;q=0", "Accept-Language: x", "Accept-Charset: x"), 200),
		fine("a malformed If-Modified-Since", getOf("/objects/album", "If-Modified-Since: yesterday"), 200),
	)
}

// files returns requests for uploaded files that contain scripts.
func files() []badRequest {
	var all []badRequest
	for _, name := range []string{"evil.svg", "evil.html"} {
		all = append(all, badRequest{Name: name, Text: getOf("/objects/album?name=" + name), Status: 200, Header: attachment(name)})
	}
	return all
}

// stations returns invalid requests to the station's own endpoints.
func stations() []badRequest {
	var all []badRequest
	for _, path := range []string{"/metrics", "/api/cluster/info", "/api/cluster/stations", "/health", "/health/ready"} {
		all = append(all, byCode(path+" with", map[string][]string{
			"unknown_parameter": {"x=1", "=1", "limit=1", "source=true", "prefix=a&x", "a;b=1", "%00=1", strings.Repeat("x", 1000) + "=1"},
			"bad_query":         {"%", "a=%ff", "%zz=1", "a=1&b=%u0041"},
		}, func(code, text string) badRequest { return bad("", getOf(path+"?"+text), 400, code) })...)
		for _, method := range []string{"POST", "PUT", "PATCH", "DELETE", "PROPFIND"} {
			all = append(all, bad(method+" "+path, requestOf(method, path, `{"x":1}`, typeJSON), 405, "method_not_allowed"))
		}
		foreign := bad("another site's POST to "+path, requestOf("POST", path, "x", "Origin: http://evil.example"), 403, "cross_origin")
		if strings.HasPrefix(path, "/health") { // open to cross-site requests
			foreign.Status, foreign.Code = 405, "method_not_allowed"
		}
		all = append(all, foreign,
			bad("10,001 fields for "+path, getOf(path+"?"+strings.Repeat("a&", 10_001)), 413, "too_large"),
			bad("a foreign Host with a body for "+path, requestOf("GET", path, "x", "Host: evil.example"), 403, "unknown_host"),
			bad("a path under "+path, getOf(path+"/x"), 404, "no_such_path"),
			plain("two Content-Length headers for "+path, requestOf("GET", path, "x", "Content-Length: 1", "Content-Length: 2"), 400),
			fine("a body for "+path, requestOf("GET", path, strings.Repeat("x", 1000), typeJSON), 200),
			fine("a body for "+path+" that never arrives", requestOf("GET", path, "", "Content-Length: 9000000"), 200),
		)
	}
	all = append(all, each("a cluster route without an alias", []string{
		"heartbeat", "replicate", "replicate_file", "append_log", "import", "register", "info/", "migrate/x", "",
	}, func(text string) badRequest {
		return bad("", requestOf("POST", "/cluster/"+text, "{}", typeJSON), 404, "no_such_path")
	})...)
	move := func(status int, code string) func(string) badRequest {
		return func(text string) badRequest {
			return bad("", requestOf("POST", "/api/cluster/move", text, typeJSON), status, code)
		}
	}
	all = append(all, each("move", []string{"{", "\xff", strings.Repeat("[", 100_000)}, move(400, "bad_json"))...)
	all = append(all, each("move", []string{
		"", "{}", "null", `{"object_id":"../x","to_station":"station1"}`,
	}, move(400, "bad_object_id"))...)
	all = append(all, each("move", []string{`{"object_id":"target","to_station":"elsewhere"}`}, move(409, "no_cluster"))...)
	return append(all,
		bad("a move from another site", requestOf("POST", "/api/cluster/move", "{}", "Origin: null"), 403, "cross_origin"),
		bad("a move with a parameter", requestOf("POST", "/api/cluster/move?object_id=target", "{}"), 400, "unknown_parameter"),
		bad("a move by GET", getOf("/api/cluster/move"), 405, "method_not_allowed"),
		bad("metrics in HTTP/1.0", "GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n", 403, "operators_only"),
	)
}

// streams returns change stream requests that must be rejected.
func streams() []badRequest {
	all := byCode("changes", map[string][]string{
		"bad_parameter":     {"logs=1", "level=INFO", "q=x", "logs=true&level=LOUD", "logs=true&level=", "logs=true&level=INFO,"},
		"bad_object_id":     {"object=", "object=a,", "object=..", "object=a@b"},
		"bad_cursor":        {"cursor=x", "cursor=%00", "cursor=..", "cursor=" + strings.Repeat("A", 4096)},
		"unknown_parameter": {"logs=true&entry_id=x", "logs=true&timestamp=1", "logs=true&since=1"},
		"bad_field":         {"logs=true&" + manyFields()},
	}, func(code, text string) badRequest {
		return bad("", getOf("/api/changes?"+text), 400, code)
	})
	all = append(all, each("Last-Event-ID", []string{
		"x", "0", "-1", "station1.1.1", "\xff", strings.Repeat("A", 4096),
	}, func(text string) badRequest {
		return bad("", getOf("/api/changes", "Last-Event-ID: "+text), 400, "bad_cursor")
	})...)
	return append(all,
		bad("changes by POST", requestOf("POST", "/api/changes", "x"), 405, "method_not_allowed"),
		bad("changes for another site", getOf("/api/changes", "Origin: http://evil.example"), 403, "cross_origin"),
		bad("changes for a cross-site page", getOf("/api/changes", "Sec-Fetch-Site: cross-site"), 403, "cross_origin"),
	)
}

// archives returns backups and restores that must be rejected.
func archives() []badRequest {
	put := func(body string, headers ...string) string { return requestOf("PUT", "/api/restore", body, headers...) }
	zeros := strings.Repeat("\x00", 1024)
	all := each("archive", []string{
		"", "x", "\x00", zeros, zeros[:512], strings.Repeat("\xff", 1024), strings.Repeat("x", 100_000), "PK\x03\x04" + zeros,
		"\x1f\x8b\x08\x00" + zeros, "function GET() end", "{}",
	}, func(text string) badRequest { return bad("", put(text), 400, "bad_backup") })
	for _, h := range []tar.Header{
		{Name: "../../etc/passwd"}, {Name: "/etc/passwd"}, {Name: "files/../../x"}, {Name: "source.lua"}, {Name: "object.tsv"},
		{Name: "end.tsv"}, {Name: "x"}, {Name: strings.Repeat("n/", 2000)},
		{Name: "lib/../x.lua"}, {Name: "lib//etc/x.lua"}, {Name: "lib/x.lua"}, {Name: "lib/.x.lua"},
		{Name: "lib/x.lua", Typeflag: tar.TypeSymlink, Linkname: "/etc/passwd"},
		{Name: "x", Typeflag: tar.TypeSymlink, Linkname: "/etc/passwd"}, {Name: "x", Typeflag: tar.TypeLink, Linkname: "../target.lua"},
		{Name: "x", Typeflag: tar.TypeChar}, {Name: "x", Typeflag: tar.TypeBlock}, {Name: "x", Typeflag: tar.TypeFifo},
		{Name: "x/", Typeflag: tar.TypeDir},
	} {
		all = append(all, bad("an archive of "+short(h.Name)+" of type "+short(string(h.Typeflag)), put(tarOf(h, "")), 400, "bad_backup"),
			bad("half an archive of "+short(h.Name)+" of type "+short(string(h.Typeflag)), put(tarOf(h, "")[:300]), 400, "bad_backup"))
	}
	all = append(all, each("type of an archive", []string{
		"text/plain", "application/json", "application/zip", "application/gzip", "x", "multipart/form-data; boundary=b",
		"application/x-tar, text/html",
	}, func(text string) badRequest {
		return bad("", put(zeros, "Content-Type: "+text), 415, "unsupported_content_type")
	})...)
	all = append(all, byCode("backup", map[string][]string{
		"unknown_parameter": {"x=1", "limit=1", "prefix=a", "key=touched", "import=true", "source=true", "file=f", "version=1"},
		"bad_query":         {"%", "a=%ff"},
	}, func(code, text string) badRequest {
		return bad("", getOf("/api/backup/target?"+text), 400, code)
	})...)
	all = append(all, byCode("restore", map[string][]string{
		"unknown_parameter": {"x=1", "source=true", "backup_id=x"},
		"bad_object_id":     {"as=..%2fmade", "object=..%2fmade", "as=made@elsewhere", "object=*", "object=a:*b"},
		"bad_parameter":     {"as=", "object=", "object=a:*&as=made"},
	}, func(code, text string) badRequest {
		return bad("", requestOf("PUT", "/api/restore?"+text, zeros), 400, code)
	})...)
	for _, method := range []string{"POST", "PUT", "PATCH", "DELETE"} {
		all = append(all, bad(method+" of a backup", requestOf(method, "/api/backup/target", zeros), 405, "method_not_allowed"))
	}
	for _, method := range []string{"GET", "PATCH", "DELETE"} {
		all = append(all, bad(method+" of a restore", requestOf(method, "/api/restore", zeros), 405, "method_not_allowed"))
	}
	return append(all,
		bad("a backup of a missing object", getOf("/api/backup/absent"), 404, "not_found"),
		bad("a backup with a bad ID", getOf("/api/backup/..%2ftarget"), 400, "bad_object_id"),
		bad("a backup of a replica", getOf("/api/backup/target@elsewhere"), 400, "bad_object_id"),
		bad("a backup in HTTP/1.0", "GET /api/backup/target HTTP/1.0\r\nHost: localhost\r\n\r\n", 403, "operators_only"),
		bad("a backup from a foreign Host", getOf("/api/backup/target", "Host: evil.example"), 403, "unknown_host"),
		bad("a restore from another site", put(zeros, "Origin: http://evil.example"), 403, "cross_origin"),
		bad("a compressed backup", put(zeros, "Content-Encoding: gzip"), 415, "unsupported_content_encoding"),
		bad("a restore with malformed chunks", put("x\r\n", "Transfer-Encoding: chunked"), 400, "bad_body"),
		cutShort(bad("a restore shorter than its Content-Length", put(zeros[:100], "Content-Length: 1024"), 400, "bad_body")),
		cutShort(bad("a restore whose chunks end early", put(chunk(zeros[:100]), "Transfer-Encoding: chunked"), 400, "bad_body")),
	)
}

// tarOf returns an archive with one entry. It ignores errors, because it writes to memory.
func tarOf(h tar.Header, content string) string {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	h.Size, h.Mode = int64(len(content)), 0o600
	_ = w.WriteHeader(&h)
	_, _ = w.Write([]byte(content))
	_ = w.Close()
	return b.String()
}
