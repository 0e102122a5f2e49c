//go:build slow

package https_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// closedPort is a port on which nothing listens. Pointing one type of ACME challenge at it forces the station to use the other type.
const closedPort = 1

// save saves the shop object with the given host name.
func (s *autoStation) save(host string) {
	s.T.Helper()
	body := fmt.Sprintf(`{"code": %q}`, site(host))
	s.Exchange(http.MethodPut, "/api/objects/shop/source", strings.NewReader(body), 0, "Content-Type", "application/json")
}

// visit requests a site over a new connection and returns the serial number of its certificate.
func (s *autoStation) visit(host, path string) (serial string, err error) {
	c := stationtest.TLSClient(s.T, s.tlsAddr(), s.pebble.roots)
	defer c.CloseIdleConnections()
	res, err := c.Get("https://" + host + path)
	if err != nil {
		return "", err
	}
	defer res.Body.Close() //nolint:errcheck // only the status matters
	if res.StatusCode != http.StatusOK || res.ProtoMajor != 2 {
		return "", fmt.Errorf("got %s over %s, want 200 over HTTP/2", res.Status, res.Proto)
	}
	return res.TLS.PeerCertificates[0].SerialNumber.String(), nil
}

// mustVisit is like visit, but fails the test on error. It retries an attempt that failed only after a long wait, because on an overloaded
// machine the TLS handshake can time out before the certificate has been issued.
func (s *autoStation) mustVisit(host, path string) (serial string) {
	s.T.Helper()
	var err error
	testenv.Until(s.T, "the order completes", func() bool {
		began := time.Now()
		serial, err = s.visit(host, path)
		return err == nil || time.Since(began) < 5*time.Second
	})
	if err != nil {
		s.T.Fatalf("%s: %v", host, err)
	}
	return serial
}

// awaitHealth waits until the output of "station health" contains text or, if contains is false, until it no longer does.
func (s *autoStation) awaitHealth(text string, contains bool) {
	s.T.Helper()
	testenv.Until(s.T, fmt.Sprintf("health mentions %q: %t", text, contains), func() bool {
		out := stationtest.Shell(s.T, s.work, s.URL, "station health || true")
		return strings.Contains(out, text) == contains
	})
}

// TestAutomaticCertificate checks that saving a script is enough to serve it over HTTPS with either type of challenge, and that neither a
// restart nor a request for an unknown name triggers a certificate order.
func TestAutomaticCertificate(t *testing.T) {
	t.Parallel()
	s := startAuto(t, "")
	s.pebble.validateAt(closedPort, s.tlsPort)
	s.save("alpn.example.com")
	s.mustVisit("alpn.example.com", "/")
	s.pebble.validateAt(s.httpPort, closedPort)
	s.save("shop.example.com")
	serial := s.mustVisit("shop.example.com", "/")

	plain := fmt.Sprintf("http://shop.example.com:%d/cart?a=1", s.httpPort)
	res := stationtest.Send(t, stationtest.LoopbackClient(), http.MethodGet, plain, "", nil)
	if to := res.Header.Get("Location"); res.Status != http.StatusPermanentRedirect || to != "https://shop.example.com/cart?a=1" {
		t.Errorf("plain HTTP: got %d to %q", res.Status, to)
	}
	checkKeyFiles(t, filepath.Join(s.work, "data", "transports", "http"))

	orders := len(s.pebble.ordered())
	s.Shutdown()
	s.launch(t)
	if got := s.mustVisit("shop.example.com", "/"); got != serial {
		t.Errorf("after a restart, the certificate is %s, want %s", got, serial)
	}
	unknown := []string{"", "localhost", "shop.localhost", "x.shop.example.com", "alpn.example.com"}
	for i := range 1000 {
		unknown = append(unknown, fmt.Sprintf("unknown%d.example.com", i))
	}
	for _, name := range unknown {
		//nolint:gosec // any certificate is a failure
		config := &tls.Config{ServerName: name, InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}}
		if c, err := tls.Dial("tcp", s.tlsAddr(), config); err == nil {
			_ = c.Close()
			t.Errorf("the station has a certificate for %q", name)
		}
	}
	if extra := s.pebble.ordered()[orders:]; len(extra) > 0 {
		t.Errorf("the restart and the unknown names caused the orders %v", extra)
	}
}

// TestTenantCertificates checks that only existing tenants get certificates, and that a failed order is reported while its tenant exists.
func TestTenantCertificates(t *testing.T) {
	t.Parallel()
	s := startAuto(t, "")
	const salon = `object = { instances = { max = 9, create = 'open' }, host = '*.example.com', access = 'public' } ` +
		`function open() end function GET() return 'ok' end`
	s.Fetch(http.MethodPut, "/api/objects/salon/source", strings.NewReader(`{"code": "`+salon+`"}`), http.StatusOK)
	if _, err := s.visit("ada.example.com", "/"); err == nil || len(s.pebble.ordered()) > 0 {
		t.Fatalf("a missing tenant: got %v and the orders %v", err, s.pebble.ordered())
	}
	stationtest.Shell(t, s.work, s.URL, "station create salon:ada && station create salon:bob")
	s.mustVisit("ada.example.com", "/")

	s.pebble.validateAt(closedPort, closedPort)
	if _, err := s.visit("bob.example.com", "/"); err == nil {
		t.Fatal("got a certificate without a validation")
	}
	s.awaitHealth("bob.example.com has no certificate", true)
	stationtest.Shell(t, s.work, s.URL, "station rm salon:bob --yes")
	s.awaitHealth("has no certificate", false)
}

