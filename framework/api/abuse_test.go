package api

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestAnonymousRequestsAreCheap checks that a request to the station's own host name causes no expensive work if it has no token.
func TestAnonymousRequestsAreCheap(t *testing.T) {
	s := open(t)
	s.newToken("ann", "read", "")
	public := s.at(Serving{ObjectsOnly: true})

	public.do("GET", "/console/docs/", "", atDomain).wantStatus(t, 200)
	public.do("GET", "/console/docs/?q=state", "", atDomain).wantError(t, 401, "unauthorized")
	public.do("GET", "/console/docs/?q=state", "", atDomain, fromConsole, s.logIn("ann")).wantStatus(t, 200)

	large := `{"code": "` + strings.Repeat("x", 2<<10) + `"}`
	public.do("POST", "/api/login", large, atDomain, fromConsole).wantStatus(t, 413)
}

// TestDelayedRequestEndsWithItsToken checks that a request is rejected if its token becomes invalid while the rate limiter is delaying the
// request.
func TestDelayedRequestEndsWithItsToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "a.lua", echo)
		public := s.at(Serving{ObjectsOnly: true, Rate: 1})
		writer := bearer(s.newToken("t", "write", ""))
		for range burst {
			public.do("GET", "/health", "", atDomain).wantStatus(t, 200)
		}
		time.AfterFunc(time.Millisecond, func() { s.do("DELETE", "/api/tokens/t", "").wantStatus(t, 200) })
		public.do("PUT", "/api/objects/a/state?key=k", "1", atDomain, writer).wantError(t, 401, "invalid_token")
	})
}

// slowReader is a response writer whose client takes a second to receive each write.
type slowReader struct{ http.ResponseWriter }

func (w slowReader) Write(b []byte) (int, error) {
	time.Sleep(time.Second)
	return w.ResponseWriter.Write(b)
}

// TestCSVExportEndsWithItsToken checks that a CSV export stops when its token becomes invalid, so a client cannot keep its access by
// reading the response slowly.
func TestCSVExportEndsWithItsToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "a.lua", `function POST() for i = 1, 500 do state.set("k" .. i, string.rep("x", 1000)) end end`)
		s.do("POST", "/objects/a", "").wantStatus(t, 204)
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost/api/objects/a/state/csv", nil)
		r.Header.Set("Authorization", "Bearer "+s.newToken("t", "read", ""))
		time.AfterFunc(time.Millisecond, func() { s.do("DELETE", "/api/tokens/t", "").wantStatus(t, 200) })
		w, start := httptest.NewRecorder(), time.Now()
		got := s.sendThrough(slowReader{w}, w, r)
		if took := time.Since(start); !got.broken || took > 2*time.Second {
			t.Errorf("got %d bytes in %v, want an aborted response", len(got.body), took)
		}
	})
}
