package stationtest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// HTTPSStation is a station whose public listener serves HTTPS.
type HTTPSStation struct {
	*Station
	Addr   string       // the address of the HTTPS listener, such as 127.0.0.1:43210
	Client *http.Client // trusts the certificate, and sends the requests for all hosts to Addr over HTTP/2
}

// LaunchHTTPS is like LaunchIn, but adds a public listener with a self-signed certificate for the given names, which may be
// wildcards. It writes the settings file, which begins with the given settings.
//
// Chromium needs the flags --ignore-certificate-errors and --host-resolver-rules="MAP * " + Addr to reach the listener.
func LaunchHTTPS(t *testing.T, work, settings string, names ...string) *HTTPSStation {
	t.Helper()
	certFile, keyFile := filepath.Join(work, "cert.pem"), filepath.Join(work, "key.pem")
	roots := testenv.WriteCertificate(t, certFile, keyFile, names...)
	settings += fmt.Sprintf(`
transport "http" {
  listen           = "127.0.0.1:0"
  serves           = "objects"
  https            = "files"
  certificate_file = %q
  key_file         = %q
}
`, certFile, keyFile)
	if err := os.WriteFile(filepath.Join(work, "station.hcl"), []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	s := LaunchIn(t, work)
	_, addr, found := strings.Cut(s.PublicURL, "https://")
	if !found {
		t.Fatalf("the station announced no HTTPS listener: %q", s.PublicURL)
	}
	addr = addr[:strings.IndexAny(addr+",", ",;")]
	return &HTTPSStation{Station: s, Addr: addr, Client: TLSClient(t, addr, roots)}
}

// TLSClient returns a client that trusts roots and sends every request to addr over HTTP/2, regardless of the host name.
func TLSClient(t *testing.T, addr string, roots *x509.CertPool) *http.Client {
	tr := &http.Transport{
		ForceAttemptHTTP2: true,
		TLSClientConfig:   &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, addr)
		},
	}
	t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr, Timeout: Patience}
}
