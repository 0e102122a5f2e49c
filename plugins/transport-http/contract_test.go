package transporthttp_test

import (
	"crypto/tls"
	"log/slog"
	"net/http"
	"path/filepath"
	"testing"

	transporthttp "github.com/dbbasic/station/plugins/transport-http"
	"github.com/dbbasic/station/sdk/testenv"
	"github.com/dbbasic/station/sdk/transport"
	"github.com/dbbasic/station/sdk/transport/transporttest"
)

func TestContract(t *testing.T) {
	transporttest.Run(t, transporttest.Harness{
		New:    func() transport.Transport { return transporthttp.New(slog.New(slog.DiscardHandler), "test") },
		Client: func(dial transporttest.Dial) http.RoundTripper { return &http.Transport{DialContext: dial} },
	})
}

// TestContractOverTLS runs the conformance suite over HTTPS, with HTTP/1.1 and with HTTP/2.
func TestContractOverTLS(t *testing.T) {
	certFile, keyFile := filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
	roots := testenv.WriteCertificate(t, certFile, keyFile, "localhost")
	for _, version := range []string{"HTTP1", "HTTP2"} {
		t.Run(version, func(t *testing.T) {
			transporttest.Run(t, transporttest.Harness{
				New:     func() transport.Transport { return transporthttp.New(slog.New(slog.DiscardHandler), "test") },
				Options: map[string]string{"https": "files", "certificate_file": certFile, "key_file": keyFile},
				Scheme:  "https",
				Client: func(dial transporttest.Dial) http.RoundTripper {
					config := &tls.Config{RootCAs: roots}
					return &http.Transport{DialContext: dial, TLSClientConfig: config, ForceAttemptHTTP2: version == "HTTP2"}
				},
			})
		})
	}
}
