package api

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/backup/archives"
	"github.com/dbbasic/station/sdk/id"
)

const transfers = `object.access = "public"
function GET(request)
  crypto.uuid() -- prevents caching, so that each request has a response of its own
  if request.file then return files.response(request.file) end
  if request.refuse then fail(400, { ("x"):rep(1e5) }) end
  return ("x"):rep(tonumber(request.size or 1))
end
POST = GET`

// stalledClient blocks reads of the request body and writes of the response until resume is closed.
type stalledClient struct {
	*httptest.ResponseRecorder
	resume chan struct{}
}

func (c stalledClient) Read([]byte) (int, error) {
	<-c.resume
	return 0, io.ErrUnexpectedEOF
}

func (c stalledClient) Write([]byte) (int, error) {
	<-c.resume
	return 0, io.ErrClosedPipe
}

// TestTransfersPerClient stalls one transfer, then starts the same transfer from the same address, from other addresses,
// and as the operator.
func TestTransfersPerClient(t *testing.T) {
	fileHeader := "--B\r\nContent-Disposition: form-data; name=f; filename=f\r\n\r\n"
	for _, c := range []struct{ name, method, query, contentType, body string }{
		{"file download", "GET", "?file=f", "", ""},
		{"large response", "GET", "?size=100000", "", ""},
		{"file upload", "POST", "", "multipart/form-data; boundary=B", fileHeader + "x\r\n--B--\r\n"},
		{"large body", "POST", "", "text/plain", strings.Repeat("x", 100_000)},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := open(t, "a.lua", transfers)
				s.do("PUT", "/api/objects/a/files/f", "content")
				public := s.at(Serving{ObjectsOnly: true, UploadsPerClient: 1, DownloadsPerClient: 1})
				resume := make(chan struct{})
				for _, address := range []string{"192.0.2.1", "2001:db8::1"} {
					client := stalledClient{httptest.NewRecorder(), resume}
					r := httptest.NewRequest(c.method, "http://localhost/objects/a"+c.query, http.NoBody)
					if c.body != "" {
						r.Body, r.ContentLength = io.NopCloser(client), int64(len(c.body))
					}
					r.RemoteAddr = "127.0.0.1:9"
					r.Header.Set("Content-Type", c.contentType)
					r.Header.Set("X-Forwarded-For", address)
					go public.sendThrough(client, client.ResponseRecorder, r)
				}
				synctest.Wait()
				check := func(address string, want int) {
					t.Helper()
					got := public.do(c.method, "/objects/a"+c.query, c.body, "Content-Type: "+c.contentType, "X-Forwarded-For: "+address)
					if got.StatusCode != want {
						t.Errorf("%s got %d %.200s, want %d", address, got.StatusCode, got.body, want)
					}
				}
				check("192.0.2.1", 429)
				check("::ffff:192.0.2.1", 429)
				check("2001:db8::2", 429)
				check("192.0.2.2", 200)
				check("2001:db8:0:1::1", 200)
				public.do("POST", "/objects/a", "small", "X-Forwarded-For: 192.0.2.1").want(t, 200, "x")
				close(resume)
				synctest.Wait()
				check("192.0.2.1", 200)
				visitors := &s.Handler.(*frontend).visitors
				if visitors.used != (usage{}) || len(visitors.clients) > 0 {
					t.Errorf("resources are still held: %v by %v", visitors.used, visitors.clients)
				}

				for r := range numResources {
					must(t, visitors.acquire(share{}, r, resources[r].capacity, 0))
				}
				check("192.0.2.2", 429)
				got := s.do(c.method, "/objects/a"+c.query, c.body, "Content-Type: "+c.contentType)
				if got.StatusCode != 200 {
					t.Errorf("with the visitors' pool used up, the operator got %d %.200s", got.StatusCode, got.body)
				}
			})
		})
	}
}

