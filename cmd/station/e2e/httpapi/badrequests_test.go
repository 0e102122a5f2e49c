//go:build slow || external || browser || soak

package httpapi_test

import (
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestBadRequests sends invalid requests as raw bytes, so that no library corrects them. Each request must receive the documented response,
// and no request may change any data.
func TestBadRequests(t *testing.T) {
	t.Parallel()
	work := t.TempDir()
	scripts := filepath.Join(work, "scripts")
	if err := os.Mkdir(scripts, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, source := range badObjects {
		if err := os.WriteFile(filepath.Join(scripts, name+".lua"), []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	populate(t, work)
	s := stationtest.LaunchIn(t, work)
	before, stored := everything(s), digests(t, work)
	if len(before) < 3*len(badObjects) || len(stored) < 10 {
		t.Fatalf("the fixture is incomplete: %d responses, %d files", len(before), len(stored))
	}
	all := badRequests()
	queue := make(chan badRequest, len(all))
	for _, r := range all {
		queue <- r
	}
	close(queue)
	var workers sync.WaitGroup
	check := func(r badRequest) {
		if problem := sendBad(s, r); problem != "" {
			t.Errorf("%s: %s", r.Name, problem)
		}
	}
	for range 4 {
		workers.Go(func() {
			for r := range queue {
				check(r)
			}
		})
	}
	for _, r := range archives() { // a station runs only one restore at a time
		check(r)
	}
	workers.Wait()
	t.Logf("%d requests", len(all))
	if d := cmp.Diff(before, everything(s)); d != "" {
		t.Errorf("the API's responses changed:\n%s", d)
	}
	if log := s.Logs.String(); strings.Contains(log, "level=WARN") || strings.Contains(log, "level=ERROR") {
		t.Error("the station logged warnings or errors")
	}
	s.Shutdown()
	if d := cmp.Diff(stored, digests(t, work)); d != "" {
		t.Errorf("the data folder has changed:\n%s", d)
	}
}

// populate fills the objects with data, and then stops the station so that all the data is written to the data folder.
func populate(t *testing.T, work string) {
	t.Helper()
	s := stationtest.LaunchIn(t, work)
	defer s.Shutdown()
	put := func(method, path, contentType, body string, want int) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), method, s.URL+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", contentType)
		res, err := stationtest.NewClient(t).Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = res.Body.Close() }() // only the status matters
		if res.StatusCode != want {
			t.Fatalf("%s %s: %d", method, path, res.StatusCode)
		}
	}
	put("POST", "/objects/target", "text/plain", "x", 200)
	for name, content := range map[string]string{
		"f": "0123456789", "evil.html": "<script>alert(1)</script>",
		"evil.svg": `<svg xmlns="http://www.w3.org/2000/svg" onload="alert(1)"/>`,
	} {
		kind := map[string]string{".html": "text/html", ".svg": "image/svg+xml", "": "text/plain"}[filepath.Ext(name)]
		put("PUT", "/objects/album", "multipart/form-data; boundary=b", "--b\r\nContent-Disposition: form-data; name=f; filename="+name+
			"\r\nContent-Type: "+kind+"\r\n\r\n"+content+"\r\n--b--\r\n", 204)
	}
}

// everything returns the API's responses for the test objects, by path.
func everything(s *stationtest.Station) map[string]string {
	s.T.Helper()
	all := map[string]string{}
	look := func(path string) {
		a := stationtest.Get(s.T.Context(), stationtest.NewClient(s.T), s.URL+path)
		if a.Status != http.StatusOK {
			s.T.Fatalf("GET %s: %d %s", path, a.Status, a.Body)
		}
		all[path] = a.Body
	}
	look("/api/objects")
	for name := range badObjects {
		for _, rest := range []string{"/source", "/state", "/logs", "/versions", ""} {
			look("/api/objects/" + name + rest)
		}
	}
	for _, name := range []string{"f", "evil.svg", "evil.html"} {
		look("/objects/album?name=" + name)
	}
	return all
}

// digests returns the SHA-256 hashes of all scripts and of all object files in the data folder. It skips the journal. It also skips the
// audit trail, which records failed requests.
func digests(t *testing.T, work string) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, top := range []string{"scripts", "data/state", "data/logs", "data/versions", "data/files"} {
		err := filepath.WalkDir(filepath.Join(work, top), func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || strings.Contains(path, "station.internal.audit") {
				return err
			}
			content, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			sum := sha256.Sum256(content)
			all[strings.TrimPrefix(path, work)] = hex.EncodeToString(sum[:])
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return all
}

// sendBad sends a request and describes what is wrong with the response. It returns "" if the response is correct.
func sendBad(s *stationtest.Station, r badRequest) string {
	conn, err := net.Dial("tcp", strings.TrimPrefix(s.URL, "http://"))
	if err != nil {
		return err.Error()
	}
	defer func() { _ = conn.Close() }() // nothing to do if closing fails
	_ = conn.SetDeadline(time.Now().Add(stationtest.Patience))
	half := conn.(interface{ CloseWrite() error })
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		_, _ = io.WriteString(conn, r.Text) // the station may reject the request midway
		if r.Cut {
			_ = half.CloseWrite() // the connection may already be closed
		}
	}()
	in := bufio.NewReader(conn)
	res, err := readNext(in)
	if err != nil {
		return err.Error()
	}
	problem := r.Check(res.Response, res.body)
	var then []int
	if res.StatusCode == r.Status {
		_ = half.CloseWrite() // the connection may already be closed
		for {
			more, err := readNext(in)
			if err != nil {
				break
			}
			then = append(then, more.StatusCode)
		}
		<-sent
	}
	if problem == "" && !slices.Equal(then, r.Then) {
		problem = fmt.Sprintf("got further responses %v, want %v", then, r.Then)
	}
	return problem
}

type bufferedResponse struct {
	*http.Response
	body string
}

// readNext reads the next response, skipping 100 Continue.
func readNext(in *bufio.Reader) (bufferedResponse, error) {
	for {
		res, err := http.ReadResponse(in, nil)
		if err != nil {
			return bufferedResponse{}, err
		}
		body, err := io.ReadAll(res.Body)
		_ = res.Body.Close() // nothing to do if closing fails
		if err != nil || res.StatusCode != http.StatusContinue {
			return bufferedResponse{res, string(body)}, err
		}
	}
}
