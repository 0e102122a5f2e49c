package outgoing

import (
	"io"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"testing"
)

// TestRedirects checks that a redirect never sends the script's headers, body or secrets to another origin.
func TestRedirects(t *testing.T) {
	var seen string
	show := func(r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		user, _, _ := r.BasicAuth()
		seen = strings.Join([]string{
			r.Method, r.URL.String(), r.Header.Get("X-Key"), user, r.Referer(), r.Header.Get("Cookie"), string(body),
		}, "|")
	}
	other, _ := newTestServer(t, func(_ http.ResponseWriter, r *http.Request) { show(r) }, nil)
	at, c := newTestServer(t, func(w http.ResponseWriter, r *http.Request) {
		status := map[string]int{"1": 301, "2": 302, "3": 303, "7": 307, "8": 308}[r.URL.Query().Get("s")]
		switch to := r.URL.Query().Get("to"); to {
		case "here":
			w.Header().Set("Location", "/end")
		case "there":
			w.Header().Set("Location", strings.Replace(other, "://", "://me:you@", 1)+"/end")
		case "leak":
			w.Header().Set("Location", other+"/end?key="+r.URL.Query().Get("key"))
		case "round":
			w.Header().Set("Location", r.URL.String())
		case "file":
			w.Header().Set("Location", "file:///etc/passwd")
		default:
			show(r)
			return
		}
		w.WriteHeader(status)
	}, map[string]string{"KEY": "s3cret"})
	c.guard.ports = append(c.guard.ports, netip.MustParseAddrPort(strings.TrimPrefix(other, "http://")))
	for _, test := range []struct {
		method, query string
		status        int
		want          string
	}{
		{"GET", "to=here&s=2", 200, "GET|/end|k|u||a=b|data"},
		{"POST", "to=here&s=2", 302, ""},
		{"DELETE", "to=here&s=3", 303, ""},
		{"POST", "to=here&s=7", 200, "POST|/end|k|u||a=b|data"},
		{"PUT", "to=here&s=8", 200, "PUT|/end|k|u||a=b|data"},
		{"GET", "to=there&s=1", 200, "GET|/end|||||"},
		{"HEAD", "to=there&s=3", 200, "HEAD|/end|||||"},
		{"GET", "to=there&s=7", 200, "GET|/end|||||"},
		{"POST", "to=there&s=3", 303, ""},
		{"POST", "to=there&s=7", 307, ""},
		{"PUT", "to=there&s=8", 308, ""},
		{"GET", "to=leak&s=2", 302, ""},
		{"GET", "to=round&s=2", 0, ""},
		{"POST", "to=round&s=7", 0, ""},
		{"GET", "to=file&s=2", 302, ""},
	} {
		seen = ""
		got := c.Do(t.Context(), &Request{
			Method: test.method,
			URL:    append(Plain(strings.Replace(at, "://", "://u:p@", 1)+"/?"+test.query+"&key="), Piece{Secret: "KEY"}),
			Header: []Field{{"X-Key", Plain("k")}, {"Cookie", Plain("a=b")}},
			Body:   Plain("data"),
		})
		if got.Status != test.status || seen != test.want || strings.Contains(got.URL+got.Failure(), "s3cret") {
			t.Errorf("%s %s: %d %s %s %v, want %d %s",
				test.method, test.query, got.Status, seen, got.Error, got.Header, test.status, test.want)
		}
	}
}

// TestRedirectTarget checks that a response has the final URL, and that too many redirects are a permanent error.
func TestRedirectTarget(t *testing.T) {
	at, c := newTestServer(t, func(w http.ResponseWriter, r *http.Request) {
		left, err := strconv.Atoi(r.URL.Path[1:])
		if err != nil {
			return
		}
		w.Header().Set("Location", strconv.Itoa(left-1))
		if left == 1 {
			w.Header().Set("Location", "/a%2Fb c?q=New York&key=s3%2fcret")
		}
		w.WriteHeader(http.StatusMovedPermanently)
	}, map[string]string{"KEY": "s3/cret"})

	got := c.Do(t.Context(), &Request{Method: "GET", URL: Plain(at + "/5")})
	if got.Status != http.StatusOK || got.URL != at+"/a%2Fb%20c?q=New%20York&key=s3%2fcret" {
		t.Errorf("after 5 redirects: %+v", got)
	}
	got = c.Do(t.Context(), &Request{Method: "GET", URL: Plain(at + "/6")})
	again, _ := got.Again()
	if got.Status != 0 || !strings.Contains(got.Error, "too many redirects") || again {
		t.Errorf("after 6 redirects: %+v", got)
	}
	got = c.Do(t.Context(), &Request{Method: "GET", URL: Join(Plain(at+"/1?key="), Text{{Secret: "KEY"}})})
	if !strings.HasSuffix(got.URL, "&key=[secret KEY]") {
		t.Errorf("the final URL shows the secret: %s", got.URL)
	}
}
