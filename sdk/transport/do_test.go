package transport_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/transport"
)

// TestDo checks that Do returns either the complete response or a 502 error.
func TestDo(t *testing.T) {
	for path, want := range map[string]struct {
		status int
		body   string
	}{
		"/nothing": {200, ""},
		"/limit":   {201, strings.Repeat("x", 100)},
		"/more":    {502, "The response exceeds this transport's limit of 100 bytes"},
		"/broken":  {502, "The station aborted the response."},
	} {
		a := transport.Do(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/limit":
				w.WriteHeader(http.StatusCreated)
				_, _ = io.WriteString(w, strings.Repeat("x", 100))
			case "/more": // aborts after a failed write, as the station does
				for range 101 {
					if _, err := io.WriteString(w, "x"); err != nil {
						panic(http.ErrAbortHandler)
					}
				}
			case "/broken":
				_, _ = io.WriteString(w, "x")
				panic(http.ErrAbortHandler)
			}
		}), httptest.NewRequest(http.MethodGet, path, nil), 100)
		if a.Status != want.status || !strings.HasPrefix(string(a.Body), want.body) || want.body == "" && len(a.Body) > 0 {
			t.Errorf("%s: got %d %q, want %d %q", path, a.Status, a.Body, want.status, want.body)
		}
	}
}
