package api

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/sdk/storage"
)

// TestDownloadFile checks that the API serves a file as a script would: content that a browser could run becomes a sandboxed download.
func TestDownloadFile(t *testing.T) {
	s := open(t, "a.lua", echo)
	const content = "<script>1</script>"
	hash := storage.Hash([]byte(content))
	for _, c := range []struct{ name, media, as, attachment, policy string }{
		{"evil.svg", "image/svg+xml", "image/svg+xml", "attachment; filename=evil.svg", sandbox[0]},
		{"evil.html", "text/html", "text/html", "attachment; filename=evil.html", sandbox[0]},
		{"app/evil.html", "text/html", "text/html", "attachment; filename=evil.html", sandbox[0]},
		{"evil.xml", "application/xml", "application/xml", "attachment; filename=evil.xml", sandbox[0]},
		{"a.png", "image/png", "image/png", "", ""},
		{"none.png", formType, "application/octet-stream", "attachment; filename=none.png", ""},
		{"a b.txt", "text/plain; charset=utf-8", "text/plain; charset=utf-8", `attachment; filename="a b.txt"`, ""},
	} {
		target := "/api/objects/a/files/" + strings.ReplaceAll(c.name, " ", "%20")
		s.do("PUT", target, content, "Content-Type: "+c.media)
		for _, method := range []string{"GET", "HEAD"} {
			got := s.do(method, target, "")
			want := []string{c.as, c.attachment, c.policy, "nosniff", `"` + hash + `"`, "bytes", itoa(len(content))}
			var have []string
			for _, name := range []string{
				"Content-Type", "Content-Disposition", "Content-Security-Policy", "X-Content-Type-Options",
				"Etag", "Accept-Ranges", "Content-Length",
			} {
				have = append(have, got.Header.Get(name))
			}
			if d := cmp.Diff(want, have); got.StatusCode != 200 || d != "" || (got.body == "") != (method == "HEAD") {
				t.Errorf("%s %s: %d %q (-want +got):\n%s", method, c.name, got.StatusCode, got.body, d)
			}
		}
	}
	for _, c := range []struct {
		header string
		status int
		body   string
	}{
		{"Range: bytes=1-6", 206, "script"}, {"Range: bytes=-9", 206, "</script>"}, {"Range: bytes=0-1,3-4", 200, content},
		{`If-None-Match: "` + hash + `"`, 304, ""}, {`If-Match: "` + hash + `"`, 200, content},
	} {
		s.do("GET", "/api/objects/a/files/a.png", "", c.header).want(t, c.status, c.body)
	}
	s.do("GET", "/api/objects/a/files/a.png", "", "Range: bytes=18-").wantError(t, 416, "bad_range")
	s.do("GET", "/api/objects/a/files/a.png", "", `If-Match: "x"`).wantError(t, 412, "precondition_failed")
	s.do("GET", "/api/objects/a/files/none", "").wantError(t, 404, "no_such_file")
	s.do("GET", "/api/objects/a/files/", "").wantError(t, 400, "bad_file_name")
	s.do("GET", "/api/objects/a/files/x/../../y", "").wantError(t, 400, "bad_file_name")
	s.wantCalls("a", 0)
}

