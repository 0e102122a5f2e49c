//go:build slow || external || browser

package https_test

import (
	"bytes"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/letsencrypt/pebble/v2/ca"
	"github.com/letsencrypt/pebble/v2/db"
	"github.com/letsencrypt/pebble/v2/va"
	"github.com/letsencrypt/pebble/v2/wfe"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// pebble is an in-process instance of Let's Encrypt's ACME test server. It validates challenges over the network.
type pebble struct {
	directory string         // the ACME directory URL
	caFile    string         // the certificate of the directory's HTTPS server
	roots     *x509.CertPool // trusts the certificates that Pebble issues

	store    *db.MemoryStore
	ca       *ca.CAImpl
	resolver string
	api      atomic.Pointer[http.Handler]

	// While renewEarly is set, Pebble tells clients that their certificates are due for renewal and delays every order except the first.
	renewEarly atomic.Bool

	mu     sync.Mutex
	orders []order
}

// order is an ACME order.
type order struct {
	Identifiers []struct{ Value string }
	Profile     string
}

var discard = log.New(io.Discard, "", 0)

// startPebble starts an ACME server. Call validateAt before the first order.
func startPebble(t *testing.T, names *nameServer) *pebble {
	t.Helper()
	p := &pebble{store: db.NewMemoryStore(), roots: x509.NewCertPool(), resolver: names.tcpAddr}
	p.ca = ca.New(discard, p.store, "", "ecdsa", 0, 1, map[string]ca.Profile{"default": {}, "shortlived": {}})
	p.roots.AddCert(p.ca.GetRootCert(0).Cert)
	srv := httptest.NewTLSServer(p)
	t.Cleanup(srv.Close)
	p.directory, p.caFile = srv.URL+wfe.DirectoryPath, filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(p.caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: srv.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	return p
}

// validateAt sets the ports that Pebble uses in place of 80 and 443.
func (p *pebble) validateAt(httpPort, tlsPort int) {
	validator := va.New(discard, httpPort, tlsPort, false, p.resolver, p.store)
	frontEnd := wfe.New(discard, p.store, validator, p.ca, []string{"pebble.letsencrypt.org"}, false, false, 0, 0)
	api := frontEnd.Handler()
	p.api.Store(&api)
}

// ServeHTTP records orders and applies renewEarly. Pebble handles everything else.
func (p *pebble) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case strings.Contains(r.URL.Path, "/renewalInfo/") && p.renewEarly.Load():
		window := map[string]time.Time{"start": time.Now().Add(-time.Hour), "end": time.Now()}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Retry-After", "3600")
		_ = json.NewEncoder(w).Encode(map[string]any{"suggestedWindow": window}) // the client reports a failure
		return
	case r.URL.Path == "/order-plz":
		if err := p.record(r); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		for p.renewEarly.Load() && len(p.ordered()) > 1 && r.Context().Err() == nil {
			time.Sleep(10 * time.Millisecond)
		}
	}
	(*p.api.Load()).ServeHTTP(w, r)
}

func (p *pebble) record(r *http.Request) error {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return err
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	var signed struct{ Payload string }
	if err := json.Unmarshal(body, &signed); err != nil {
		return err
	}
	var o order
	if err := json.NewDecoder(base64.NewDecoder(base64.RawURLEncoding, strings.NewReader(signed.Payload))).Decode(&o); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.orders = append(p.orders, o)
	return nil
}

// ordered returns all orders so far.
func (p *pebble) ordered() []order {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.orders
}

// autoStation is a station that obtains its certificates from Pebble.
type autoStation struct {
	*stationtest.Station
	names             *nameServer
	pebble            *pebble
	work              string
	httpPort, tlsPort int
}

// startAuto starts a name server, Pebble and a station with the given settings. The options are lines of the HTTPS block.
func startAuto(t *testing.T, settings string, options ...string) *autoStation {
	t.Helper()
	names := startNameServer(t)
	s := &autoStation{names: names, pebble: startPebble(t, names), work: stationtest.WorkDirWith(t)}
	settings += fmt.Sprintf(`
transport "http" {
  listen         = "127.0.0.1:0"
  serves         = "objects"
  rate           = 0
  https          = "auto"
  acme_email     = "admin@example.com"
  acme_directory = %q
  acme_ca_file   = %q
  %s
}
transport "http" {
  listen = "127.0.0.1:0"
  serves = "objects"
  https  = "redirect"
}
`, s.pebble.directory, s.pebble.caFile, strings.Join(options, "\n"))
	if err := os.WriteFile(filepath.Join(s.work, "station.hcl"), []byte(names.setting+settings), 0o600); err != nil {
		t.Fatal(err)
	}
	s.launch(t)
	return s
}

var announced = regexp.MustCompile(`^https://127.0.0.1:(\d+), redirected from 127.0.0.1:(\d+)`)

func (s *autoStation) launch(t *testing.T) {
	t.Helper()
	s.Station = stationtest.LaunchIn(t, s.work)
	ports := announced.FindStringSubmatch(s.PublicURL)
	if ports == nil {
		t.Fatalf("the station announced the public listeners %q", s.PublicURL)
	}
	s.tlsPort, _ = strconv.Atoi(ports[1])
	s.httpPort, _ = strconv.Atoi(ports[2])
	s.pebble.validateAt(s.httpPort, s.tlsPort)
}

func (s *autoStation) tlsAddr() string { return fmt.Sprint("127.0.0.1:", s.tlsPort) }
