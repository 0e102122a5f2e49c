package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/dbbasic/station/sdk/transport"
	"github.com/dbbasic/station/sdk/transport/transporttest"
)

// TestContract runs the transport conformance suite.
func TestContract(t *testing.T) {
	example := httptest.NewTLSServer(nil) // started only to borrow its certificate
	defer example.Close()
	certificate := example.TLS.Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(certificate.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	trust := x509.NewCertPool()
	trust.AddCert(example.Certificate())
	transporttest.Run(t, transporttest.Harness{
		New: func() transport.Transport { return transport.New(info, configure) },
		Options: map[string]string{
			"certificate": write(t, "CERTIFICATE", certificate.Certificate[0]),
			"key":         write(t, "PRIVATE KEY", key),
		},
		Scheme: "https",
		Client: func(dial transporttest.Dial) http.RoundTripper {
			return &http.Transport{DialContext: dial, TLSClientConfig: &tls.Config{RootCAs: trust, ServerName: "example.com"}}
		},
	})
}

// write writes a PEM file and returns its path.
func write(t *testing.T, blockType string, der []byte) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "file.pem")
	if err := os.WriteFile(name, pem.EncodeToMemory(&pem.Block{Type: blockType, Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}