// TestPutFile checks that an upload is stored exactly as sent, or not at all.
func TestPutFile(t *testing.T) {
	s := open(t, "a.lua", echo)
	put := func(body string, header ...string) response {
		return s.do("PUT", "/api/objects/a/files/f", body, header...)
	}
	status := 201
	for header, media := range map[string]string{
		"Content-Type: text/plain; charset=latin1": "text/plain; charset=latin1", "Content-Type: application/json": "application/json",
		"Content-Type: application/x-www-form-urlencoded": "application/octet-stream", "X-None: 1": "application/octet-stream",
	} {
		body := "{\"a\": \xff"
		if got := put(body, header); got.StatusCode != status || got.Header.Get("ETag") != `"`+storage.Hash([]byte(body))+`"` {
			t.Errorf("%s: %d %s", header, got.StatusCode, got.body)
		}
		if got := s.do("GET", "/api/objects/a/files/f", ""); got.body != body || got.Header.Get("Content-Type") != media {
			t.Errorf("%s: downloaded as %q %q", header, got.Header.Get("Content-Type"), got.body)
		}
		status = 200 // later uploads replace the file
	}
	before := s.do("GET", "/api/objects/a/files", "").body
	for _, c := range []struct {
		header string
		status int
		code   string
	}{
		{multiPart, 415, "unsupported_content_type"}, {"Content-Type: text", 415, "unsupported_content_type"},
		{"Content-Type: a/b\xff", 415, "unsupported_content_type"},
		{"Content-Encoding: gzip", 415, "unsupported_content_encoding"}, {"Content-Range: bytes 0-1/9", 400, "bad_body"},
		{`If-None-Match: "x"`, 400, "bad_if_match"}, {`If-Match: "x", "y"`, 400, "bad_if_match"}, {`If-Match: "*"`, 400, "bad_if_match"},
		{`If-Match: "x"`, 412, "precondition_failed"}, {"If-None-Match: *", 412, "precondition_failed"},
		{"Content-Length: 100", 400, "bad_body"}, {"Transfer-Encoding: chunked", 400, "bad_body"},
	} {
		put("no", c.header).wantError(t, c.status, c.code)
	}
	s.do("PUT", "/api/objects/none/files/f", "x").wantError(t, 404, "not_found")
	s.do("DELETE", "/api/objects/a/files/none", "").wantError(t, 404, "no_such_file")
	s.do("DELETE", "/api/objects/a/files/f", "", `If-Match: "x"`).wantError(t, 412, "precondition_failed")
	if after := s.do("GET", "/api/objects/a/files", "").body; after != before {
		t.Errorf("refused requests changed the files from %s to %s", before, after)
	}
	s.do("DELETE", "/api/objects/a/files/f", "", "If-Match: *").want(t, 200,
		`{"status":"ok","message":"Deleted the file","object_id":"a","name":"f"}`)
	s.do("GET", "/api/objects/a/files", "").want(t, 200, `{"status":"ok","object_id":"a","files":[],"count":0}`)
	s.wantCalls("a", 0)
}

// TestPutState checks that a value is parsed as JSON unless the request has an incompatible Content-Type.
func TestPutState(t *testing.T) {
	s := open(t, "a.lua", echo)
	put := func(body string, header ...string) response {
		return s.do("PUT", "/api/objects/a/state?key=k%20", body, header...)
	}
	for i, header := range []string{
		"X: 1", asJSON, "Content-Type: text/plain", "Content-Type: " + formType, "Content-Type: application/ld+json",
	} {
		value := `"a=1&` + itoa(i) + `"`
		put(value, header).want(t, 200, `{"status":"ok","message":"Set the key","object_id":"a","key":"k "}`)
		s.do("GET", "/api/objects/a/state", "").want(t, 200, `{"status":"ok","object_id":"a","state":{"k ":`+value+`}}`)
	}
	before := s.do("GET", "/api/objects/a/state", "").body
	put("1", multiPart).wantError(t, 415, "unsupported_content_type")
	put("1", "Content-Type: image/png").wantError(t, 415, "unsupported_content_type")
	put("1", "Content-Encoding: gzip").wantError(t, 415, "unsupported_content_encoding")
	put(strings.Repeat(" ", maxBody+1)).wantError(t, 413, "too_large")
	put("{").wantError(t, 400, "bad_json")
	put("1", `If-None-Match: "x"`).wantError(t, 400, "bad_if_match")
	s.do("DELETE", "/api/objects/a/state?key=k%20", "", "If-None-Match: *").wantError(t, 400, "bad_if_match")
	if after := s.do("GET", "/api/objects/a/state", "").body; after != before {
		t.Errorf("refused requests changed the state from %s to %s", before, after)
	}
	s.do("DELETE", "/api/objects/a/state?key=k%20", "").want(t, 200,
		`{"status":"ok","message":"Deleted the key","object_id":"a","key":"k "}`)
	s.do("GET", "/api/objects/a/state?key=k%20", "").wantError(t, 404, "no_such_key")
	s.wantCalls("a", 0)
}

