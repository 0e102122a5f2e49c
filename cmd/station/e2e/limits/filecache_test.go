//go:build slow || external || browser || soak

package limits_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const downloadScript = `object = { access = "public", host = "files.example" }
function GET(request)
  if request.deny then fail(403, "denied", "No.") end
  return files.response("f"), 200, "text/plain"
end
function DELETE() files.delete("f") end`

// numberedLines returns about size bytes of text in which every part is different.
func numberedLines(size int) string {
	var b strings.Builder
	for i := 0; b.Len() < size; i++ {
		fmt.Fprintln(&b, "line", i)
	}
	return b.String()
}

// TestFileCache follows a file through the cache of a real station.
func TestFileCache(t *testing.T) {
	t.Parallel()
	cache, work := stationtest.NewFileCache(t), stationtest.WorkDirWith(t, "download", downloadScript)
	cmd := stationtest.ServeCommand(t, filepath.Join(work, "scripts"), filepath.Join(work, "data"))
	cmd.Env = cache.Env()
	s := stationtest.Launch(t, cmd)
	c, content := stationtest.NewClient(t), numberedLines(1<<20)
	want := func(query string, header map[string]string, status int, body string) {
		t.Helper()
		got := stationtest.Send(t, c, "GET", s.URL+"/objects/download"+query, "", header)
		if got.Status != status || !strings.Contains(got.Body, body) {
			t.Fatalf("%s with %v: got %d with %d bytes, want %d", query, header, got.Status, len(got.Body), status)
		}
	}
	fill := func() []string {
		t.Helper()
		for range 2 {
			want("", map[string]string{"Accept-Encoding": "identity"}, 200, content)
			want("", nil, 200, content) // net/http requests gzip
		}
		return cache.Await(2)
	}
	upload := func() { s.Exchange("PUT", "/api/objects/download/files/f", strings.NewReader(content), 0) }

	upload()
	copies := fill()
	want("", map[string]string{"Range": "bytes=100000-899999"}, 206, content[100_000:900_000])
	want("?deny=1", nil, 403, "denied")
	for _, path := range copies { // as by a program that cleans the temporary folder
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
	fill()

	content = "replaced\n" + content
	upload()
	cache.Await(0)
	fill()
	s.Exchange("DELETE", "/objects/download", nil, http.StatusNoContent)
	cache.Await(0)

	upload()
	fill()
	stationtest.Shell(t, work, s.URL, "station rm download --yes")
	cache.Await(0)
}

// TestCachedDownloadsPerClient checks that a download that the transport sends counts toward its client's limit until it ends.
func TestCachedDownloadsPerClient(t *testing.T) {
	t.Parallel()
	work := stationtest.WorkDirWith(t, "download", downloadScript)
	const settings = `transport "http" {
  listen = "127.0.0.1:0"
  serves = "objects"
  max_downloads_per_client = 1
  compress = false
}`
	if err := os.WriteFile(filepath.Join(work, "station.hcl"), []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	s := stationtest.LaunchIn(t, work)
	content := numberedLines(32 << 20) // more than the sockets buffer
	s.Exchange("PUT", "/api/objects/download/files/f", strings.NewReader(content), 0)
	public, _, _ := strings.Cut(s.PublicURL, ",")
	c, site := stationtest.LoopbackClient(), stationtest.SiteURL("download", public)
	stalled, err := c.Get(site)
	if err != nil || stalled.StatusCode != http.StatusOK || stalled.Uncompressed {
		t.Fatalf("got %+v, %v", stalled, err)
	}
	if got := stationtest.Get(t.Context(), c, site); got.Status != http.StatusTooManyRequests {
		t.Errorf("a second download got %d, want 429", got.Status)
	}
	_ = stalled.Body.Close()
	testenv.Until(t, "the client may download again", func() bool {
		return stationtest.Get(t.Context(), c, site).Body == content
	})
}

// TestCachedDownloadsOverHTTPS checks the path on which the transport cannot use sendfile.
func TestCachedDownloadsOverHTTPS(t *testing.T) {
	t.Parallel()
	s := stationtest.LaunchHTTPS(t, stationtest.WorkDirWith(t, "download", downloadScript), "", "files.example")
	content := numberedLines(1 << 20)
	s.Exchange("PUT", "/api/objects/download/files/f", strings.NewReader(content), 0)
	http1 := s.Client.Transport.(*http.Transport).Clone()
	http1.Protocols, http1.TLSClientConfig.NextProtos = new(http.Protocols), nil
	http1.Protocols.SetHTTP1(true)
	defer http1.CloseIdleConnections()
	for _, c := range []*http.Client{s.Client, {Transport: http1}} {
		for _, encoding := range []string{"identity", "identity", ""} {
			header := map[string]string{}
			if encoding != "" {
				header["Accept-Encoding"] = encoding
			}
			if got := stationtest.Send(t, c, "GET", "https://files.example/", "", header); got.Body != content {
				t.Errorf("with %v: got %d with %d bytes", header, got.Status, len(got.Body))
			}
		}
	}
}

// TestTemporaryFolderDeleted checks that a station that has lost the sockets for large responses is not ready.
func TestTemporaryFolderDeleted(t *testing.T) {
	t.Parallel()
	cache, work := stationtest.NewFileCache(t), stationtest.WorkDirWith(t, "download", downloadScript)
	cmd := stationtest.ServeCommand(t, filepath.Join(work, "scripts"), filepath.Join(work, "data"))
	cmd.Env = cache.Env()
	s, c := stationtest.Launch(t, cmd), stationtest.NewClient(t)
	stationtest.Send(t, c, "GET", s.URL+"/health", "", nil) // once the transport responds, its socket exists
	cache.Delete()
	testenv.Until(t, "the station reports the missing folder", func() bool {
		got := stationtest.Send(t, c, "GET", s.URL+"/health", "", nil)
		return strings.Contains(got.Body, `"ready":false`) && strings.Contains(got.Body, "without the temporary folder")
	})
}