// TestSlotsPerToken uses one write token to start as many stalled requests as it can from different addresses. Other tokens and the
// operator must not be affected.
func TestSlotsPerToken(t *testing.T) {
	for path, attempts := range map[string]int{
		"/api/backup/a":            archives.MaxExports,
		"/api/objects/a/state/csv": maxExports,
		"/api/changes":             maxStreams,
	} {
		synctest.Test(t, func(t *testing.T) {
			s := open(t, "a.lua", transfers)
			greedy, other := s.newToken("greedy", "write", ""), s.newToken("other", "write", "")
			resume := make(chan struct{})
			ctx, disconnect := context.WithCancel(t.Context())
			address := netip.MustParseAddr("192.0.2.1")
			for range attempts {
				client := stalledClient{httptest.NewRecorder(), resume}
				r := httptest.NewRequestWithContext(ctx, "GET", "http://"+TestDomain+path, nil)
				r.Header.Set("Authorization", "Bearer "+greedy)
				r.RemoteAddr = address.String() + ":9"
				address = address.Next()
				go s.sendThrough(client, client.ResponseRecorder, r)
			}
			synctest.Wait()
			s.do("HEAD", path, "", bearer(greedy)).wantStatus(t, 429)
			s.do("HEAD", path, "", bearer(other)).wantStatus(t, 200)
			s.do("HEAD", path, "").wantStatus(t, 200)
			disconnect()
			close(resume)
			synctest.Wait()
			s.do("HEAD", path, "", bearer(greedy)).wantStatus(t, 200)
		})
	}
}

// TestRefusedResponseOfWrite checks that a client is not told to repeat a POST that has already run.
func TestRefusedResponseOfWrite(t *testing.T) {
	s := open(t, "a.lua", transfers)
	must(t, s.Handler.(*frontend).visitors.acquire(share{}, downloadSlots, maxDownloads, 0))
	s.at(Serving{ObjectsOnly: true}).do("POST", "/objects/a?size=100000", "").wantError(t, 504, "outcome_unknown")
}

// TestLargeFailureNeedsQuota checks that the table passed to fail counts toward the same limits as any other response.
func TestLargeFailureNeedsQuota(t *testing.T) {
	s := open(t, "a.lua", transfers)
	public, visitors := s.at(Serving{ObjectsOnly: true}), &s.Handler.(*frontend).visitors
	public.do("GET", "/objects/a?refuse=yes", "").wantStatus(t, 400)
	must(t, visitors.acquire(share{}, downloadSlots, maxDownloads, 0))
	public.do("GET", "/objects/a?refuse=yes", "").wantStatus(t, 429)
}

func TestGreedyClientsLeaveRoom(t *testing.T) {
	for r := range numResources {
		var p pool
		if r == exportSlots || r == streamSlots { // see TestSlotsPerToken
			continue
		}
		unit := resources[r].capacity / 1024
		address := netip.MustParseAddr("192.0.2.1")
		for range 8 {
			taken := 0
			for p.acquire(share{client: address, fair: true}, r, unit, 0) == nil {
				taken++
			}
			if taken == 0 {
				t.Errorf("%s: nothing was left for %v", resources[r].name, address)
			}
			address = address.Next()
		}
	}
}

func TestGETCannotUpload(t *testing.T) {
	s := open(t, "a.lua", transfers)
	form := formPart(`name="f"; filename="f"`, "", "content") + formEnd
	for _, method := range []string{"GET", "HEAD"} {
		s.do(method, "/objects/a", form, multiPart).wantError(t, 400, "bad_form")
	}
	if n := s.store.received.Load(); n != 0 {
		t.Errorf("storage received %d bytes", n)
	}
}

