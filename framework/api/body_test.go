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
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// slow is a connection from which so many bytes come each second, and nothing once n have.
type slow struct {
	*httptest.ResponseRecorder
	n, rate  int
	ends     bool // there is an end, and no silence
	ended    bool
	deadline time.Time
	late     bool // a deadline was set behind the end, where it would end what follows
}

func (s *slow) SetReadDeadline(t time.Time) error {
	s.deadline, s.late = t, s.late || s.ended
	return nil
}

func (s *slow) Read(p []byte) (int, error) {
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
	return n, nil
}

// TestSlowBody: a client must keep up the rate, and may then take as long as its body takes.
func TestSlowBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "a.lua", "function POST(_, call) return tostring(#call.body) end")
		send := func(method, target string, body *slow) (response, time.Duration) {
			began := time.Now()
			body.ResponseRecorder = httptest.NewRecorder()
			r := httptest.NewRequest(method, "http://localhost"+target, io.NopCloser(body))
			r.ContentLength = -1
			return s.sendThrough(body, body.ResponseRecorder, r), time.Since(began)
		}
		for _, c := range []struct{ method, target string }{
			{"POST", "/objects/a"}, {"PUT", "/api/objects/a/files/f"}, {"PUT", "/api/objects/b/import"},
		} {
			for name, body := range map[string]*slow{"silent": {n: 3, rate: 3}, "dripping": {n: 1000, rate: 1}} {
				got, took := send(c.method, c.target, body)
				got.wantError(t, 408, "body_timeout")
				if took < bodyGracePeriod || took > bodyGracePeriod+time.Second {
					t.Errorf("a %s body was given %v, want about %v", name, took, bodyGracePeriod)
				}
			}
			if c.target == "/api/objects/b/import" { // which these bytes are none of
				continue
			}
			got, took := send(c.method, c.target, &slow{n: 100 * minRate, rate: minRate, ends: true})
			if got.StatusCode >= 300 || took < 100*time.Second || !strings.Contains(got.body, itoa(100*minRate)) {
				t.Errorf("a steady body got %d %s after %v", got.StatusCode, got.body, took)
			}
		}
	})
}

// TestBodyDeadlineEnds: whoever reads on at the end of a body sets no deadline, which would
// end what follows on the connection.
func TestBodyDeadlineEnds(t *testing.T) {
	w := &slow{ResponseRecorder: httptest.NewRecorder(), ends: true}
	x := exchange{w: w, r: httptest.NewRequest(http.MethodPost, "/", io.NopCloser(w))}
	b := x.body()
	for range 2 {
		if n, err := io.Copy(io.Discard, b); n != 0 || err != nil {
			t.Errorf("%d bytes, %v", n, err)
		}
	}
	if w.deadline.IsZero() || w.late {
		t.Errorf("the deadline is %v, set behind the end: %v", w.deadline, w.late)
	}
}

// TestClientGone: what changes something is carried out whether its client is there or not.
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