// TestStateIfMatch checks that a conditional write never overwrites a value that the client has not read.
func TestStateIfMatch(t *testing.T) {
	s := open(t, "a.lua", echo)
	const key = "/api/objects/a/state?key=k"
	tag := func(a response) string { return a.Header.Get("ETag") }
	s.do("PUT", key, "1", "If-Match: *").wantError(t, 412, "precondition_failed")
	first := tag(s.do("PUT", key, ` { "n" : 1.0 } `, "If-None-Match: *"))
	read := s.do("GET", key, "")
	read.want(t, 200, `{"status":"ok","object_id":"a","state":{"k":{"n":1}}}`)
	if first == "" || tag(read) != first {
		t.Errorf("the ETag is %s and then %s", first, tag(read))
	}
	s.do("GET", key, "", "If-None-Match: "+first).want(t, 304, "")
	s.do("PUT", key, "2", "If-None-Match: *").wantError(t, 412, "precondition_failed")
	second := tag(s.do("PUT", key, "2", "If-Match: "+first))
	s.do("PUT", key, "3", "If-Match: "+first).wantError(t, 412, "precondition_failed")
	s.do("DELETE", key, "", "If-Match: "+first).wantError(t, 412, "precondition_failed")
	s.do("PUT", key, "3", `If-Match: "x", "y"`).wantError(t, 400, "bad_if_match")
	if now := s.do("GET", key, "", "If-None-Match: "+first); tag(now) != second {
		t.Errorf("the ETag is %s, want %s: %s", tag(now), second, now.body)
	}
	if all := s.do("GET", "/api/objects/a/state", ""); tag(all) != "" {
		t.Errorf("the whole state has the ETag %s, want none", tag(all))
	}
	s.do("DELETE", key, "", "If-Match: "+second).want(t, 200, `{"status":"ok","message":"Deleted the key","object_id":"a","key":"k"}`)
	s.do("DELETE", key, "", "If-Match: "+second).wantError(t, 404, "no_such_key")
}

// TestStateInPages checks paging through state in descending order and in groups.
func TestStateInPages(t *testing.T) {
	s := open(t, "a.lua", echo)
	for _, key := range []string{"cart:1", "cart:2", "order:a:1", "order:a:2", "order:b", "total"} {
		s.do("PUT", "/api/objects/a/state?key="+key, "1")
	}
	for _, c := range []struct{ query, state string }{
		{"order=desc&limit=2", `{"total":1,"order:b":1},"next_cursor":"b3JkZXI6Yg"`},
		{"order=desc&limit=2&cursor=b3JkZXI6Yg", `{"order:a:2":1,"order:a:1":1},"next_cursor":"b3JkZXI6YTox"`},
		{"order=desc&prefix=cart:", `{"cart:2":1,"cart:1":1}`},
		{"delimiter=:", `{"total":1},"groups":[{"prefix":"cart:","count":2},{"prefix":"order:","count":3}]`},
		{"delimiter=:&limit=1", `{},"groups":[{"prefix":"cart:","count":2}],"next_cursor":"Y2FydDo"`},
		{"delimiter=:&limit=1&cursor=Y2FydDo", `{},"groups":[{"prefix":"order:","count":3}],"next_cursor":"b3JkZXI6"`},
		{"delimiter=:&order=desc&cursor=b3JkZXI6", `{},"groups":[{"prefix":"cart:","count":2}]`},
		{"delimiter=:&order=desc&cursor=b3JkZXI6YTox", `{},"groups":[{"prefix":"cart:","count":2}]`}, // a cursor from a list without groups
		{"delimiter=:&prefix=order:", `{"order:b":1},"groups":[{"prefix":"order:a:","count":2}]`},
		{"delimiter=:&prefix=none", `{},"groups":[]`},
	} {
		s.do("GET", "/api/objects/a/state?"+c.query, "").want(t, 200, `{"status":"ok","object_id":"a","state":`+c.state+`}`)
	}
	for _, query := range []string{"order=newest", "key=total&order=desc", "key=total&delimiter=:"} {
		s.do("GET", "/api/objects/a/state?"+query, "").wantError(t, 400, "bad_parameter")
	}
}

