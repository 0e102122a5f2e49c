package stationtest

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/testenv"
)

// Fetch sends a request, checks the status, and returns the response body.
func (s *Station) Fetch(method, path string, body io.Reader, want int) []byte {
	s.T.Helper()
	var b bytes.Buffer
	s.transfer(&b, method, path, body, want)
	return b.Bytes()
}

// BundledResponse is the response of a bundled object.
type BundledResponse struct {
	Code    int
	Body    string
	Status  string
	Message string
}

// CallBundled calls a bundled object, with request as the JSON body unless it is nil.
func (s *Station) CallBundled(c *http.Client, method, object, query string, request any) BundledResponse {
	s.T.Helper()
	text, raw := request.(string)
	body := []byte(text)
	if !raw && request != nil {
		var err error
		if body, err = json.Marshal(request); err != nil {
			s.T.Fatal(err)
		}
	}
	r := Send(s.T, c, method, s.URL+"/objects/"+object+query, string(body), map[string]string{"Content-Type": "application/json"})
	a := BundledResponse{Code: r.Status, Body: r.Body}
	if a.Code == http.StatusOK {
		if err := json.Unmarshal([]byte(r.Body), &a); err != nil {
			s.T.Fatalf("%s %s: %v in %s", method, object, err, r.Body)
		}
	}
	return a
}

// Response is an HTTP response whose body has been read.
type Response struct {
	Status int
	Header http.Header
	Body   string
}

func (r Response) String() string { return fmt.Sprintf("%d %s", r.Status, r.Body) }

// Send sends a request with a form or JSON body. It does not follow redirects.
func Send(t *testing.T, c *http.Client, method, address, body string, header map[string]string) Response {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, address, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	for name, value := range header {
		req.Header.Set(name, value)
	}
	once := http.Client{
		Transport:     c.Transport,
		Timeout:       Patience,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	resp, err := once.Do(req)
	if err != nil {
		t.Fatalf("%s %s: %v", method, address, err)
	}
	defer func() { _ = resp.Body.Close() }() // nothing to do if closing fails
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatalf("%s %s: %v", method, address, err)
	}
	return Response{resp.StatusCode, resp.Header, string(text)}
}

// RunProxy runs a proxy until the test ends, and logs the proxy's output if the test fails.
func RunProxy(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	logs := &LockedBuffer{}
	cmd.Stdout, cmd.Stderr = logs, logs
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // the proxy has no state to save
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("output of %s:\n%s", filepath.Base(cmd.Path), logs)
		}
	})
}

// ThroughNginx starts nginx with the given server blocks and returns a client that sends every request there. Ports 80 and 443 are Unix
// sockets, so the X-Test-Client header sets the client address.
func ThroughNginx(t *testing.T, servers string) *http.Client {
	t.Helper()
	path := testenv.Program(t, "nginx")
	work, err := os.MkdirTemp("", "nginx-") // a socket's path must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(work) }) // a leftover temporary folder is harmless
	config := "daemon off;\nmaster_process off;\npid pid;\nevents {}\nhttp {\naccess_log off;\n" +
		"set_real_ip_from unix:;\nreal_ip_header X-Test-Client;\n"
	for _, of := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		config += fmt.Sprintf("%s_temp_path %s;\n", of, of)
	}
	config += regexp.MustCompile(`listen (80|443)`).ReplaceAllString(servers, "listen unix:"+work+"/$1") + "}\n"
	if err := WriteNew(filepath.Join(work, "nginx.conf"), config); err != nil {
		t.Fatal(err)
	}
	RunProxy(t, exec.Command(path, "-e", "stderr", "-p", work, "-c", "nginx.conf"))
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(address)
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(work, port))
	}
	testenv.Until(t, "nginx accepts connections", func() bool {
		c, err := dial(t.Context(), "", ":80")
		return err == nil && c.Close() == nil
	})
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}
}

// OneShotClient returns a client that opens a connection per request. With keep-alive, net/http would silently repeat a GET on a closed
// connection, and idle connections would count against the station's limit.
func OneShotClient() *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: Patience}
}

// Exchange sends a request, checks the status (0 means 200 or 201), and returns a hash of the response body.
func (s *Station) Exchange(method, path string, body io.Reader, want int, headers ...string) string {
	s.T.Helper()
	h := sha256.New()
	s.transfer(h, method, path, body, want, headers...)
	return hex.EncodeToString(h.Sum(nil))
}

// transfer is like Exchange, but copies the response body to w.
func (s *Station) transfer(w io.Writer, method, path string, body io.Reader, want int, headers ...string) {
	s.T.Helper()
	req, err := http.NewRequestWithContext(s.T.Context(), method, s.URL+path, body)
	if err != nil {
		s.T.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	c := NewClient(s.T)
	c.Timeout = 10 * time.Minute // large transfers can be slow
	res, err := c.Do(req)
	if err != nil {
		s.T.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }() // nothing to do if closing fails
	ok := res.StatusCode == want || want == 0 && (res.StatusCode == http.StatusOK || res.StatusCode == http.StatusCreated)
	if !ok {
		text, err := io.ReadAll(io.LimitReader(res.Body, 1000))
		s.T.Fatalf("%s %s: %d %q, %v; want %d", method, path, res.StatusCode, text, err, want)
	}
	if _, err := io.Copy(w, res.Body); err != nil {
		s.T.Fatalf("%s %s: %v", method, path, err)
	}
}

// WriteNew writes a file, and fails if it already exists.
func WriteNew(path, text string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// LoopbackClient returns a client that resolves every host name to 127.0.0.1, as browsers do for .localhost.
func LoopbackClient() *http.Client {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(address)
		return (&net.Dialer{}).DialContext(ctx, network, "127.0.0.1:"+port)
	}
	return &http.Client{Timeout: Patience, Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}
}

var uncachedURLs atomic.Int64

// Uncached appends a query parameter with a new value to a URL or path. The station has no cached response for the result, so a request
// for it runs the script.
func Uncached(url string) string {
	separator := "?"
	if strings.Contains(url, "?") {
		separator = "&"
	}
	return fmt.Sprint(url, separator, "unique=", uncachedURLs.Add(1))
}
