//go:build external

package docs_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestDeployNginx runs the nginx of DEPLOY.md before a station that has the settings for it.
func TestDeployNginx(t *testing.T) {
	s := launchDeployed(t, "127.0.0.1:8080")
	certificate, trusted := testCertificate(t, t.TempDir())
	c := stationtest.ThroughNginx(t, strings.NewReplacer(
		"http://127.0.0.1:8080", s.PublicURL,
		"/etc/letsencrypt/live/shop.example.com/fullchain.pem", certificate, "/etc/letsencrypt/live/shop.example.com/privkey.pem", certificate,
	).Replace(stationtest.DeployBlock(t, "nginx", "listen 443")))
	c.Transport.(*http.Transport).TLSClientConfig = trusted
	checkSite(s, c, "203.0.113.7")
	if r := stationtest.Send(t, c, "GET", "http://shop.example.com/cart?id=1", "", nil); r.Header.Get("Location") != "https://shop.example.com/cart?id=1" {
		t.Errorf("without HTTPS a visitor gets %s and is led to %q", r, r.Header.Get("Location"))
	}
	s.Shutdown()
}

// TestDeployNginxOtherSite checks that the nginx of DEPLOY.md exposes only the site that it names.
func TestDeployNginxOtherSite(t *testing.T) {
	s := launchDeployed(t, "127.0.0.1:8080")
	saveSite(s, "192.168.1.20") // for the local network
	certificate, trusted := testCertificate(t, t.TempDir())
	const certificates = "/etc/letsencrypt/live/shop.example.com/"
	paths := strings.NewReplacer(
		"http://127.0.0.1:8080", s.PublicURL, certificates+"fullchain.pem", certificate, certificates+"privkey.pem", certificate)
	dial := stationtest.ThroughNginx(t, paths.Replace(stationtest.DeployBlock(t, "nginx", "listen 443"))).Transport.(*http.Transport).DialContext
	for _, target := range []string{"/seen/", "https://shop.example.com/seen/"} {
		plain, err := dial(t.Context(), "tcp", ":443")
		if err != nil {
			t.Fatal(err)
		}
		conn := tls.Client(plain, trusted)
		_, sendErr := io.WriteString(conn, "GET "+target+" HTTP/1.1\r\nHost: 192.168.1.20\r\nConnection: close\r\n\r\n")
		status, readErr := bufio.NewReader(conn).ReadString('\n')
		err = errors.Join(sendErr, readErr, plain.Close())
		if err != nil || !strings.HasPrefix(status, "HTTP/1.1 4") {
			t.Errorf("GET %s: got %q, %v; want it refused", target, status, err)
		}
	}
	s.Shutdown()
}

// TestDeployCaddy does the same with Caddy, which makes the certificate itself.
func TestDeployCaddy(t *testing.T) {
	testenv.Program(t, "caddy")
	stationtest.RequireOtherAddress(t)
	s := launchDeployed(t, "127.0.0.1:8080")
	checkSite(s, throughCaddy(t, strings.Replace(stationtest.DeployBlock(t, "caddy", "reverse_proxy"), "127.0.0.1:8080", strings.TrimPrefix(s.PublicURL, "http://"), 1)), stationtest.OtherAddress)
	s.Shutdown()
}

