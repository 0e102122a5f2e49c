package outgoing

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"unicode/utf8"
)

// compress applies the formats "gzip", "zlib" and "flate" to text, in order.
func compress(text string, formats ...string) string {
	for _, format := range formats {
		var b bytes.Buffer
		var w io.WriteCloser
		switch format {
		case "gzip":
			w = gzip.NewWriter(&b)
		case "zlib":
			w = zlib.NewWriter(&b)
		default:
			w, _ = flate.NewWriter(&b, flate.DefaultCompression)
		}
		_, _ = io.WriteString(w, text)
		_ = w.Close()
		text = b.String()
	}
	return text
}

// TestResponseBody checks that a body is decompressed, and that a request counts as delivered even if the body is invalid.
func TestResponseBody(t *testing.T) {
	const text = `{"price":5}`
	for _, test := range []struct {
		name, encoding, length, sent string
		body, bodyError              string
	}{
		{name: "gzip", encoding: "GZIP", sent: compress(text, "gzip"), body: text},
		{name: "zlib", encoding: "deflate", sent: compress(text, "zlib"), body: text},
		{name: "raw deflate", encoding: "deflate", sent: compress(text, "flate"), body: text},
		{name: "two layers", encoding: "deflate, gzip", sent: compress(text, "zlib", "gzip"), body: text},
		{name: "no compression format", encoding: "UTF-8", sent: text, body: text},
		{name: "empty", encoding: "gzip"},
		{name: "not gzip", encoding: "gzip", sent: text, bodyError: "does not match the Content-Encoding gzip"},
		{name: "truncated gzip", encoding: "gzip", sent: compress(text, "gzip")[:20], bodyError: "unexpected EOF"},
		{name: "brotli", encoding: "br", sent: text, bodyError: "br is not supported"},
		{name: "many layers", encoding: "gzip,gzip,gzip,gzip", sent: compress(text, "gzip", "gzip", "gzip", "gzip"), bodyError: "3 times"},
		{name: "bomb", encoding: "deflate", sent: compress(strings.Repeat("a", maxBody+1), "zlib"), bodyError: "larger than 4 MiB"},
		{name: "cut off", length: "100", sent: text, bodyError: "unexpected EOF"},
	} {
		t.Run(test.name, func(t *testing.T) {
			at, c := newTestServer(t, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Encoding", test.encoding)
				if test.length != "" {
					w.Header().Set("Content-Length", test.length)
				}
				w.WriteHeader(http.StatusCreated)
				_, _ = io.WriteString(w, test.sent)
			}, nil)
			got := c.Do(t.Context(), &Request{Method: "POST", URL: Plain(at), Header: []Field{{"Accept-Encoding", Plain("gzip, deflate")}}})
			again, _ := got.Again()
			if got.Status != http.StatusCreated || got.Failure() != "" || again {
				t.Errorf("the request does not count as delivered: %+v", got)
			}
			wrongError := !strings.Contains(got.BodyError, test.bodyError) || test.bodyError == "" && got.BodyError != ""
			if got.Body.String() != test.body || wrongError {
				t.Errorf("body %q, error %q", got.Body, got.BodyError)
			}
		})
	}
}

// stalledBody makes the request time out when its body is read.
type stalledBody struct{ expire context.CancelFunc }

func (b stalledBody) Read([]byte) (int, error) {
	b.expire()
	return 0, context.DeadlineExceeded
}

func (b stalledBody) RoundTrip(r *http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusCreated, Body: io.NopCloser(b), Request: r}, nil
}

func TestStalledBody(t *testing.T) {
	c, err := New(Settings{})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c.short.RegisterProtocol("http", stalledBody{cancel})
	got := c.Do(ctx, &Request{Method: "POST", URL: Plain("http://a.example")})
	if got.Status != http.StatusCreated || got.Failure() != "" || !strings.Contains(got.BodyError, "did not arrive in time") {
		t.Errorf("%+v", got)
	}
}

func TestAcceptEncoding(t *testing.T) {
	at, c := newTestServer(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, r.Header.Get("Accept-Encoding"))
	}, nil)
	for given, want := range map[string]string{
		"":                        "gzip",
		"identity":                "identity",
		"gzip, deflate, br, zstd": "gzip, deflate",
		"br;q=1.0, GZIP;q=0.8, *": "GZIP;q=0.8",
		"br":                      "identity",
	} {
		got := c.Do(t.Context(), &Request{Method: "GET", URL: Plain(at), Header: []Field{{"Accept-Encoding", Plain(given)}}})
		if got.Body.String() != want {
			t.Errorf("%q is sent as %q, want %q", given, got.Body, want)
		}
	}
}