// TestArchives: an object goes into a file and comes back as another. Half of one never
// looks whole, and makes no object.
func TestArchives(t *testing.T) {
	s := open(t, "a.lua", echo)
	s.do("POST", "/objects/a", "", "X-Request-Id: once")
	s.do("PUT", "/api/objects/a/files/f", strings.Repeat("x", 2*streamChunkSize))
	archive := s.do("GET", "/api/objects/a/export", "")
	for name, want := range map[string]string{"Content-Type": tarType, "Content-Disposition": `attachment; filename="a.tar"`, "Cache-Control": "no-store"} {
		if got := archive.Header.Get(name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	s.do("HEAD", "/api/objects/a/export", "").want(t, 200, "")
	put := func(object, body string, headers ...string) response {
		return s.do("PUT", "/api/objects/"+object+"/import", body, headers...)
	}
	put("b", archive.body[:len(archive.body)/2]).wantError(t, 400, "bad_archive")
	put("b", archive.body, "Content-Length: "+itoa(len(archive.body)+1)).wantError(t, 400, "bad_body")
	put("b", archive.body, asJSON).wantError(t, 415, "unsupported_content_type")
	put("b", archive.body, "Content-Encoding: gzip").wantError(t, 415, "unsupported_content_encoding")
	put("a", archive.body).wantError(t, 409, "object_exists")
	s.do("GET", "/objects/b", "").wantError(t, 404, "not_found")
	put("b", archive.body, "Content-Type: "+formType).want(t, 200, `{"status":"ok","message":"The object is imported, and version 1 is live","version_id":1,"object_id":"b"}`)
	s.wantCalls("b", 1)

	s.store.fail(fmt.Errorf("the disk is gone"))
	if got := s.do("GET", "/api/objects/a/export", ""); !got.broken || got.StatusCode != http.StatusOK || len(got.body) == 0 {
		t.Errorf("half an archive: %d with %d bytes, broken off: %v", got.StatusCode, len(got.body), got.broken)
	}
}

// TestLimitsOfThePage: of the limits in HTTP.md those that are the API's hold.
func TestLimitsOfThePage(t *testing.T) {
	page, err := os.ReadFile(filepath.Join("..", "..", "HTTP.md"))
	must(t, err)
	for what, figure := range map[string]string{
		"files of a form together":                        fmt.Sprintf("%d GiB", maxFiles>>30),
		"files of a form":                                 itoa(maxParts),
		"name of an uploaded file":                        fmt.Sprintf("%d KiB", maxName>>10),
		"uploads at once":                                 fmt.Sprintf("%d,%03d", maxUploads/1000, maxUploads%1000),
		"downloads at once":                               fmt.Sprintf("%d,%03d", maxDownloads/1000, maxDownloads%1000),
		"streams of changes at once":                      itoa(maxStreams),
		"fields of a query or form":                       fmt.Sprintf("%d,%03d", maxFields/1000, maxFields%1000),
		"requests of one visitor's address":               fmt.Sprintf("50 per second (`rate`), and %d seconds' worth at once | they wait for up to %g s, then 429", burst, maxWait.Seconds()),
		"time for a body":                                 fmt.Sprintf("%g s and 1 s per %d KiB received", bodyGracePeriod.Seconds(), minRate>>10),
		"all bodies above 64 KiB whose calls run or wait": fmt.Sprintf("%d MiB", maxMemory>>20),
		"all bodies above 64 KiB that are still arriving": fmt.Sprintf("%d GiB", maxDisk>>30),
		"fields of all multipart forms above 64 KiB":      fmt.Sprintf("%d MiB", maxText>>20),
	} {
		if row := "\n| " + what + " | " + figure + " |"; !strings.Contains(string(page), row) {
			t.Errorf("HTTP.md lacks the row %q", row)
		}
	}
}

// TestLargeBodyLeavesNoFile: a station that is killed while bodies arrive leaves nothing of them.
func TestLargeBodyLeavesNoFile(t *testing.T) {
	s := open(t, "a.lua", "function POST(_, call) return tostring(#call.body) end")
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	size := 3 * smallBody
	body := io.LimitReader(readerFunc(func(p []byte) (int, error) {
		if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
			t.Errorf("there are %v, %v", files, err)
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

// TestZippedBody: a script sees what was zipped as if it had come as it is.
func TestZippedBody(t *testing.T) {
	s := open(t, "a.lua", echo)
	for _, encoding := range []string{"gzip", "GZIP", "x-gzip"} {
		for _, c := range []struct{ contentType, body string }{
			{"application/json", `{"a":"1"}`}, {formType, "a=1"}, {"multipart/form-data; boundary=B", formPart(`name="a"`, "", "1") + formEnd},
		} {
			packed := zipped(t, c.body)
			for _, header := range []string{"Content-Length: " + itoa(len(packed)), "Transfer-Encoding: chunked"} {
				body := packed
				if strings.HasSuffix(header, "chunked") {
					body = chunk(packed) + chunk("")
				}
				got := s.do("POST", "/objects/a", body, header, "Content-Encoding: "+encoding, "Content-Type: "+c.contentType).seen(t)
				if got.Request["a"] != "1" || len(got.Body) > 0 && string(got.Body) != c.body {
					t.Errorf("%s as %s became %v with the body %q", c.contentType, encoding, got.Request, got.Body)
				}
			}
		}
	}
	s.do("POST", "/objects/a", chunk(""), "Transfer-Encoding: chunked", "Content-Encoding: gzip").seen(t)
}

// TestZippedBodyRefused: the limit is for what the body unpacks to, and nothing behind it is unpacked.
func TestZippedBodyRefused(t *testing.T) {
	s := open(t, "a.lua", "function POST(_, call) return tostring(#call.body) end")
	post := func(body string, headers ...string) response {
		return s.do("POST", "/objects/a", body, append(headers, "Content-Encoding: gzip")...)
	}
	post(zipped(t, strings.Repeat("x", maxBody))).want(t, 200, itoa(maxBody))
	post(zipped(t, strings.Repeat("x", maxBody+1))).wantError(t, 413, "too_large")
	post(zipped(t, formPart(`name="a"; filename="a"`, "", strings.Repeat("x", 4*maxBody))+formEnd), multiPart).wantError(t, 413, "too_large")
	if n := s.store.received.Load(); n > maxBody+smallBody || s.store.uploads.Load() != 0 {
		t.Errorf("storage got %d bytes and keeps %d uploads", n, s.store.uploads.Load())
	}
	whole := zipped(t, strings.Repeat("x", 100))
	for _, bad := range []string{"x", strings.Repeat("x", 100), whole[:len(whole)-1], whole + strings.Repeat("x", 100)} {
		post(bad).wantError(t, 400, "bad_body")
	}
	if got := post(`{"a":"it is not gzip at all"}`); !strings.Contains(got.body, "The Content-Encoding says gzip, but the body is not gzip.") {
		t.Errorf("a body that is not gzip got %s", got.body)
	}
}

// timed is a connection that knows when the next bytes must be there.
type timed struct {
	*httptest.ResponseRecorder
	due time.Time
}

func (w *timed) SetReadDeadline(t time.Time) error { w.due = t; return nil }

// TestBusyStation: the time that the station takes for a piece of a body, on a slow disk, is not
// the client's.
func TestBusyStation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &timed{ResponseRecorder: httptest.NewRecorder()}
		x := &exchange{w: w, r: httptest.NewRequest(http.MethodPost, "/objects/a", strings.NewReader("abc"))}
		b := x.body()
		for range 3 {
			if _, err := b.Read(make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
			if left := time.Until(w.due); left < bodyGracePeriod {
				t.Errorf("the client has %v for the next piece, want %v", left, bodyGracePeriod)
			}
			time.Sleep(time.Hour)
		}
	})
}
