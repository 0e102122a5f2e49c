package transporthttp

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/testenv"
	"github.com/dbbasic/station/sdk/transport"
)

// tlsTransport is a transport that serves HTTPS from certificate files, in a synctest bubble.
type tlsTransport struct {
	*Transport
	t                 *testing.T
	ln                *pipes
	certFile, keyFile string
	roots             *x509.CertPool
	end               func() time.Duration // stops the transport, and returns how long that took
}

// withTLS is like withTransport, but uses TLS. The station has the host names a.example and b.example, and the certificate covers only
// a.example.
func withTLS(t *testing.T, options map[string]string, station http.HandlerFunc, f func(t *testing.T, s *tlsTransport)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &tlsTransport{
			Transport: New(slog.New(slog.DiscardHandler), "test"),
			t:         t,
			ln:        &pipes{conns: make(chan net.Conn), done: make(chan struct{})},
			certFile:  filepath.Join(t.TempDir(), "cert.pem"),
			keyFile:   filepath.Join(t.TempDir(), "key.pem"),
		}
		s.roots = testenv.WriteCertificate(t, s.certFile, s.keyFile, "a.example")
		all := map[string]string{"https": "files", "certificate_file": s.certFile, "key_file": s.keyFile}
		maps.Copy(all, options)
		if err := s.Configure(t.Context(), plugin.Config{Station: "here", Options: all}); err != nil {
			t.Fatal(err)
		}
		names := func(context.Context) ([]string, error) { return []string{"a.example", "b.example"}, nil }
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan error, 1)
		go func() { done <- s.Serve(ctx, s.ln, transport.WithHostNames(station, names)) }()
		s.end = sync.OnceValue(func() time.Duration {
			start := time.Now()
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
			return time.Since(start)
		})
		defer time.Sleep(time.Hour) // lets the remaining timeouts expire
		defer s.end()
		f(t, s)
	})
}

// connect opens a connection that speaks the given major version of HTTP.
func (s *tlsTransport) connect(version int) *http.ClientConn {
	s.t.Helper()
	tr := &http.Transport{
		ForceAttemptHTTP2: version == 2,
		TLSClientConfig:   &tls.Config{RootCAs: s.roots},
		DialContext:       func(context.Context, string, string) (net.Conn, error) { return s.ln.dial(), nil },
	}
	c, err := tr.NewClientConn(context.Background(), "https", "a.example:443")
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

// send sends a request and returns the response without reading its body.
func send(c *http.ClientConn, path string, body io.Reader) (*http.Response, error) {
	r, err := http.NewRequestWithContext(context.Background(), http.MethodPost, "https://a.example"+path, body)
	if err != nil {
		return nil, err
	}
	return c.RoundTrip(r)
}

// complete sends a request and reads the response.
func complete(c *http.ClientConn, path string, body io.Reader) error {
	res, err := send(c, path, body)
	if err != nil {
		return err
	}
	defer res.Body.Close() //nolint:errcheck // Copy reports any error
	_, err = io.Copy(io.Discard, res.Body)
	return err
}

// slowStation reads the request body. It then takes a minute to respond to /slow, or opens an event stream for /events.
func slowStation(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body) // the client notices a failure
	switch r.URL.Path {
	case "/slow":
		time.Sleep(time.Minute)
	case "/events":
		w.Header().Set("Content-Type", "text/event-stream")
		w.WriteHeader(http.StatusOK)
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}
}

// TestTLSEviction checks that a full listener evicts a TLS connection that is waiting for its client, but not one that is waiting for the
// station.
func TestTLSEviction(t *testing.T) {
	for _, version := range []int{1, 2} {
		withTLS(t, map[string]string{"max_connections": "1"}, slowStation, func(t *testing.T, s *tlsTransport) {
			result := make(chan error, 1)
			busy := s.connect(version)
			go func() { result <- complete(busy, "/slow", nil) }()
			time.Sleep(time.Minute - 5*time.Second)
			stalled := s.connect(version)
			if err := <-result; err != nil {
				t.Errorf("HTTP/%d: a running request was evicted: %v", version, err)
			}

			body, upload := io.Pipe()
			defer upload.Close() //nolint:errcheck // cannot fail
			go func() { _ = complete(stalled, "/", body) }()
			time.Sleep(time.Second)
			start := time.Now()
			if err := complete(s.connect(version), "/", nil); err != nil || time.Since(start) > time.Second {
				t.Errorf("HTTP/%d: a stalled upload delayed another client by %v: %v", version, time.Since(start), err)
			}
		})
	}
}