func TestResponseText(t *testing.T) {
	for _, test := range []struct{ media, body, text, err string }{
		{media: "text/plain", body: "Müller", text: "Müller"},
		{media: "application/json; charset=ISO-8859-1", body: "M\xfcller", text: "Müller"},
		{media: "application/json; charset=ISO-8859-1", body: "Müller", text: "Müller"},
		{media: `text/csv;Charset="windows-1251"`, body: "\xc4\xe0", text: "Да"},
		{media: "text/html; charset=Shift_JIS", body: "\x93\xfa\x96\x7b", text: "日本"},
		{media: "application/json; charset=utf-16be", body: "\x001", text: "1"},
		{media: "application/json", body: "\xff\xfe1\x00", text: "1"},
		{media: "text/plain; charset=ISO-8859-1", body: "\xef\xbb\xbfü", text: "ü"},
		{media: "text/plain; charset=utf8mb4", body: "ü", text: "ü"},
		{media: "text/plain", body: "M\xfcller", err: "not valid UTF-8"},
		{media: "text/plain; charset=Shift_JIS", body: "\x93", err: "not valid SHIFT_JIS"},
		{media: "text/plain; charset=other", body: "\xfc", err: "charset is unknown"},
	} {
		r := Response{Header: map[string]string{"Content-Type": test.media}, Body: Plain(test.body)}
		text, err := r.Text()
		if text != test.text || (err != nil) != (test.err != "") || err != nil && !strings.Contains(err.Error(), test.err) {
			t.Errorf("%s %q: got %q, %v", test.media, test.body, text, err)
		}
	}
}

func FuzzResponseText(f *testing.F) {
	f.Add("text/plain; charset=gbk", "\xc4\xe3")
	f.Add("application/json", "\xfe\xff\xd8\x00")
	f.Fuzz(func(t *testing.T, media, body string) {
		r := Response{Status: http.StatusBadRequest, Header: map[string]string{"Content-Type": media}, Body: Plain(body)}
		text, _ := r.Text()
		if !utf8.ValidString(text) || !utf8.ValidString(r.Failure()) || len(r.excerpt()) > maxExcerpt {
			t.Errorf("text %q, failure %q", text, r.Failure())
		}
	})
}

func TestFailureQuotesResponse(t *testing.T) {
	for body, want := range map[string]string{
		"":                          "",
		"item is\r\n\x1b missing\n": ": item is missing",
		strings.Repeat("a", 1000):   ": " + strings.Repeat("a", maxExcerpt-len("…")) + "…",
	} {
		r := Response{Status: http.StatusUnprocessableEntity, Body: Plain(body)}
		if r.Failure() != "the server responded with status 422"+want {
			t.Errorf("%q: %s", body, r.Failure())
		}
	}
}

// TestSeal checks that a secret echoed in a response is not visible in the stored form, and that the response is restored exactly.
func TestSeal(t *testing.T) {
	values := map[string]string{"KEY": "hunter2"}
	at, c := newTestServer(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Echo", r.FormValue("header"))
		_, _ = io.WriteString(w, "\xff"+r.FormValue("body"))
	}, values)
	for _, place := range []string{"header", "body", "nowhere"} {
		original := c.Do(t.Context(), &Request{Method: "GET", URL: Join(Plain(at+"?"+place+"="), Text{{Secret: "KEY"}})})
		sealed := original
		sealed.Seal()
		stored, err := json.Marshal(sealed)
		if err != nil || bytes.Contains(stored, []byte("hunter2")) || (sealed.Sealed == nil) != (place == "nowhere") {
			t.Fatalf("%s: stored as %s, %v", place, stored, err)
		}
		var restored Response
		err = json.Unmarshal(stored, &restored)
		if err != nil {
			t.Fatal(err)
		}
		restored.Unseal(values)
		if restored.Body.String() != original.Body.String() || restored.Header["X-Echo"] != original.Header["X-Echo"] {
			t.Errorf("%s: restored as %+v", place, restored)
		}
		sealed.Unseal(map[string]string{"KEY": "rotated"})
		if sealed.Status != http.StatusOK || (sealed.BodyError == "") != (place == "nowhere") {
			t.Errorf("%s: after the secret has changed: %+v", place, sealed)
		}
	}
}

func TestURLEscaping(t *testing.T) {
	at, c := newTestServer(t, func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.RequestURI) }, nil)
	for given, want := range map[string]string{
		"/find?city=New York":      "/find?city=New%20York",
		"/team%2Fshop/read me.txt": "/team%2Fshop/read%20me.txt",
		"/a%2fb/ü|?q=ü\"":          "/a%2fb/%C3%BC%7C?q=%C3%BC%22",
		"/100%?off=5%&b=%4":        "/100%25?off=5%25&b=%254",
		"/a;b=c,d:@!$'()*+?e[]=/?": "/a;b=c,d:@!$'()*+?e[]=/?",
		"?a b#c d%":                "/?a%20b",
	} {
		got := c.Do(t.Context(), &Request{Method: "GET", URL: Plain(at + given)})
		if got.Body.String() != want {
			t.Errorf("%s arrives as %q (%s), want %s", given, got.Body, got.Error, want)
		}
	}
}

// FuzzEscapeURL checks that net/url sends an escaped URL byte for byte.
func FuzzEscapeURL(f *testing.F) {
	f.Add("a%2Fb c[]?d=% ü")
	f.Fuzz(func(t *testing.T, target string) {
		const origin = "http://a.example"
		escaped := escapeURL(origin + "/" + target)
		if escapeURL(escaped) != escaped {
			t.Errorf("%q changes when it is escaped again", escaped)
		}
		at, err := url.Parse(escaped)
		if err != nil {
			return // a control character
		}
		want, _, _ := strings.Cut(escaped, "#")
		if origin+at.RequestURI() != want {
			t.Errorf("%q is sent as %q", escaped, at.RequestURI())
		}
	})
}
