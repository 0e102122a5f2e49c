package api

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/sdk/testenv"
)

// slowConn is a connection that delivers rate bytes per second, up to n bytes.
type slowConn struct {
	*httptest.ResponseRecorder
	n, rate  int
	ends     bool // return io.EOF after n bytes instead of stalling
	ended    bool
	deadline time.Time
	last     time.Time // when bytes were last delivered
	late     bool      // whether a deadline was set after the body was fully read
}

func (s *slowConn) SetReadDeadline(t time.Time) error {
	s.deadline, s.late = t, s.late || s.ended
	return nil
}

func (s *slowConn) Read(p []byte) (int, error) {
	if s.n == 0 && s.ends {
		s.ended = true
		return 0, io.EOF
	}
	time.Sleep(min(time.Second, time.Until(s.deadline)))
	if s.n == 0 {
		time.Sleep(time.Until(s.deadline))
	}
	if !time.Now().Before(s.deadline) {
		return 0, os.ErrDeadlineExceeded
	}
	n := min(s.n, s.rate, len(p))
	s.n -= n
	s.last = time.Now()
	return n, nil
}

// TestSlowBody checks that an upload times out if it is slower than the minimum rate, but not if it maintains that rate.
func TestSlowBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "a.lua", "function POST(_, call) return tostring(#call.body) end")
		send := func(method, target string, body *slowConn) (response, time.Duration) {
			began := time.Now()
			body.ResponseRecorder = httptest.NewRecorder()
			r := httptest.NewRequest(method, "http://localhost"+target, io.NopCloser(body))
			r.ContentLength = -1
			return s.sendThrough(body, body.ResponseRecorder, r), time.Since(began)
		}
		for _, c := range []struct{ method, target string }{
			{"POST", "/objects/a"}, {"PUT", "/api/objects/a/files/f"}, {"PUT", "/api/restore"},
		} {
			for name, body := range map[string]*slowConn{"silent": {n: 3, rate: 3}, "dripping": {n: 1000, rate: 1}} {
				got, took := send(c.method, c.target, body)
				got.wantError(t, 408, "body_timeout")
				if took < bodyGracePeriod || took > bodyGracePeriod+time.Second {
					t.Errorf("a %s body timed out after %v, want about %v", name, took, bodyGracePeriod)
				}
			}
			if c.target == "/api/restore" { // the body is not a valid archive
				continue
			}
			stopping := &slowConn{n: 200 * minRate, rate: 200 * minRate}
			if got, _ := send(c.method, c.target, stopping); time.Since(stopping.last) != maxSilence {
				t.Errorf("a body that stopped after a fast start got %d after a pause of %v", got.StatusCode, time.Since(stopping.last))
			}
			got, took := send(c.method, c.target, &slowConn{n: 100 * minRate, rate: minRate, ends: true})
			if got.StatusCode >= 300 || took < 100*time.Second || !strings.Contains(got.body, itoa(100*minRate)) {
				t.Errorf("a steady body got %d %s after %v", got.StatusCode, got.body, took)
			}
		}
	})
}

// TestBodyDeadlineEnds checks that reading past the end of a body sets no deadline. A deadline would affect the next request.
func TestBodyDeadlineEnds(t *testing.T) {
	w := &slowConn{ResponseRecorder: httptest.NewRecorder(), ends: true}
	x := exchange{w: w, r: httptest.NewRequest(http.MethodPost, "/", io.NopCloser(w))}
	b := x.body()
	for range 2 {
		if n, err := io.Copy(io.Discard, b); n != 0 || err != nil {
			t.Errorf("got %d bytes and the error %v, want neither", n, err)
		}
	}
	if w.deadline.IsZero() || w.late {
		t.Errorf("deadline = %v, set after the end = %v; want one set before the end", w.deadline, w.late)
	}
}

// TestClientGone checks that a change completes even if its client has disconnected.
func TestClientGone(t *testing.T) {
	s := open(t, "a.lua", echo)
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct{ method, target, body string }{
		{"POST", "/objects/a", ""},
		{"GET", "/objects/a", ""},
		{"PUT", "/api/objects/a/files/f", "x"},
		{"PUT", "/api/objects/a/state?key=k", "1"},
		{"PUT", "/api/objects/a/source", `{"code":"function PUT() end"}`},
		{"POST", "/objects/a", `{"action":"rollback","version_id":1}`},
		{"POST", "/api/objects/a/rollback", `{"version_id":2}`},
		{"DELETE", "/api/objects/a/files/f", ""},
		{"DELETE", "/api/objects/a/state?key=k", ""},
	} {
		r := httptest.NewRequestWithContext(gone, c.method, "http://localhost"+c.target, strings.NewReader(c.body))
		r.Header.Set("Content-Type", "application/json")
		if got := s.send(r); got.StatusCode >= 300 {
			t.Errorf("%s %s %s got %d %s", c.method, c.target, c.body, got.StatusCode, got.body)
		}
	}
	s.wantCalls("a", 2)
}

// TestArchives checks that a backup of an object can be restored under another ID, and that a truncated archive is always detected.
func TestArchives(t *testing.T) { testenv.Bubble(t, testArchives) }

