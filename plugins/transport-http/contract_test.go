package transporthttp_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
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
					if version == "HTTP2" {
						dial = withSendBuffer(dial)
					}
					config := &tls.Config{RootCAs: roots}
					return &http.Transport{DialContext: dial, TLSClientConfig: config, ForceAttemptHTTP2: version == "HTTP2"}
				},
			})
		})
	}
}

// withSendBuffer returns a dial function whose connections never block in Write. The HTTP/2 client holds a mutex while it writes, and the
// suite's fake clock cannot advance while another goroutine is waiting for that mutex.
func withSendBuffer(dial transporttest.Dial) transporttest.Dial {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		idle := make(chan struct{})
		close(idle)
		return &bufferedConn{Conn: c, sent: idle}, nil
	}
}

type bufferedConn struct {
	net.Conn
	sent chan struct{} // closed when all earlier writes are complete
}

// Write implements net.Conn. crypto/tls never calls it concurrently.
func (c *bufferedConn) Write(b []byte) (int, error) {
	data, previous, sent := bytes.Clone(b), c.sent, make(chan struct{})
	c.sent = sent
	go func() {
		defer close(sent)
		<-previous
		_, _ = c.Conn.Write(data) // reads report a broken connection
	}()
	return len(b), nil
}