// checkKeyFiles checks that only the owner can read the private keys in dir.
func checkKeyFiles(t *testing.T, dir string) {
	t.Helper()
	keys := 0
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".key" {
			return err
		}
		keys++
		info, err := entry.Info()
		if err == nil && info.Mode().Perm() != 0o600 {
			t.Errorf("%s has mode %v, want 0600", path, info.Mode())
		}
		return err
	})
	if err != nil || keys != 3 {
		t.Errorf("found %d private keys, want one for the account and two for certificates: %v", keys, err)
	}
}

// TestRenewalUnderLoad checks that no request fails before, during or after a renewal.
func TestRenewalUnderLoad(t *testing.T) {
	t.Parallel()
	s := startAuto(t, "")
	s.pebble.renewEarly.Store(true)
	s.save("shop.example.com")
	old := s.mustVisit("shop.example.com", "/")

	var before, after atomic.Int64 // requests with the old and with a new certificate
	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	for range 8 {
		clients.Go(func() {
			for ctx.Err() == nil {
				switch serial, err := s.visit("shop.example.com", "/"); {
				case err != nil:
					t.Errorf("a request failed: %v", err)
					return
				case serial == old:
					before.Add(1)
				default:
					after.Add(1)
				}
			}
		})
	}
	testenv.Until(t, "requests use the old certificate", func() bool { return before.Load() >= 50 || t.Failed() })
	s.pebble.renewEarly.Store(false)
	testenv.Until(t, "requests use the new certificate", func() bool { return after.Load() >= 50 || t.Failed() })
}

// TestOwnName checks that the station obtains a certificate for its domain setting, whether that is a DNS name or an IP address.
func TestOwnName(t *testing.T) {
	t.Parallel()
	for domain, profile := range map[string]string{"station.example.com": "", "127.0.0.1": "shortlived"} {
		s := startAuto(t, fmt.Sprintf("domain = %q", domain))
		s.mustVisit(domain, "/console/")
		if orders := s.pebble.ordered(); len(orders) != 1 || orders[0].Profile != profile {
			t.Errorf("%s: got the orders %v, want one with the profile %q", domain, orders, profile)
		}
	}
}

// TestFailedOrder checks that the health report explains why a certificate is missing and that clients cannot make the station retry a
// failed order.
func TestFailedOrder(t *testing.T) {
	t.Parallel()
	s := startAuto(t, "")
	s.save("nodns.example.com")
	s.awaitHealth("nodns.example.com has no certificate yet", true)
	if _, err := s.visit("nodns.example.com", "/"); err == nil {
		t.Fatal("the station has a certificate for a name without a DNS record")
	}
	s.awaitHealth("nodns.example.com has no certificate: the certificate authority reported", true)
	orders := len(s.pebble.ordered())
	if _, err := s.visit("nodns.example.com", "/"); err == nil || len(s.pebble.ordered()) != orders {
		t.Errorf("a second request got the error %v and caused the orders %v", err, s.pebble.ordered()[orders:])
	}
	s.Fetch(http.MethodGet, "/health/ready", nil, http.StatusOK)
	s.save("shop.example.com")
	s.mustVisit("shop.example.com", "/")
	s.awaitHealth("certificate", false)
}

// TestDamagedFiles checks that the station replaces damaged certificate files, such as those left by a crash during a renewal.
func TestDamagedFiles(t *testing.T) {
	t.Parallel()
	s := startAuto(t, "")
	s.save("shop.example.com")
	old := s.mustVisit("shop.example.com", "/")
	s.Shutdown()
	dir := filepath.Join(s.work, "data", "transports", "http")
	keys, err := filepath.Glob(filepath.Join(dir, "certificates", "*", "*", "*.key"))
	if err != nil || len(keys) != 1 {
		t.Fatalf("found the keys %v: %v", keys, err)
	}
	testenv.WriteCertificate(t, filepath.Join(t.TempDir(), "unused.pem"), keys[0], "shop.example.com")
	if err := os.WriteFile(filepath.Join(dir, "locks", "issue_cert_shop.example.com.lock"), make([]byte, 64), 0o600); err != nil {
		t.Fatal(err)
	}

	s.launch(t)
	if _, err := s.visit("shop.example.com", "/"); err == nil {
		t.Fatal("the station uses a key that does not match the certificate")
	}
	s.awaitHealth("private key does not match", true)
	s.Shutdown() // skips the delay after a failure
	s.launch(t)
	if s.mustVisit("SHOP.example.com", "/") == old {
		t.Error("the certificate was not replaced")
	}
}