// checkSite opens a website as DEPLOY.md says while the station runs, and visits it through a proxy from an address.
func checkSite(s *stationtest.Station, c *http.Client, from string) {
	s.T.Helper()
	const site = "https://shop.example.com"
	if r := stationtest.Send(s.T, c, "GET", site+"/", "", nil); r.Status != http.StatusForbidden || !strings.Contains(r.Body, "unknown_host") {
		s.T.Errorf("before any object has the name, a visitor gets %s", r)
	}
	saveSite(s, "shop.example.com")
	header := map[string]string{"X-Test-Client": from, "X-Forwarded-For": "198.51.100.1", "X-Forwarded-Proto": "http", "X-Forwarded-Host": "evil.example"}
	r := stationtest.Send(s.T, c, "POST", site+"/", "a=1", header)
	cookie := r.Header.Get("Set-Cookie")
	if !strings.HasPrefix(cookie, "__Host-session=") || !strings.Contains(cookie, "; Secure") || r.Status >= 300 {
		s.T.Errorf("a visitor who logs in gets %s with the cookie %q", r, cookie)
	}
	header["Cookie"], _, _ = strings.Cut(cookie, ";")
	want := `{"host":"shop.example.com","id":"1","ip":"` + from + `","path":"/seen/a%3Fb","secure":true,"session":"secret"}`
	if r := stationtest.Send(s.T, c, "GET", site+"/seen/a%3Fb?id=1", "", header); strings.TrimSpace(r.Body) != want {
		s.T.Errorf("the site sees %s, want %s", r, want)
	}
}

// throughCaddy runs Caddy with a Caddyfile, and gives a client whose requests go there, whatever their host is.
func throughCaddy(t *testing.T, sites string) *http.Client {
	t.Helper()
	work, address := t.TempDir(), stationtest.FreeAddress(t)
	_, http1, _ := net.SplitHostPort(stationtest.FreeAddress(t))
	_, https, _ := net.SplitHostPort(address)
	settings := "{\n\tadmin off\n\tlocal_certs\n\tskip_install_trust\n\tdefault_bind 127.0.0.1\n\thttp_port " + http1 + "\n\thttps_port " + https + "\n}\n"
	if err := stationtest.WriteNew(filepath.Join(work, "Caddyfile"), settings+sites); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("caddy", "run", "--config", "Caddyfile")
	cmd.Dir, cmd.Env = work, append(os.Environ(), "HOME="+work, "XDG_DATA_HOME="+work, "XDG_CONFIG_HOME="+work)
	stationtest.RunProxy(t, cmd)
	roots := x509.NewCertPool()
	stationtest.Until(t, "caddy has made its certificates", func() bool {
		root, err := os.ReadFile(filepath.Join(work, "caddy", "pki", "authorities", "local", "root.crt"))
		return err == nil && roots.AppendCertsFromPEM(root)
	})
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(stationtest.OtherAddress)}}
	c := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots},
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dialer.DialContext(ctx, "tcp", address)
		},
	}}
	stationtest.Until(t, "caddy answers", func() bool { return stationtest.Get(t.Context(), c, "https://shop.example.com/").Status != 0 })
	return c
}

// testCertificate writes a certificate with its key, and gives what trusts it.
func testCertificate(t *testing.T, folder string) (file string, trusted *tls.Config) {
	t.Helper()
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	key, err := x509.MarshalPKCS8PrivateKey(s.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	file = filepath.Join(folder, "certificate.pem")
	if err := stationtest.WriteNew(file, string(text)); err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(s.Certificate())
	return file, &tls.Config{RootCAs: roots, ServerName: "example.com"} // which it is for
}

// TestDeployHealthCheck runs the health check of the Dockerfile in DEPLOY.md.
func TestDeployHealthCheck(t *testing.T) {
	testenv.Program(t, "wget")
	s := launchDeployed(t, "127.0.0.1:8080")
	check := regexp.MustCompile(`(?m)^HEALTHCHECK CMD (.+)$`).FindStringSubmatch(stationtest.DeployBlock(t, "dockerfile", "HEALTHCHECK"))
	if check == nil {
		t.Fatal("the container has no check")
	}
	for address, well := range map[string]bool{s.URL: true, s.PublicURL: false} { // visitors do not have it
		command := strings.Replace(check[1], "http://127.0.0.1:8001", address, 1)
		if out, err := exec.CommandContext(t.Context(), "sh", "-c", command).CombinedOutput(); (err == nil) != well {
			t.Errorf("%s: %v %s", command, err, out)
		}
	}
	s.Shutdown()
}