func testArchives(t *testing.T) {
	s := open(t, "a.lua", echo)
	s.do("POST", "/objects/a", "", "X-Request-Id: once")
	s.do("PUT", "/api/objects/a/files/f", strings.Repeat("x", 2*streamChunkSize))
	archive := s.do("GET", "/api/backup/a", "")
	for name, want := range map[string]string{
		"Content-Type": tarType, "Content-Disposition": `attachment; filename="a.tar"`, "Cache-Control": "no-store",
	} {
		if got := archive.Header.Get(name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	s.do("HEAD", "/api/backup/a", "").want(t, 200, "")
	put := func(object, body string, headers ...string) response {
		return s.do("PUT", "/api/restore?as="+object, body, headers...)
	}
	put("b", archive.body[:len(archive.body)/2]).wantError(t, 400, "bad_backup")
	put("b", archive.body, "Content-Length: "+itoa(len(archive.body)+1)).wantError(t, 400, "bad_body")
	put("b", archive.body, asJSON).wantError(t, 415, "unsupported_content_type")
	put("b", archive.body, "Content-Encoding: gzip").wantError(t, 415, "unsupported_content_encoding")
	put("a", archive.body).wantError(t, 409, "object_exists")
	s.do("GET", "/objects/b", "").wantError(t, 404, "not_found")
	put("b", archive.body, "Content-Type: "+formType).wantStatus(t, 200)
	s.wantCalls("b", 1)

	s.store.fail(fmt.Errorf("the disk is gone"))
	manifest, err := backup.Verify(strings.NewReader(s.do("GET", "/api/backup/a", "").body))
	if err != nil || manifest.Err() == nil {
		t.Errorf("after a read error: got %+v, %v; want a backup that is marked as incomplete", manifest, err)
	}
}

// TestLargeBodyLeavesNoFile checks that a spooled body is unlinked, so that a killed station leaves no temporary file.
func TestLargeBodyLeavesNoFile(t *testing.T) {
	s := open(t, "a.lua", "function POST(_, call) return tostring(#call.body) end")
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	size := 3 * smallBody
	body := io.LimitReader(readerFunc(func(p []byte) (int, error) {
		if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
			t.Errorf("got the temporary files %v and the error %v, want neither", files, err)
		}
		return len(p), nil
	}), int64(size))
	s.send(httptest.NewRequest(http.MethodPost, "http://localhost/objects/a", body)).want(t, 200, itoa(size))
}

func zipped(t *testing.T, text string) string {
	t.Helper()
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, err := io.WriteString(w, text)
	must(t, err)
	must(t, w.Close())
	return b.String()
}

// TestZippedBody checks that a script receives a gzipped body in decompressed form.
func TestZippedBody(t *testing.T) {
	s := open(t, "a.lua", echo)
	for _, encoding := range []string{"gzip", "GZIP", "x-gzip"} {
		for _, c := range []struct{ contentType, body string }{
			{"application/json", `{"a":"1"}`},
			{formType, "a=1"},
			{"multipart/form-data; boundary=B", formPart(`name="a"`, "", "1") + formEnd},
		} {
			packed := zipped(t, c.body)
			for _, header := range []string{"Content-Length: " + itoa(len(packed)), "Transfer-Encoding: chunked"} {
				body := packed
				if strings.HasSuffix(header, "chunked") {
					body = chunk(packed) + chunk("")
				}
				got := s.do("POST", "/objects/a", body, header, "Content-Encoding: "+encoding, "Content-Type: "+c.contentType).echoed(t)
				if got.Request["a"] != "1" || len(got.Body) > 0 && string(got.Body) != c.body {
					t.Errorf("%s as %s became %v with the body %q", c.contentType, encoding, got.Request, got.Body)
				}
			}
		}
	}
	s.do("POST", "/objects/a", chunk(""), "Transfer-Encoding: chunked", "Content-Encoding: gzip").echoed(t)
}

// TestZippedBodyRefused checks that the size limit applies after decompression, and that decompression stops at the limit.
func TestZippedBodyRefused(t *testing.T) {
	s := open(t, "a.lua", "function POST(_, call) return tostring(#call.body) end")
	post := func(body string, headers ...string) response {
		return s.do("POST", "/objects/a", body, append(headers, "Content-Encoding: gzip")...)
	}
	post(zipped(t, strings.Repeat("x", maxBody))).want(t, 200, itoa(maxBody))
	post(zipped(t, strings.Repeat("x", maxBody+1))).wantError(t, 413, "too_large")
	largeFile := formPart(`name="a"; filename="a"`, "", strings.Repeat("x", 4*maxBody)) + formEnd
	post(zipped(t, largeFile), multiPart).wantError(t, 413, "too_large")
	if n := s.store.received.Load(); n > maxBody+smallBody || s.store.uploads.Load() != 0 {
		t.Errorf("storage got %d bytes and keeps %d uploads", n, s.store.uploads.Load())
	}
	whole := zipped(t, strings.Repeat("x", 100))
	for _, bad := range []string{"x", strings.Repeat("x", 100), whole[:len(whole)-1], whole + strings.Repeat("x", 100)} {
		post(bad).wantError(t, 400, "bad_body")
	}
	got := post(`{"a":"it is not gzip at all"}`)
	if !strings.Contains(got.body, "The Content-Encoding is gzip, but the body is not in gzip format.") {
		t.Errorf("a body that is not gzip got %s", got.body)
	}
}

// deadlineRecorder is a connection that records its read deadline.
type deadlineRecorder struct {
	*httptest.ResponseRecorder
	due time.Time
}

func (w *deadlineRecorder) SetReadDeadline(t time.Time) error { w.due = t; return nil }

// TestBusyStation checks that the time the station spends between reads does not count toward the client's time limit.
func TestBusyStation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &deadlineRecorder{ResponseRecorder: httptest.NewRecorder()}
		x := &exchange{w: w, r: httptest.NewRequest(http.MethodPost, "/objects/a", strings.NewReader("abc"))}
		b := x.body()
		for range 3 {
			if _, err := b.Read(make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
			if left := time.Until(w.due); left < bodyGracePeriod {
				t.Errorf("the client has %v for the next read, want %v", left, bodyGracePeriod)
			}
			time.Sleep(time.Hour)
		}
	})
}
