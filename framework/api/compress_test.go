package api

import (
	"compress/gzip"
	"io"
	"net/url"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/storage"
)

// textScript returns generated text or the file "f", with the response headers in the query parameter "headers".
const textScript = `object.access = "public"
function GET(request, call)
  local headers = json.decode(request.headers or "{}")
  headers["Content-Type"] = headers["Content-Type"] or "text/plain"
  headers["X-Conditions"] = (call.headers["if-match"] or "") .. (call.headers["if-none-match"] or "")
  local body = request.stored and files.response("f") or ("text "):rep(tonumber(request.words or 1000))
  return body, tonumber(request.status or 200), headers
end
POST = GET`

const (
	acceptGzip   = "Accept-Encoding: gzip, deflate, br"
	generatedURL = "/objects/a?"
	fileURL      = "/objects/a?stored=1&"
)

var longText = strings.Repeat("text ", 1000)

func openText(t *testing.T) *station {
	t.Helper()
	s := open(t, "a.lua", textScript)
	s.do("PUT", "/api/objects/a/files/f", longText, "Content-Type: text/plain")
	return s
}

func withHeaders(target, headers string) string {
	return target + "headers=" + url.QueryEscape(headers)
}

// wantEncoding checks that the response holds longText, and whether it is compressed.
func (a response) wantEncoding(t *testing.T, gzipped bool) {
	t.Helper()
	text := a.body
	if (a.Header.Get("Content-Encoding") == "gzip") != gzipped || a.Header.Get("Content-Length") != itoa(len(text)) {
		t.Fatalf("%s with %v: got %d bytes and %v, want gzip = %v", a.Request.RequestURI, a.Request.Header, len(text), a.Header, gzipped)
	}
	if gzipped {
		r, err := gzip.NewReader(strings.NewReader(text))
		must(t, err)
		b, err := io.ReadAll(r)
		must(t, err)
		text = string(b)
	}
	if text != longText {
		t.Errorf("%s: got %d %.100q", a.Request.RequestURI, a.StatusCode, text)
	}
}

func TestAcceptEncoding(t *testing.T) {
	s := openText(t)
	for _, target := range []string{generatedURL, fileURL} {
		for accept, gzipped := range map[string]bool{
			"gzip": true, "GZIP": true, "br, gzip;q=0.1": true, "": false, "identity": false, "br": false, "gzip;q=0": false,
			"gzip; q=0.000": false, "notgzip": false,
		} {
			got := s.do("GET", target, "", "Accept-Encoding: "+accept)
			got.wantEncoding(t, gzipped)
			if !listed(got.Header["Vary"], "Accept-Encoding") || gzipped && got.Header["Accept-Ranges"] != nil {
				t.Errorf("%s with %q: got %v", target, accept, got.Header)
			}
			head := s.do("HEAD", target, "", "Accept-Encoding: "+accept)
			for _, name := range []string{"Content-Encoding", "Content-Length", "Etag", "Vary"} {
				if head.Header.Get(name) != got.Header.Get(name) {
					t.Errorf("%s with %q: HEAD and GET differ in %s", target, accept, name)
				}
			}
		}
		s.at(Serving{NoCompression: true}).do("GET", target, "", acceptGzip).wantEncoding(t, false)
	}
}

// TestBREACH checks that generated text is not compressed if another site could have sent the request with credentials.
func TestBREACH(t *testing.T) {
	s := openText(t)
	for _, credentials := range []string{"", "Cookie: session=1", "Authorization: Basic YTpi"} {
		for _, site := range []string{"", "same-origin", "none", "same-site", "cross-site"} {
			headers := []string{acceptGzip, credentials, "Host: a.localhost"}
			if site != "" {
				headers = append(headers, "Sec-Fetch-Site: "+site)
			}
			s.do("GET", "/", "", headers...).wantEncoding(t, credentials == "" || site == "same-origin")
			s.do("GET", "/?stored=1", "", headers...).wantEncoding(t, true)
		}
	}
}