// TestHTTP2EventStreams checks that a connection is exempt from the limits while it has an open event stream, and only then.
func TestHTTP2EventStreams(t *testing.T) {
	withTLS(t, map[string]string{"max_connections": "1"}, slowStation, func(t *testing.T, s *tlsTransport) {
		listen := func(c *http.ClientConn) io.Closer {
			res, err := send(c, "/events", nil)
			if err != nil {
				t.Fatal(err)
			}
			return res.Body
		}
		first := s.connect(2)
		streams := []io.Closer{listen(first), listen(first), listen(first)}
		second := s.connect(2)
		last := listen(second)
		time.Sleep(time.Hour)
		for _, stream := range streams {
			if err := complete(first, "/", nil); err != nil {
				t.Fatalf("a request next to an event stream failed: %v", err)
			}
			_ = stream.Close()
			synctest.Wait()
		}
		if err := complete(first, "/", nil); err != nil {
			t.Errorf("the connection was closed although a slot was free: %v", err)
		}
		_ = last.Close()
		synctest.Wait()
		if second.Err() == nil {
			t.Error("a connection without an event stream stayed open beyond max_connections")
		}
	})
}

// TestTLSShutdown checks that idle connections do not delay a shutdown, and that running requests complete.
func TestTLSShutdown(t *testing.T) {
	const work = 3 * time.Second
	station := func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			time.Sleep(work)
		}
	}
	for _, version := range []int{1, 2} {
		withTLS(t, nil, station, func(t *testing.T, s *tlsTransport) {
			s.connect(version) // never used
			if err := complete(s.connect(version), "/", nil); err != nil {
				t.Fatal(err)
			}
			busy, result := s.connect(version), make(chan error, 1)
			go func() { result <- complete(busy, "/slow", nil) }()
			synctest.Wait()
			if took := s.end(); took > work+2*time.Second {
				t.Errorf("HTTP/%d: the shutdown took %v", version, took)
			}
			if err := <-result; err != nil {
				t.Errorf("HTTP/%d: a running request failed: %v", version, err)
			}
		})
	}
}

// TestCertificateFiles checks that changed files are reloaded, and that Health reports broken files and missing names.
func TestCertificateFiles(t *testing.T) {
	withTLS(t, nil, hello, func(t *testing.T, s *tlsTransport) {
		expect := func(want string) {
			t.Helper()
			time.Sleep(3 * checkInterval)
			health := s.Health(t.Context())
			var got string
			for _, c := range health.Certificates {
				got += c.Problem
			}
			if !health.OK || !strings.HasPrefix(got, want) || want == "" && got != "" {
				t.Errorf("Health = %+v, want the problem %q", health, want)
			}
			if err := complete(s.connect(2), "/", nil); err != nil {
				t.Error(err)
			}
		}
		expect("b.example has no certificate")
		s.roots = testenv.WriteCertificate(t, s.certFile, s.keyFile, "a.example", "b.example")
		expect("")
		if err := os.WriteFile(s.keyFile, []byte("broken"), 0o600); err != nil {
			t.Fatal(err)
		}
		expect("Cannot reload certificate_file and key_file")
	})
}

func TestRedirect(t *testing.T) {
	h := redirectHandler(slog.New(slog.DiscardHandler), t.TempDir())
	for from, want := range map[string]string{
		"http://a.example/a%2Fb?c=d":                    "https://a.example/a%2Fb?c=d",
		"http://a.example:80//b.example":                "https://a.example//b.example",
		"http://[2001:db8::1]:80/":                      "https://[2001:db8::1]/",
		"http://a.example/.well-known/acme-challenge/x": "https://a.example/.well-known/acme-challenge/x",
	} {
		res := transport.Do(h, httptest.NewRequest(http.MethodGet, from, nil), 1000)
		if got := res.Header.Get("Location"); res.Status != http.StatusPermanentRedirect || got != want {
			t.Errorf("%s: got %d %s, want 308 %s", from, res.Status, got, want)
		}
	}
}

func TestInvalidHTTPSOptions(t *testing.T) {
	for want, options := range map[string]map[string]string{
		`acme_email option applies only to a block with https = "auto"`: {"https": "redirect", "acme_email": "a@example.com"},
		"key_file options apply only with https":                        {"key_file": "/key.pem"},
		"needs the certificate_file and key_file options":               {"https": "files", "key_file": "/key.pem"},
		"must be an absolute path":                                      {"https": "files", "key_file": "key.pem"},
		"Cannot load certificate_file":                                  {"https": "files", "key_file": "/", "certificate_file": "/"},
		"must be an email address":                                      {"https": "auto", "acme_email": "admin"},
		"starts with https://":                                          {"https": "auto", "acme_directory": "http://ca.example"},
		"contains no certificate":                                       {"https": "auto", "acme_ca_file": os.DevNull},
	} {
		err := New(slog.New(slog.DiscardHandler), "test").Configure(t.Context(), plugin.Config{Options: options})
		if errs.KindOf(err) != errs.Invalid || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want %q", options, err, want)
		}
	}
}