// TestFilesInPages checks listing files by folder and in newest-first order, both as a single page and with one file per page.
func TestFilesInPages(t *testing.T) {
	s := open(t, "a.lua", echo)
	for _, name := range []string{"b/x/1", "c", "b/2", "a", "b0"} {
		s.do("PUT", "/api/objects/a/files/"+name, "x")
	}
	list := func(query string) (names []string, cursor string) {
		var page struct {
			Files  []struct{ Name string }
			Groups []struct {
				Prefix      string
				Count, Size int
			}
			Cursor string `json:"next_cursor"`
		}
		must(t, json.Unmarshal([]byte(s.do("GET", "/api/objects/a/files?"+query, "").body), &page))
		for _, f := range page.Files {
			names = append(names, f.Name)
		}
		for _, g := range page.Groups {
			names = append(names, fmt.Sprintf("%s:%d,%d", g.Prefix, g.Count, g.Size))
		}
		return names, page.Cursor
	}
	for _, c := range []struct{ query, want, oneByOne string }{
		{"", "a b/2 b/x/1 b0 c", "a b/2 b/x/1 b0 c"},
		{"&order=newest", "b0 a b/2 c b/x/1", "b0 a b/2 c b/x/1"},
		{"&order=name&delimiter=/", "a b0 c b/:2,2", "a b/:2,2 b0 c"},
		{"&order=newest&delimiter=/", "b0 a c b/:2,2", "b0 a b/:2,2 c"},
		{"&delimiter=/&prefix=b/", "b/2 b/x/:1,1", "b/2 b/x/:1,1"},
	} {
		if all, _ := list(c.query); strings.Join(all, " ") != c.want {
			t.Errorf("%q: got %s, want %s", c.query, all, c.want)
		}
		found, cursor := list(c.query + "&limit=1")
		for cursor != "" {
			var next []string
			next, cursor = list(c.query + "&limit=1&cursor=" + cursor)
			found = append(found, next...)
		}
		if strings.Join(found, " ") != c.oneByOne {
			t.Errorf("%q with limit=1: got %s, want %s", c.query, found, c.oneByOne)
		}
	}
	s.do("GET", "/api/objects/a/files?order=desc", "").wantError(t, 400, "bad_parameter")
}

// TestRequestIDOfChanges checks that an operator's changes are logged with their request IDs.
func TestRequestIDOfChanges(t *testing.T) {
	s := open(t, "a.lua", echo)
	s.do("PUT", "/api/objects/a/files/f", "x", "X-Request-Id: op1")
	s.do("PUT", "/api/objects/a/state?key=k", "1", "X-Request-Id: op2")
	s.do("DELETE", "/api/objects/a/state?key=k", "", "X-Request-Id: op3")
	s.do("DELETE", "/api/objects/a/files/f", "", "X-Request-Id: op4")
	log := s.do("GET", "/api/objects/a/logs?order=asc", "").body
	for i := range 4 {
		if !strings.Contains(log, `"request_id":"op`+itoa(i+1)+`"`) {
			t.Errorf("the log lacks the change %d: %s", i+1, log)
		}
	}
}
