package api

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/dbbasic/station/sdk/storage"
)

// formPart returns one part of a form with the boundary B.
func formPart(disposition, contentType, content string) string {
	head := "--B\r\nContent-Disposition: form-data; " + disposition + "\r\n"
	if contentType != "" {
		head += "Content-Type: " + contentType + "\r\n"
	}
	return head + "\r\n" + content + "\r\n"
}

const (
	formEnd   = "--B--\r\n"
	multiPart = "Content-Type: multipart/form-data; boundary=B"
)

// TestUploads checks that a form's files are streamed to storage and its fields are passed to the call.
func TestUploads(t *testing.T) {
	s := open(t, "a.lua", echo)
	form := formPart(`name="f"`, "", "1") +
		formPart(`name="doc"; filename="C:\\dir\\ü.txt"`, "text/plain; charset=x", "one\r\n--b") +
		formPart(`name="none"; filename=""`, "application/octet-stream", "") +
		formPart(`name="doc"; filename="/x/y"`, "", "") +
		formPart(`name="f"`, "", "2") +
		formPart(`name="u"; filename=""`, "", "x") +
		formPart("name=\"\xfc\"; filename=\"\xe9.pdf\"", "application/pdf; name=my \xe9.pdf", "x") +
		formPart(`name="u"; filename="x"`, "pdf", "x") +
		formEnd + "epilogue"
	got := s.do("POST", "/objects/a", form, multiPart).echoed(t)
	want := echoed{Form: map[string][]string{"f": {"1", "2"}}, Uploads: []upload{
		{"doc", "ü.txt", "text/plain; charset=x", "one\r\n--b"}, {"doc", "y", "", ""}, {"u", "", "", "x"},
		{"ü", "é.pdf", "application/pdf", "x"}, {"u", "x", "", "x"},
	}}
	if diff := cmp.Diff(want, echoed{Form: got.Form, Uploads: got.Uploads}); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// TestPartNames checks that unnamed parts are skipped and malformed names are parsed leniently.
func TestPartNames(t *testing.T) {
	s := open(t, "a.lua", echo)
	part := func(headers, content string) string { return "--B\r\n" + headers + "\r\n" + content + "\r\n" }
	const disposition = "Content-Disposition: "
	for headers, want := range map[string]echoed{
		"":                                {},
		"Content-Type: text/plain\r\n":    {},
		disposition + "\r\n":              {},
		disposition + "form-data\r\n":     {},
		disposition + "inline; name=\r\n": {},
		disposition + "form-data; filename=x\r\n":                               {},
		disposition + "attachment; name=\"a\"\r\n":                              {Form: map[string][]string{"a": {"1"}}},
		disposition + "form-data; name=a b\r\n":                                 {Form: map[string][]string{"a b": {"1"}}},
		disposition + "form-data; name=\"a\r\n":                                 {Form: map[string][]string{"a": {"1"}}},
		disposition + "form-data; name=f; filename=my file.txt\r\n":             {Uploads: []upload{{"f", "my file.txt", "", "1"}}},
		disposition + "form-data; name=f; filename=../app/my file.txt\r\n":      {Uploads: []upload{{"f", "my file.txt", "", "1"}}},
		disposition + "form-data; name=f; filename=\"app/a.js\"\r\n":            {Uploads: []upload{{"f", "a.js", "", "1"}}},
		disposition + "form-data; name=f; filename=\"..\\\\app\\\\a.js\"\r\n":   {Uploads: []upload{{"f", "a.js", "", "1"}}},
		disposition + "form-data; name=f; filename=..\\app\\a.js\r\n":           {Uploads: []upload{{"f", "a.js", "", "1"}}},
		disposition + "form-data; name=f; filename*=utf-8''..%2Fapp%5Ca.js\r\n": {Uploads: []upload{{"f", "a.js", "", "1"}}},
		disposition + "form-data;FileName=\"a b; c\";Name=f; size=1 B\r\n":      {Uploads: []upload{{"f", "a b; c", "", "1"}}},
	} {
		got := s.do("POST", "/objects/a", part(headers, "1")+formPart(`name="last"`, "", "2")+formEnd, multiPart).echoed(t)
		if want.Form == nil {
			want.Form = map[string][]string{}
		}
		want.Form["last"] = []string{"2"}
		if diff := cmp.Diff(want, echoed{Form: got.Form, Uploads: got.Uploads}, cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("%q (-want +got):\n%s", headers, diff)
		}
	}
}

// TestUploadsRefused checks that a form that is refused partway through leaves no upload and makes no call.
func TestUploadsRefused(t *testing.T) {
	s := open(t, "a.lua", echo)
	file := formPart(`name="a"; filename="a"`, "text/plain", strings.Repeat("x", 100_000))
	longName := strings.Repeat("b", maxName+1)
	manyHeaders := strings.Repeat("\r\nX: "+strings.Repeat("x", 4000), 2500)
	for name, c := range map[string]struct {
		body   string
		status int
		code   string
	}{
		"cut in a file":        {file + file[:1000], 400, "bad_form"},
		"cut between parts":    {file, 400, "bad_form"},
		"cut after a boundary": {file + "--B", 400, "bad_form"},
		"cut in headers":       {file + "--B\r\nContent-Disposition: form-data", 400, "bad_form"},
		"half a header":        {file + "--B\r\nContent-Disposition\r\n\r\n1\r\n--B--\r\n", 400, "bad_form"},
		"many parameters":      {file + formPart(`name="b"`+strings.Repeat(";a=1", 3000), "", "x") + formEnd, 400, "bad_form"},
		"name too long":        {file + formPart(`name="b"; filename="`+longName+`"`, "", "x") + formEnd, 400, "bad_form"},
		"too many files":       {strings.Repeat(formPart(`name="b"; filename="b"`, "", "x"), maxParts+1) + formEnd, 413, "too_large"},
		"too many fields":      {file + strings.Repeat(formPart(`name="b"`, "", ""), maxFields+1) + formEnd, 413, "too_large"},
		"fields too large":     {file + formPart(`name="b"`, "", strings.Repeat("x", maxBody)) + formEnd, 413, "too_large"},
		"headers too large":    {file + formPart(`name="b"`+manyHeaders, "", "") + formEnd, 413, "too_large"},
		"epilogue too large":   {file + formEnd + strings.Repeat("x", maxBody), 413, "too_large"},
		"truncated rollback":   {formPart(`name="action"`, "", "rollback") + formPart(`name="version_id"`, "", "1"), 400, "bad_form"},
		"rollback":             {file + formPart(`name="action"`, "", "rollback") + formEnd, 400, "bad_version"},
	} {
		t.Run(name, func(t *testing.T) {
			s.do("POST", "/objects/a", c.body, multiPart).wantError(t, c.status, c.code)
			if n := s.store.uploads.Load(); n != 0 {
				t.Errorf("%d uploads are left", n)
			}
		})
	}
	s.wantCalls("a", 0)
	a := s.Handler.(*frontend).shared
	if a.operators.used != (usage{}) {
		t.Errorf("resources are still held: %v", a.operators.used)
	}
}

// TestLargestForm checks that a form just within all limits is accepted, unless the memory budget for fields is exhausted.
func TestLargestForm(t *testing.T) {
	largestForm := strings.Repeat(formPart(`name="b"; filename="b"`, "", "x"), maxParts) +
		formPart(`name="b"`, "", strings.Repeat("x", maxBody-64<<10)) + formEnd
	s := open(t, "a.lua", "function POST(_, call) return #call.uploads end")
	s.do("POST", "/objects/a", largestForm, multiPart).want(t, 200, "100")
	must(t, s.Handler.(*frontend).operators.acquire(share{}, bodyMemory, maxMemory-100_000, 0))
	s.do("POST", "/objects/a", largestForm, multiPart).wantError(t, 429, "busy")
}

// TestUploadNotRead checks that a file is not read if the call cannot run, and is otherwise streamed in small chunks.
func TestUploadNotRead(t *testing.T) {
	s := open(t, "a.lua", "function POST(_, call) return tostring(call.files.a.size) end", "broken.lua", "function POST(")
	body := formPart(`name="a"; filename="a"`, "", strings.Repeat("x", 8<<20)) + formEnd
	s.do("POST", "/objects/none", body, multiPart).wantError(t, 404, "not_found")
	s.do("PUT", "/objects/a", body, multiPart).wantError(t, 405, "method_not_allowed")
	s.do("POST", "/objects/broken", body, multiPart).wantError(t, 422, "source_invalid")
	if n := s.store.received.Load(); n > 0 {
		t.Errorf("%d bytes were read for calls that cannot run", n)
	}
	s.do("POST", "/objects/a", body, multiPart).want(t, 200, "8388608")
	if largest := s.store.largest.Load(); largest > 64<<10 {
		t.Errorf("got chunks of %d bytes, want at most 64 KiB", largest)
	}
}

// fileScript is a script that returns a stored file, with the status and headers given in the query.
const fileScript = `
function GET(_, call)
  local r = json.decode(call.query.say and call.query.say[1] or "{}")
  return files.response('häß ".txt'), r.status, r.headers
end
POST = GET`

// replaceFile replaces the file that fileScript returns.
func (s *station) replaceFile(media, content string) {
	s.t.Helper()
	header := "X: y"
	if media != "" {
		header = "Content-Type: " + media
	}
	got := s.do("PUT", "/api/objects/say/files/h%C3%A4%C3%9F%20%22.txt", content, header, "Content-Length: "+itoa(len(content)))
	if got.StatusCode >= 300 {
		s.t.Fatalf("%d %s", got.StatusCode, got.body)
	}
}

func TestFileResponses(t *testing.T) {
	s := open(t, "say.lua", fileScript)
	s.replaceFile("text/plain", "0123456789")
	modified := s.callResponder("GET", responseSpec{}).Header.Get("Last-Modified")
	etag := `"` + storage.Hash([]byte("0123456789")) + `"`
	for name, c := range map[string]struct {
		method  string
		headers []string
		status  int
		body    string
		want    map[string]string
	}{
		"whole": {"GET", nil, 200, "0123456789", map[string]string{"Content-Length": "10", "Etag": etag, "Accept-Ranges": "bytes",
			"Content-Type": "text/plain", "Cache-Control": "private, no-cache", "X-Content-Type-Options": "nosniff",
			"Content-Disposition": "attachment; filename*=utf-8''h%C3%A4%C3%9F%20%22.txt", "Content-Security-Policy": ""}},
		"HEAD": {"HEAD", nil, 200, "", map[string]string{"Content-Length": "10", "Etag": etag}},
		"first bytes": {"GET", []string{"Range: bytes=0-3"}, 206, "0123", map[string]string{
			"Content-Range": "bytes 0-3/10", "Content-Length": "4",
		}},
		"last bytes":       {"GET", []string{"Range: bytes=-3"}, 206, "789", map[string]string{"Content-Range": "bytes 7-9/10"}},
		"from the middle":  {"GET", []string{"Range: bytes=5-"}, 206, "56789", nil},
		"another unit":     {"GET", []string{"Range: items=0-1"}, 200, "0123456789", nil},
		"unit in capitals": {"GET", []string{"Range: BYTES=0-1"}, 206, "01", nil},
		"malformed range":  {"GET", []string{"Range: bytes=5-2"}, 200, "0123456789", nil},
		"two headers":      {"GET", []string{"Range: bytes=0-1", "Range: bytes=3-4"}, 200, "0123456789", nil},
		"HEAD of a range":  {"HEAD", []string{"Range: bytes=0-1"}, 200, "", map[string]string{"Content-Length": "10"}},
		"several ranges":   {"GET", []string{"Range: bytes=0-1,5-6"}, 200, "0123456789", map[string]string{"Content-Type": "text/plain"}},
		"not modified":     {"GET", []string{"If-None-Match: " + etag}, 304, "", map[string]string{"Etag": etag, "Content-Length": ""}},
		"other":            {"GET", []string{`If-None-Match: "x"`}, 200, "0123456789", nil},
		"if range":         {"GET", []string{"Range: bytes=0-3", "If-Range: " + etag}, 206, "0123", nil},
		"if another range": {"GET", []string{"Range: bytes=0-3", `If-Range: "x"`}, 200, "0123456789", nil},
		"since":            {"GET", []string{"If-Modified-Since: " + modified}, 304, "", nil},
		"restored":         {"GET", []string{"If-Modified-Since: Fri, 01 Jan 2100 00:00:00 GMT"}, 200, "0123456789", nil},
		"if match":         {"GET", []string{"If-Match: " + etag}, 200, "0123456789", nil},
		"POST": {"POST", []string{"Range: bytes=0-3", "If-None-Match: *"}, 200, "0123456789", map[string]string{
			"Content-Length": "10",
		}},
	} {
		got := s.callResponder(c.method, responseSpec{}, c.headers...)
		if got.StatusCode != c.status || got.body != c.body {
			t.Errorf("%s: got %d %q, want %d %q", name, got.StatusCode, got.body, c.status, c.body)
		}
		for header, want := range c.want {
			if got.Header.Get(header) != want {
				t.Errorf("%s: %s is %q, want %q", name, header, got.Header.Get(header), want)
			}
		}
	}
	bad := s.callResponder("GET", responseSpec{}, "Range: bytes=10-")
	bad.wantError(t, 416, "bad_range")
	if bad.Header.Get("Content-Range") != "bytes */10" || bad.Header.Get("Etag") != "" || bad.Header.Get("Content-Disposition") != "" {
		t.Errorf("a bad range has the headers %v", bad.Header)
	}
	s.callResponder("GET", responseSpec{}, `If-Match: "x"`).wantError(t, 412, "precondition_failed")
	s.callResponder("GET", responseSpec{}, "Range: bytes=-0").wantError(t, 416, "bad_range")

	s.callResponder("GET", responseSpec{Status: 404}, "Range: bytes=0-1", "If-None-Match: *").want(t, 404, "0123456789")
	s.replaceFile("", "")
	got := s.callResponder("GET", responseSpec{})
	if got.StatusCode != 200 || got.body != "" || got.Header.Get("Content-Type") != "application/octet-stream" {
		t.Errorf("empty file: got %d %q %v", got.StatusCode, got.body, got.Header)
	}
}

// TestFileDisposition checks that content that a browser could run becomes a sandboxed download, and that raster images are shown inline.
func TestFileDisposition(t *testing.T) {
	s := open(t, "say.lua", fileScript)
	for media, want := range map[string][2]bool{ // sandboxed, attachment
		"text/html": {true, true}, "image/svg+xml": {true, true}, "application/pdf": {true, true}, "text/plain": {false, true},
		"image/png": {}, "image/jpeg": {}, "image/gif": {}, "image/webp": {},
	} {
		s.replaceFile(media, "<script>")
		h := s.callResponder("GET", responseSpec{}).Header
		if (h.Get("Content-Security-Policy") != "") != want[0] || strings.HasPrefix(h.Get("Content-Disposition"), "attachment") != want[1] {
			t.Errorf("%s: %v", media, h)
		}
	}
	s.replaceFile("text/html", "<p>")
	own := map[string]any{"Content-Disposition": "inline", "Cache-Control": "max-age=9", "Etag": "mine"}
	h := s.callResponder("GET", responseSpec{Headers: own}).Header
	if h.Get("Content-Disposition") != "inline" || h.Get("Cache-Control") != "max-age=9" ||
		h.Get("Content-Security-Policy") == "" || h.Get("Etag") == "mine" {
		t.Errorf("with the script's headers: %v", h)
	}
	const site = "Host: say.localhost"
	shown := map[string]any{"Content-Disposition": "inline"}
	if h := s.callResponder("GET", responseSpec{Headers: shown}, site).Header; !slices.Contains(h["Content-Security-Policy"], sandbox[0]) {
		t.Errorf("a page that may be an upload is not sandboxed on the site: %v", h)
	}
	shown["Content-Type"] = "text/html"
	if h := s.callResponder("GET", responseSpec{Headers: shown}, site).Header; slices.Contains(h["Content-Security-Policy"], sandbox[0]) {
		t.Errorf("a page whose type the script set is sandboxed on the site: %v", h)
	}
	s.replaceFile("image/png", "<p>")
	for _, media := range []string{"text/html", "image/png, text/html"} {
		h := s.callResponder("GET", responseSpec{Headers: map[string]any{"Content-Type": media}}).Header
		if h.Get("Content-Type") != media || h.Get("Content-Security-Policy") == "" || h.Get("Content-Disposition") == "" {
			t.Errorf("with the script's Content-Type: %v", h)
		}
	}
}

// TestFileReplaced checks that a download succeeds with the new contents if the file is replaced before the station reads it.
func TestFileReplaced(t *testing.T) {
	s := open(t, "say.lua", fileScript)
	for _, c := range []struct {
		header       string
		status       int
		body, length string
	}{
		{"X: y", 200, "new and longer", "14"}, {"Range: bytes=1-2", 206, "ew", "2"},
		{`If-Range: "` + storage.Hash([]byte("old")) + `"|Range: bytes=1-2`, 200, "new and longer", "14"},
	} {
		s.replaceFile("text/html", "old")
		s.store.onRead = func() { s.store.onRead = nil; s.replaceFile("text/html", "new and longer") }
		got := s.callResponder("GET", responseSpec{Headers: map[string]any{"X-Mine": "1"}}, strings.Split(c.header, "|")...)
		h := got.Header
		got.want(t, c.status, c.body)
		if h.Get("X-Mine") != "1" || h.Get("Etag") != `"`+storage.Hash([]byte("new and longer"))+`"` ||
			h.Get("Content-Length") != c.length || (h.Get("Content-Range") != "") != (c.status == 206) {
			t.Errorf("%s: the headers are %v", c.header, h)
		}
	}
	s.replaceFile("text/html", "not cached")
	n := 0
	s.store.onRead = func() { n++; s.replaceFile("text/html", strings.Repeat("x", n)) }
	s.callResponder("GET", responseSpec{}).wantError(t, 503, "file_changed")
}

// TestFileChanged checks that a download fails if the file is replaced by a file of another type before the station reads it.
// The error response must not have the file's headers. For a POST, the error must say that the call has completed.
func TestFileChanged(t *testing.T) {
	s := open(t, "say.lua", fileScript)
	for _, c := range []struct {
		method, header string
		status         int
		code           string
	}{{"GET", "X: y", 503, "file_changed"}, {"GET", "Range: bytes=0-1", 503, "file_changed"}, {"POST", "X: y", 504, "outcome_unknown"}} {
		s.replaceFile("text/html", "old")
		s.store.onRead = func() { s.store.onRead = nil; s.replaceFile("image/png", "new") }
		got := s.callResponder(c.method, responseSpec{Headers: map[string]any{"X-Mine": "1"}}, c.header)
		got.wantError(t, c.status, c.code)
		for _, name := range []string{
			"Etag", "Content-Range", "Content-Disposition", "Content-Security-Policy", "Last-Modified", "Accept-Ranges", "X-Mine",
		} {
			if got.Header.Get(name) != "" {
				t.Errorf("the error has the header %s: %s", name, got.Header.Get(name))
			}
		}
	}
}

// TestFileReadErrorAborts checks that a read error aborts the connection, so that a partial file does not look complete.
func TestFileReadErrorAborts(t *testing.T) {
	s := open(t, "say.lua", fileScript)
	s.replaceFile("image/png", strings.Repeat("x", 200_000))
	s.store.fail(errors.New("the disk is gone"))
	for name, headers := range map[string]map[string]any{
		"with a length": nil, "without a length": {"Content-Encoding": "br"}, // net/http then omits Content-Length
	} {
		got := s.callResponder("GET", responseSpec{Headers: headers})
		if !got.broken || got.StatusCode != http.StatusOK || len(got.body) >= 200_000 || len(got.body) == 0 {
			t.Errorf("%s: got %d with %d bytes, aborted = %v; want an aborted 200", name, got.StatusCode, len(got.body), got.broken)
		}
	}
}
