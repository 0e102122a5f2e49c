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

// TestDeployNginx checks that a site works behind nginx with the documented configuration.
func TestDeployNginx(t *testing.T) {
	t.Parallel()
	s := launchDeployed(t, "127.0.0.1:8080")
	certificate, trusted := testCertificate(t, t.TempDir())
	c := stationtest.ThroughNginx(t, nginxConfig(s, certificate))
	c.Transport.(*http.Transport).TLSClientConfig = trusted
	checkSite(s, c, "203.0.113.7")
	r := stationtest.Send(t, c, "GET", "http://shop.example.com/cart?id=1", "", nil)
	if got, want := r.Header.Get("Location"), "https://shop.example.com/cart?id=1"; got != want {
		t.Errorf("plain HTTP: got %s with Location %q, want %q", r, got, want)
	}
	s.Shutdown()
}

// nginxConfig returns the documented nginx configuration, adapted to a station and a certificate file.
func nginxConfig(s *stationtest.Station, certificate string) string {
	s.T.Helper()
	const folder = "/etc/letsencrypt/live/shop.example.com/"
	return strings.NewReplacer(
		"http://127.0.0.1:8080", s.PublicURL,
		folder+"fullchain.pem", certificate,
		folder+"privkey.pem", certificate,
	).Replace(stationtest.DeployBlock(s.T, "nginx", "listen 443"))
}