func TestNeverCompressed(t *testing.T) {
	s := openText(t)
	for _, target := range []string{generatedURL, fileURL} {
		for _, headers := range []string{
			`{"Cache-Control":"public, No-Transform"}`, `{"Content-Type":"image/png"}`, `{"Content-Type":"text/event-stream"}`,
			`{"Content-Digest":"sha-256=:x:"}`, `{"Content-MD5":"x"}`,
		} {
			s.do("GET", withHeaders(target, headers), "", acceptGzip).wantEncoding(t, false)
		}
		got := s.do("GET", withHeaders(target, `{"Content-Encoding":"br"}`), "", acceptGzip)
		if got.Header.Get("Content-Encoding") != "br" || got.body != longText {
			t.Errorf("%s: an encoded body was changed: %v", target, got.Header)
		}
	}
	s.do("GET", generatedURL+"status=206", "", acceptGzip).wantEncoding(t, false)
	s.do("GET", generatedURL+"words=204", "", acceptGzip).want(t, 200, longText[:1020])
	s.do("GET", fileURL, "", acceptGzip, "Range: bytes=0-").wantEncoding(t, false)
	s.do("GET", fileURL, "", acceptGzip, "Range: bytes=5-8").want(t, 206, "text")
	s.do("GET", "/api/objects/a/files/f", "", acceptGzip).wantEncoding(t, false)
}

func TestETagPerEncoding(t *testing.T) {
	s := openText(t)
	for _, target := range []string{
		withHeaders(generatedURL, `{"ETag":"\"v1\"","Vary":"Cookie"}`), withHeaders(generatedURL, `{"ETag":"W/\"v1\""}`), fileURL,
		withHeaders(generatedURL, `{"ETag":"\"a-gzipped-b\""}`), "/console/-/app/main.js",
	} {
		plain, gzipped := s.do("GET", target, "").Header, s.do("GET", target, "", acceptGzip).Header
		if plain.Get("Etag") == gzipped.Get("Etag") {
			t.Errorf("%s: both encodings have the ETag %s", target, plain.Get("Etag"))
		}
		for _, stored := range []string{plain.Get("Etag"), gzipped.Get("Etag")} {
			got := s.do("GET", target, "", acceptGzip, "If-None-Match: "+stored)
			if got.StatusCode != 304 || got.Header.Get("Etag") != stored || got.Header["Content-Encoding"] != nil ||
				strings.Join(got.Header["Vary"], ",") != strings.Join(plain["Vary"], ",") {
				t.Errorf("%s with the ETag %s: got %d %v", target, stored, got.StatusCode, got.Header)
			}
		}
		if got := s.do("GET", target, "", "If-None-Match: "+gzipped.Get("Etag")); got.StatusCode != 200 {
			t.Errorf("%s: a client without gzip got %d for the compressed response's ETag", target, got.StatusCode)
		}
	}

	tag := s.do("GET", fileURL, "", acceptGzip).Header.Get("Etag")
	s.do("GET", fileURL, "", acceptGzip, "If-Range: "+tag, "Range: bytes=10-").wantEncoding(t, true)
	if got := s.do("GET", fileURL, "", acceptGzip, "If-Match: "+tag, "Range: bytes=10-"); got.StatusCode != 412 {
		t.Errorf("got %d for a range of the compressed response, want 412", got.StatusCode)
	}
	date := s.do("GET", fileURL, "", acceptGzip).Header.Get("Last-Modified")
	s.do("GET", fileURL, "", acceptGzip, "If-Range: "+date, "Range: bytes=10-").wantEncoding(t, true)
	seen := s.do("POST", generatedURL, "", "If-Match: "+tag).Header.Get("X-Conditions")
	if want := `"` + storage.Hash([]byte(longText)) + `"`; seen != want {
		t.Errorf("the script saw If-Match: %s, want %s", seen, want)
	}
}

// TestFilesAreReadOnce checks that the script runs for every download, but storage is read once per encoding.
func TestFilesAreReadOnce(t *testing.T) {
	s := openText(t)
	reads := 0
	s.store.onRead = func() { reads++ }
	s.do("GET", fileURL, "", "Range: bytes=0-3").want(t, 206, "text") // does not fill the cache
	for range 3 {
		s.do("GET", fileURL, "").wantEncoding(t, false)
		s.do("GET", fileURL, "", acceptGzip).wantEncoding(t, true)
		s.do("GET", fileURL, "", "Range: bytes=1-3").want(t, 206, "ext")
	}
	if reads != 3 {
		t.Errorf("storage was read %d times, want 3", reads)
	}
	if got := s.do("GET", fileURL+"status=403", ""); got.StatusCode != 403 {
		t.Errorf("got %d, want the script's status", got.StatusCode)
	}
	s.do("DELETE", "/api/objects/a/files/f", "")
	if got := s.do("GET", fileURL, ""); got.StatusCode == 200 {
		t.Error("a deleted file was sent")
	}
}