// TestVisitorBodyLimit checks that the lower body limit applies to visitors even on the operator listener.
func TestVisitorBodyLimit(t *testing.T) {
	const limit = 100_000
	s := open(t, "a.lua", transfers).at(Serving{MaxVisitorBody: limit})
	large := strings.Repeat("x", limit+1)
	s.do("POST", "/objects/a", large).want(t, 200, "x")
	emptyMembers := strings.Repeat(zipped(t, ""), limit)
	for _, visitor := range []string{"X-Forwarded-For: 192.0.2.1", "Sec-Fetch-Site: cross-site"} {
		s.do("POST", "/objects/a", large[1:], visitor).want(t, 200, "x")
		s.do("POST", "/objects/a", formPart(`name="f"; filename="f"`, "", large)+formEnd, multiPart, visitor).want(t, 200, "x")
		for _, got := range []response{
			s.do("POST", "/objects/a", large, visitor),
			s.do("GET", "/objects/a", large, visitor),
			s.do("POST", "/objects/a", zipped(t, large), "Content-Encoding: gzip", visitor),
			s.do("POST", "/objects/a", emptyMembers, "Content-Encoding: gzip", visitor),
			s.do("POST", "/objects/a", formPart(`name="f"`, "", large)+formEnd, multiPart, visitor),
		} {
			got.wantError(t, 413, "too_large")
		}
	}
}

// TestForwardedVisitorLimits checks that the object's home applies the limits of the station that the visitor connected to.
func TestForwardedVisitorLimits(t *testing.T) {
	c := newFakeCluster(t, []id.Station{"a", "b"}, "site.lua", transfers)
	c.move("site", "b")
	public := c.stations["a"].at(Serving{ObjectsOnly: true, MaxVisitorBody: 10, DownloadsPerClient: 1})
	greedy := share{client: netip.MustParseAddr("192.0.2.1"), fair: true}
	must(t, c.stations["b"].Handler.(*frontend).visitors.acquire(greedy, downloadSlots, 1, 0))
	for want, got := range map[int]response{
		413: public.do("POST", "/objects/site", "12345678901"),
		429: public.do("GET", "/objects/site?size=100000", "", "X-Forwarded-For: 192.0.2.1"),
		200: public.do("GET", "/objects/site?size=100000", "", "X-Forwarded-For: 192.0.2.2"),
	} {
		if got.StatusCode != want {
			t.Errorf("got %d %.200s, want %d", got.StatusCode, got.body, want)
		}
	}
}

// TestStagedUploadsPerClient checks that an address's unfinished uploads share the size limit of one form.
func TestStagedUploadsPerClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "a.lua", transfers)
		s.Handler.(*frontend).Kernel.Limits.Files = 150_000
		public := s.at(Serving{ObjectsOnly: true})
		file := formPart(`name="f"; filename="f"`, "", strings.Repeat("x", 100_000))
		client := stalledClient{httptest.NewRecorder(), make(chan struct{})}
		r := httptest.NewRequest("POST", "http://localhost/objects/a", io.MultiReader(strings.NewReader(file), client))
		r.RemoteAddr = "127.0.0.1:9"
		r.Header.Set("X-Forwarded-For", "192.0.2.1")
		r.Header.Set("Content-Type", strings.TrimPrefix(multiPart, "Content-Type: "))
		go public.sendThrough(client, client.ResponseRecorder, r)
		synctest.Wait()
		public.do("POST", "/objects/a", file+formEnd, multiPart, "X-Forwarded-For: 192.0.2.1").wantError(t, 429, "busy")
		public.do("POST", "/objects/a", file+formEnd, multiPart, "X-Forwarded-For: 192.0.2.2").want(t, 200, "x")
		close(client.resume)
		synctest.Wait()
		public.do("POST", "/objects/a", file+formEnd, multiPart, "X-Forwarded-For: 192.0.2.1").want(t, 200, "x")
	})
}

// TestSlowReadersDelayNoScript leaves more responses unread than the kernel would hold.
func TestSlowReadersDelayNoScript(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		public := open(t, "a.lua", transfers).at(Serving{ObjectsOnly: true})
		resume := make(chan struct{})
		defer close(resume)
		for range 20 {
			client := stalledClient{httptest.NewRecorder(), resume}
			go public.sendThrough(client, client.ResponseRecorder, httptest.NewRequest("GET", "http://localhost/objects/a?size=1e6", nil))
		}
		synctest.Wait()
		began := time.Now()
		public.do("POST", "/objects/a?size=1e6", "", "X-Forwarded-For: 192.0.2.2").wantStatus(t, 200)
		if took := time.Since(began); took > time.Second {
			t.Errorf("another visitor waited for %v", took)
		}
	})
}