// TestDeployNginxOtherSite checks that the documented nginx configuration exposes only the site that it names.
func TestDeployNginxOtherSite(t *testing.T) {
	t.Parallel()
	s := launchDeployed(t, "127.0.0.1:8080")
	saveSite(s, "192.168.1.20") // a site meant only for the local network
	certificate, trusted := testCertificate(t, t.TempDir())
	dial := stationtest.ThroughNginx(t, nginxConfig(s, certificate)).Transport.(*http.Transport).DialContext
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

// TestDeployCaddy checks that a site works behind Caddy with the documented Caddyfile.
func TestDeployCaddy(t *testing.T) {
	t.Parallel()
	testenv.Program(t, "caddy")
	stationtest.RequireOtherAddress(t)
	s := launchDeployed(t, "127.0.0.1:8080")
	upstream := strings.TrimPrefix(s.PublicURL, "http://")
	sites := strings.Replace(stationtest.DeployBlock(t, "caddy", "reverse_proxy"), "127.0.0.1:8080", upstream, 1)
	checkSite(s, throughCaddy(t, sites), stationtest.OtherAddress)
	s.Shutdown()
}

// checkSite deploys a site to a running station and visits the site through a proxy, with forged forwarding headers. The client address
// that the site sees must equal the from argument.
func checkSite(s *stationtest.Station, c *http.Client, from string) {
	s.T.Helper()
	const site = "https://shop.example.com"
	r := stationtest.Send(s.T, c, "GET", site+"/", "", nil)
	if r.Status != http.StatusForbidden || !strings.Contains(r.Body, "unknown_host") {
		s.T.Errorf("unclaimed host name: got %s, want 403 unknown_host", r)
	}
	saveSite(s, "shop.example.com")
	header := map[string]string{
		"X-Test-Client":     from,
		"X-Forwarded-For":   "198.51.100.1",
		"X-Forwarded-Proto": "http",
		"X-Forwarded-Host":  "evil.example",
	}
	r = stationtest.Send(s.T, c, "POST", site+"/", "a=1", header)
	cookie := r.Header.Get("Set-Cookie")
	if !strings.HasPrefix(cookie, "__Host-session=") || !strings.Contains(cookie, "; Secure") || r.Status >= 300 {
		s.T.Errorf("login: got %s with cookie %q, want a secure __Host-session cookie", r, cookie)
	}
	header["Cookie"], _, _ = strings.Cut(cookie, ";")
	want := `{"host":"shop.example.com","id":"1","ip":"` + from + `","path":"/seen/a%3Fb","secure":true,"session":"secret"}`
	if r := stationtest.Send(s.T, c, "GET", site+"/seen/a%3Fb?id=1", "", header); strings.TrimSpace(r.Body) != want {
		s.T.Errorf("got %s, want %s", r, want)
	}
}

// throughCaddy starts Caddy with the given site blocks, and returns a client that sends all requests to Caddy, regardless of host.
func throughCaddy(t *testing.T, sites string) *http.Client {
	t.Helper()
	work, address := t.TempDir(), stationtest.FreeAddress(t)
	_, http1, _ := net.SplitHostPort(stationtest.FreeAddress(t))
	_, https, _ := net.SplitHostPort(address)
	settings := "{\n\tadmin off\n\tlocal_certs\n\tskip_install_trust\n\tdefault_bind 127.0.0.1\n" +
		"\thttp_port " + http1 + "\n\thttps_port " + https + "\n}\n"
	if err := stationtest.WriteNew(filepath.Join(work, "Caddyfile"), settings+sites); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("caddy", "run", "--config", "Caddyfile")
	cmd.Dir, cmd.Env = work, append(os.Environ(), "HOME="+work, "XDG_DATA_HOME="+work, "XDG_CONFIG_HOME="+work)
	stationtest.RunProxy(t, cmd)
	roots := x509.NewCertPool()
	testenv.Until(t, "Caddy has created its root certificate", func() bool {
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
	testenv.Until(t, "Caddy responds", func() bool {
		return stationtest.Get(t.Context(), c, "https://shop.example.com/").Status != 0
	})
	return c
}

// testCertificate writes a certificate and its key to one file. It returns the path and a TLS configuration that trusts the certificate.
func testCertificate(t *testing.T, folder string) (file string, trusted *tls.Config) {
	t.Helper()
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	key, err := x509.MarshalPKCS8PrivateKey(s.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})
	text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	file = filepath.Join(folder, "certificate.pem")
	if err := stationtest.WriteNew(file, string(text)); err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(s.Certificate())
	return file, &tls.Config{RootCAs: roots, ServerName: "example.com"} // the name in httptest's certificate
}

// TestDeployHealthCheck checks that the Dockerfile's health check ignores any HTTP proxy and succeeds only if a station is listening.
func TestDeployHealthCheck(t *testing.T) {
	testenv.Program(t, "wget")
	s := launchDeployed(t, "127.0.0.1:8080")
	dockerfile := readFile(t, filepath.Join(stationtest.Root, "Dockerfile"))
	check := regexp.MustCompile(`(?m)^HEALTHCHECK CMD (.+)$`).FindStringSubmatch(dockerfile)
	if check == nil {
		t.Fatal("the Dockerfile has no HEALTHCHECK")
	}
	for address, wantOK := range map[string]bool{s.URL: true, "http://" + stationtest.FreeAddress(t): false} {
		command := strings.Replace(check[1], "http://127.0.0.1:8001", address, 1)
		out, err := exec.CommandContext(t.Context(), "sh", "-c", "http_proxy=http://127.0.0.1:9 no_proxy= "+command).CombinedOutput()
		if (err == nil) != wantOK {
			t.Errorf("%s: got error %v, want success = %t\n%s", command, err, wantOK, out)
		}
	}
	s.Shutdown()
}

// TestDeployImageHasRestic checks that the Dockerfile installs a fixed version of restic, and puts its cache on the volume.
func TestDeployImageHasRestic(t *testing.T) {
	dockerfile := readFile(t, filepath.Join(stationtest.Root, "Dockerfile"))
	for _, line := range []string{`COPY --from=restic/restic:\d+\.\d+\.\d+ \S+ /usr/local/bin/restic`, `ENV RESTIC_CACHE_DIR=/site/\S+`} {
		if !regexp.MustCompile("(?m)^" + line + "$").MatchString(dockerfile) {
			t.Errorf("the Dockerfile has no line that matches %s", line)
		}
	}
}
