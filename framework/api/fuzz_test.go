package api

import (
	"bufio"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// FuzzRequest checks that no request that net/http accepts causes an internal error, whether from an operator or a visitor.
func FuzzRequest(f *testing.F) {
	for _, text := range []string{
		"GET /objects/a?x=1&x=%ff HTTP/1.1\r\nHost: localhost\r\n\r\n",
		"GET /api/objects?limit=1&cursor=a HTTP/1.0\r\nHost: [::1]:80\r\n\r\n",
		"GET http://localhost/api/objects/a@here/logs?since=1.5&field.x=y HTTP/1.1\r\nHost: x\r\n\r\n",
		"GET /api/objects/a/files/f HTTP/1.1\r\nHost: localhost\r\nRange: bytes=0-\r\nIf-Range: x\r\n\r\n",
		"POST /objects/a HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 36\r\n\r\n" +
			"{\"action\":\"rollback\",\"version_id\":1}",
		"POST /objects/a HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n3\r\na=1\r\n0\r\n\r\n",
		"PUT /api/objects/a/state?key=k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\n{",
		"PUT /api/objects/b/source HTTP/1.1\r\nHost: localhost\r\nContent-Length: 11\r\n\r\n{\"code\":\"\"}",
		"PUT /api/restore HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\ntar",
		"OPTIONS * HTTP/1.1\r\nHost: localhost\r\nOrigin: null\r\n\r\n",
		"POST /objects/a HTTP/1.1\r\nHost: localhost\r\nContent-Type: multipart/form-data; boundary=B\r\nContent-Length: 71\r\n\r\n" +
			formPart(`name="f"; filename="f"`, "", "x"),
	} {
		f.Add(text)
	}
	s := open(f, "a.lua", "object = { access = 'public' }"+echo)
	public := s.at(Serving{ObjectsOnly: true})
	f.Fuzz(func(t *testing.T, text string) {
		for _, at := range []*station{s, public} {
			r, err := http.ReadRequest(bufio.NewReader(strings.NewReader(text)))
			if err != nil || strings.Contains(r.RequestURI, "changes") { // the change stream never ends
				return
			}
			at.t = t
			if got := at.send(r); got.StatusCode == http.StatusInternalServerError && got.Header.Get("X-Error-From") != "object" {
				t.Errorf("%q got %s", text, got.body)
			}
		}
	})
}

// discard is an http.ResponseWriter that drops the response, so that it adds no cost to a benchmark.
type discard struct{ header http.Header }

func (d *discard) Header() http.Header       { return d.header }
func (*discard) Write(b []byte) (int, error) { return len(b), nil }
func (*discard) WriteHeader(int)             {}

// BenchmarkCall measures a call from request to response, without a connection.
func BenchmarkCall(b *testing.B) {
	for _, c := range []struct{ name, method, body, code string }{
		{"cached", "GET", "", ""},
		{"unique", "GET", "", ""},
		{"personal", "GET", "", `local _ = call.ip, state.get("a"), state.get("b"), state.get("c")`},
		{"POST", "POST", `{"name":"world"}`, ""},
	} {
		b.Run(c.name, func(b *testing.B) {
			s := open(b, "hello.lua", "function GET(r, call) "+c.code+" return { hello = r.name } end POST = GET")
			r := httptest.NewRequest(c.method, "http://localhost/objects/hello?name=world", nil)
			r.Header.Set("User-Agent", "curl/8")
			r.Header.Set("Content-Type", "application/json")
			w, text := &discard{http.Header{}}, strings.NewReader(c.body)
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				if c.name == "unique" {
					r.URL.RawQuery = "name=" + itoa(i)
				}
				clear(w.header)
				text.Reset(c.body)
				r.Body, r.ContentLength = io.NopCloser(text), int64(len(c.body))
				s.ServeHTTP(w, r)
			}
		})
	}
}
